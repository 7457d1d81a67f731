// The options of the channels of all three programs.
import { connectivityState, type ChannelOptions, type Client } from "@grpc/grpc-js";

const CONNECT_TIMEOUT_MS = 3_000;

export const OPTIONS: ChannelOptions = {
  "grpc.enable_http_proxy": 0, // https_proxy is meant for the web
  "grpc.keepalive_time_ms": 1_000, // ping a node that has been silent for a second
  "grpc.keepalive_timeout_ms": 5_000, // long enough for a node that only pauses
  "grpc.use_local_subchannel_pool": 1, // a new channel does not inherit the backoff of the last
  "grpc.service_config_disable_resolution": 1, // no DNS lookup of TXT records
};

/** Cancels a call if its channel does not connect in time. grpc-js itself waits minutes for a silent address. */
export function limitConnecting(node: Client, call: { cancel(): void }): void {
  const isConnected = () => node.getChannel().getConnectivityState(false) === connectivityState.READY;
  if (isConnected()) return;
  const timer = setTimeout(() => {
    if (!isConnected()) call.cancel();
  }, CONNECT_TIMEOUT_MS);
  timer.unref();
}

/** Ends the program once its output is written. A cancelled attempt to connect would keep it running for minutes. */
export function exit(): void {
  process.stdout.write("", () => process.exit(0));
}
