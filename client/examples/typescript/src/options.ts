// The options of the channels of all three programs.
import type { ChannelOptions } from "@grpc/grpc-js";

export const OPTIONS: ChannelOptions = {
  "grpc.enable_http_proxy": 0, // https_proxy is meant for the web
  "grpc.keepalive_time_ms": 10_000, // notice a node that vanished
  "grpc.use_local_subchannel_pool": 1, // a new channel does not inherit the backoff of the last
  "grpc.service_config_disable_resolution": 1, // no DNS lookup of TXT records
};
