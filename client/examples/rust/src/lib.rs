//! What the build makes of the .proto files, and what all programs need.

pub mod v1 {
    tonic::include_proto!("odradek.v1");
}

use std::time::Duration;

use tonic::transport::{Endpoint, Error};
use tonic::{Code, Status};

/// A node's address with the options of its channel.
pub fn endpoint(address: &str) -> Result<Endpoint, Error> {
    Ok(Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(Duration::from_secs(3)) // by default, an address that drops packets costs minutes
        .http2_keep_alive_interval(Duration::from_secs(1)) // ping a node that has been silent for a second
        .keep_alive_timeout(Duration::from_secs(5))) // long enough for a node that only pauses
}

/// True when the same may go well at another node, or later. Everything else means that the request is wrong.
pub fn try_again(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unavailable | Code::DeadlineExceeded | Code::Unknown | Code::Cancelled
    )
}
