//! Works on a queue of numbers until it is killed, and goes on at the next node when one fails.

use std::time::Duration;

use odradek_examples::v1::queue_service_client::QueueServiceClient;
use odradek_examples::v1::{Join, Outcome, ReceiveRequest, Settlement};
use odradek_examples::{endpoint, try_again};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Endpoint;
use tonic::Status;

const CREDIT: i32 = 100; // how many messages this worker holds at once

/// Does the work. After a failure that may pass, `Outcome::Release` has the message delivered again.
fn handle(id: i64, value: &[u8]) -> Settlement {
    let (outcome, reason) = match String::from_utf8_lossy(value).parse::<u64>() {
        Ok(number) => {
            println!("{number}");
            (Outcome::Accept, "")
        }
        Err(_) => (Outcome::Reject, "not a number"),
    };
    Settlement {
        ids: vec![id],
        outcome: outcome.into(),
        reason: reason.into(),
        ..Default::default()
    }
}

async fn work(node: Endpoint, queue: &str) -> Result<(), Status> {
    let (requests, outgoing) = mpsc::unbounded_channel();
    // If a send fails, reading from the stream says why.
    let _ = requests.send(ReceiveRequest {
        join: Some(Join {
            queue: queue.into(),
            ..Default::default()
        }),
        credit: Some(CREDIT),
        ..Default::default()
    });
    let mut stream = QueueServiceClient::new(node.connect_lazy())
        .receive(UnboundedReceiverStream::new(outgoing))
        .await?
        .into_inner();
    while let Some(response) = stream.message().await? {
        for delivery in response.deliveries {
            for (id, record) in (delivery.first_id..).zip(delivery.records) {
                let _ = requests.send(ReceiveRequest {
                    settlements: vec![handle(id, record.value())],
                    ..Default::default()
                });
            }
        }
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [_, addresses, queue] = &std::env::args().collect::<Vec<_>>()[..] else {
        return Err("usage: work ADDRESS[,ADDRESS...] QUEUE".into());
    };
    for address in addresses.split(',').cycle() {
        match work(endpoint(address)?, queue).await {
            Err(status) if try_again(&status) => eprintln!("{address}: {status}"),
            other => other?,
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}
