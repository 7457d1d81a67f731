/* Small Produce requests, one in flight on each connection. A sample is the latency of a request.
 *
 *   requests PORT TOPIC_ID LEAD_IN_S SECONDS PARTITIONS FEWEST MOST PRODUCER_ID...
 *
 * There is a connection for each producer id. A request has one record for each of FEWEST to MOST partitions, which
 * are drawn anew for every request, as the keys of a real producer would choose them.
 */
#include "wire.h"

#include <sys/epoll.h>

enum { MAX_PARTITIONS = 100, MAX_PRODUCERS = 1000, FIXED_ARGUMENTS = 8 };

static struct producer {
    struct connection connection;
    int64_t id;
    uint32_t sequences[MAX_PARTITIONS];
    int batches; /* of the request in flight */
    uint64_t sent_ns;
} producers[MAX_PRODUCERS];

static int partitions, fewest, most, shuffled[MAX_PARTITIONS];

static void produce(struct producer *one) {
    one->batches = fewest + random() % (most - fewest + 1);
    uint8_t *p = begin_produce(&one->connection, one->batches);
    for (int i = 0; i < one->batches; i++) {
        int drawn = i + random() % (partitions - i), index = shuffled[drawn];
        shuffled[drawn] = shuffled[i];
        shuffled[i] = index;
        p = put_partition(p, index, 1, one->id, one->sequences[index]++);
    }
    one->sent_ns = now_ns();
    send_produce(&one->connection, p);
}

int main(int argc, char **argv) {
    int active = argc - FIXED_ARGUMENTS, epoll = epoll_create1(0);
    CHECK(active > 0 && active <= MAX_PRODUCERS, "1 to %d producer ids are needed", MAX_PRODUCERS);
    set_topic_id(argv[2]);
    partitions = atoi(argv[5]), fewest = atoi(argv[6]), most = atoi(argv[7]);
    CHECK(0 < fewest && fewest <= most && most <= partitions && partitions <= MAX_PARTITIONS, "bad partition counts");
    for (int i = 0; i < partitions; i++) shuffled[i] = i;
    for (int i = 0; i < active; i++) {
        producers[i].connection = dial(argv[1], 1 << 14);
        producers[i].id = atoll(argv[FIXED_ARGUMENTS + i]);
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = &producers[i]};
        CHECK(epoll_ctl(epoll, EPOLL_CTL_ADD, producers[i].connection.fd, &event) == 0, "epoll_ctl: %m");
    }

    uint64_t from = now_ns() + atof(argv[3]) * NS, until = from + atof(argv[4]) * NS, records = 0;
    for (int i = 0; i < active; i++) produce(&producers[i]);
    while (active) {
        static struct epoll_event events[MAX_PRODUCERS];
        int ready = epoll_wait(epoll, events, MAX_PRODUCERS, PATIENCE_S * 1000);
        CHECK(ready > 0, "no response for %d s", PATIENCE_S);
        for (int i = 0; i < ready; i++) {
            struct producer *one = events[i].data.ptr;
            receive(&one->connection);
            const uint8_t *response = next_response(&one->connection);
            if (!response) continue;
            check_produced(response, one->batches);
            records += one->batches;
            uint64_t now = now_ns();
            if (now > until && !sample_count) until = now; /* a cold JVM may stall for the whole time */
            if (from <= now && now <= until) add_sample(now - one->sent_ns);
            if (now < until) produce(one);
            else active--;
        }
    }
    print_result(records, until - from);
}
