package dev.odradek.examples;

import dev.odradek.v1.Delivery;
import dev.odradek.v1.Join;
import dev.odradek.v1.Outcome;
import dev.odradek.v1.QueueServiceGrpc;
import dev.odradek.v1.ReceiveRequest;
import dev.odradek.v1.ReceiveResponse;
import dev.odradek.v1.Settlement;
import io.grpc.ManagedChannel;
import io.grpc.StatusException;

/** Works on a queue of numbers until it is killed, and goes on at the next node when one fails. */
public final class Work {
    private static final int CREDIT = 100; // how many messages this worker holds at once

    /** Does the work. After a failure that may pass, OUTCOME_RELEASE has the message delivered again. */
    private static Settlement.Builder handle(long id, String value) {
        Settlement.Builder settlement = Settlement.newBuilder().addIds(id);
        if (!value.matches("\\d+")) {
            return settlement.setOutcome(Outcome.OUTCOME_REJECT).setReason("not a number");
        }
        System.out.println(value);
        return settlement.setOutcome(Outcome.OUTCOME_ACCEPT);
    }

    private static void work(ManagedChannel channel, String queue) throws InterruptedException, StatusException {
        var stream = QueueServiceGrpc.newBlockingV2Stub(channel).receive();
        stream.write(ReceiveRequest.newBuilder().setJoin(Join.newBuilder().setQueue(queue)).setCredit(CREDIT).build());
        for (ReceiveResponse response; (response = stream.read()) != null; ) {
            for (Delivery delivery : response.getDeliveriesList()) {
                for (int i = 0; i < delivery.getRecordsCount(); i++) {
                    var settlement = handle(delivery.getFirstId() + i, delivery.getRecords(i).getValue().toStringUtf8());
                    stream.write(ReceiveRequest.newBuilder().addSettlements(settlement).build());
                }
            }
        }
    }

    public static void main(String[] arguments) throws InterruptedException, StatusException {
        if (arguments.length != 2) {
            System.err.println("usage: Work ADDRESS[,ADDRESS...] QUEUE");
            System.exit(2);
        }
        String[] addresses = arguments[0].split(",");
        for (int at = 0; ; at = (at + 1) % addresses.length) {
            ManagedChannel channel = Channels.open(addresses[at]);
            try {
                work(channel, arguments[1]);
            } catch (StatusException error) {
                switch (error.getStatus().getCode()) {
                    case UNAVAILABLE, DEADLINE_EXCEEDED, UNKNOWN, CANCELLED -> System.err.println(error.getMessage());
                    default -> throw error;
                }
            } finally {
                channel.shutdownNow();
            }
            Thread.sleep(100);
        }
    }
}
