/* Records at a fixed rate to partition 0. A sample is the time from when a record was due until a consumer has it.
 *
 *   latency PORT TOPIC_ID LEAD_IN_S SECONDS TOPIC END_OFFSET RATE
 *
 * The schedule does not wait for responses, so a stall counts for every record that it delays. Like Kafka's producer
 * without linger, this one has at most five requests in flight, and batches the records that become due meanwhile.
 * This program is the partition's only producer, so the offset of a record tells when it was due.
 */
#include "wire.h"

#include <poll.h>
#include <sys/prctl.h>

enum { MAX_IN_FLIGHT = 5, MAX_BATCH_RECORDS = 1000, FETCH_BYTES = 1 << 20 };

static uint64_t start_ns, rate, first_offset, unmeasured, consumed;

static uint64_t due_ns(uint64_t record) { return start_ns + record * NS / rate; }

static void fetch(struct connection *c, const char *topic) {
    uint8_t *p = put(begin_request(c, 1, 4), 4, -1);                 /* Fetch v4 of a consumer */
    p = put(put(put(put(p, 4, 500), 4, 1), 4, FETCH_BYTES), 1, 0);   /* max wait, min and max bytes, isolation */
    p = put(put(put_string(put(p, 4, 1), topic), 4, 1), 4, 0);       /* one topic, partition 0 */
    send_request(c, put(put(p, 8, first_offset + consumed), 4, FETCH_BYTES));
}

static void take_records(const uint8_t *response) {
    uint64_t now = now_ns();
    const uint8_t *p = response + 10 + get(response + 8, 2) + 8;
    CHECK(get(p, 2) == 0, "Fetch answered error %d", (int16_t)get(p, 2));
    const uint8_t *end = p + 26 + get(p + 22, 4); /* after two offsets and no aborted transactions */
    for (p += 26; p + BATCH_HEADER <= end && p + 12 + get(p + 8, 4) <= end; p += 12 + get(p + 8, 4)) {
        CHECK(get(p, 8) == first_offset + consumed, "Fetch skipped or repeated records");
        CHECK(get(p + 17, 4) == crc32c(p + CRC_FROM, p + 12 + get(p + 8, 4)), "Fetch returned a corrupt batch");
        for (uint64_t count = get(p + 57, 4); count--; consumed++)
            if (consumed >= unmeasured) add_sample(now - due_ns(consumed));
    }
}

int main(int argc, char **argv) {
    CHECK(argc == 8, "7 arguments are needed");
    struct connection producer = dial(argv[1], 1 << 14), consumer = dial(argv[1], 2 * FETCH_BYTES);
    struct pollfd sockets[] = {{producer.fd, POLLIN, 0}, {consumer.fd, POLLIN, 0}};
    set_topic_id(argv[2]);
    first_offset = atoll(argv[6]), rate = atoll(argv[7]), unmeasured = rate * atof(argv[3]);
    uint64_t total = unmeasured + rate * atof(argv[4]), sent = 0;
    prctl(PR_SET_TIMERSLACK, 1); /* otherwise each record would be sent 50 µs late */
    fetch(&consumer, argv[5]);
    start_ns = now_ns();

    while (consumed < total || producer.responses < producer.requests) {
        uint64_t now = now_ns(), wait_ns = NS;
        CHECK(now < due_ns(total) + PATIENCE_S * NS, "records are missing %d s after the last was due", PATIENCE_S);
        if (sent < total && producer.requests - producer.responses < MAX_IN_FLIGHT) {
            int count = 0;
            while (count < MAX_BATCH_RECORDS && sent + count < total && due_ns(sent + count) <= now) count++;
            if (count) {
                send_produce(&producer, put_partition(begin_produce(&producer, 1), 0, count, -1, 0));
                sent += count;
                continue;
            }
            wait_ns = due_ns(sent) - now;
        }
        CHECK(ppoll(sockets, 2, &(struct timespec){wait_ns / NS, wait_ns % NS}, NULL) >= 0, "ppoll: %m");
        const uint8_t *response;
        if (sockets[1].revents)
            for (receive(&consumer); (response = next_response(&consumer)); fetch(&consumer, argv[5]))
                take_records(response);
        if (sockets[0].revents)
            for (receive(&producer); (response = next_response(&producer));) check_produced(response, 1);
    }
    print_result(total, now_ns() - due_ns(unmeasured));
}
