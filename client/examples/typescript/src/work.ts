// Works on a queue of numbers until it is killed, and goes on at the next node when one fails.
import { credentials, status, type ServiceError } from "@grpc/grpc-js";
import { setTimeout as sleep } from "node:timers/promises";
import { Outcome, QueueServiceClient, ReceiveRequest, type ReceiveResponse } from "../generated/odradek/v1/queue_service.js";
import { limitConnecting, OPTIONS } from "./options.js";

const CREDIT = 100; // how many messages this worker holds at once
const TRY_AGAIN = [status.UNAVAILABLE, status.DEADLINE_EXCEEDED, status.UNKNOWN, status.CANCELLED];

/** Does the work. After a failure that may pass, OUTCOME_RELEASE has the message delivered again. */
function handle(id: bigint, value: string) {
  if (!/^\d+$/.test(value)) return { ids: [id], outcome: Outcome.OUTCOME_REJECT, reason: "not a number" };
  console.log(value);
  return { ids: [id], outcome: Outcome.OUTCOME_ACCEPT };
}

async function work(address: string, queue: string): Promise<void> {
  const node = new QueueServiceClient(address, credentials.createInsecure(), OPTIONS);
  try {
    const stream = node.receive();
    limitConnecting(node, stream);
    stream.write(ReceiveRequest.fromPartial({ join: { queue }, credit: CREDIT }));
    for await (const response of stream as AsyncIterable<ReceiveResponse>) {
      for (const { firstId, records } of response.deliveries) {
        for (const [i, { value }] of records.entries()) {
          stream.write(ReceiveRequest.fromPartial({ settlements: [handle(firstId + BigInt(i), String(value))] }));
        }
      }
    }
  } finally {
    node.close();
  }
}

const [addressList, queue] = process.argv.slice(2);
if (queue === undefined) {
  console.error("usage: work ADDRESS[,ADDRESS...] QUEUE");
  process.exit(2);
}
const addresses = addressList.split(",");
for (let at = 0; ; at++) {
  await work(addresses[at % addresses.length], queue).catch((error: ServiceError) => {
    if (!TRY_AGAIN.includes(error.code)) throw error;
    console.error(error.message);
  });
  await sleep(100);
}
