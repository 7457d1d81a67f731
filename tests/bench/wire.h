/* What the load generators in C share: Produce v13 with records of 100 B, blocking sockets on loopback, quantiles. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { VALUE_BYTES = 100, BATCH_HEADER = 61, CRC_FROM = 21, PATIENCE_S = 30 };
#define NS 1000000000ull

#define CHECK(condition, ...)             \
    do {                                  \
        if (!(condition)) {               \
            fprintf(stderr, __VA_ARGS__); \
            exit(1);                      \
        }                                 \
    } while (0)

static uint64_t clock_ns(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return now.tv_sec * NS + now.tv_nsec;
}

static uint64_t now_ns(void) { return clock_ns(CLOCK_MONOTONIC); }

/* ---- encoding: each `put` returns the position after what it wrote ---- */

static uint8_t *put(uint8_t *p, int bytes, uint64_t value) {
    while (bytes--) *p++ = value >> 8 * bytes;
    return p;
}

static uint64_t get(const uint8_t *p, int bytes) {
    uint64_t value = 0;
    while (bytes--) value = value << 8 | *p++;
    return value;
}

static uint8_t *put_varint(uint8_t *p, uint32_t value) {
    for (; value > 0x7F; value >>= 7) *p++ = value | 0x80;
    *p++ = value;
    return p;
}

static uint8_t *put_string(uint8_t *p, const char *text) { return mempcpy(put(p, 2, strlen(text)), text, strlen(text)); }

static uint32_t crc32c(const uint8_t *p, const uint8_t *end) {
    static uint32_t table[256];
    if (!table[1])
        for (uint32_t byte = 0; byte < 256; byte++) {
            table[byte] = byte;
            for (int bit = 0; bit < 8; bit++) table[byte] = (table[byte] & 1) * 0x82F63B78u ^ table[byte] >> 1;
        }
    uint32_t crc = ~0u;
    while (p < end) crc = table[(crc ^ *p++) & 0xFF] ^ crc >> 8;
    return ~crc;
}

/* ---- connections ---- */

struct connection {
    int fd;
    uint32_t requests, responses; /* also the next correlation id of each */
    uint8_t *buffer;
    size_t capacity, filled, taken;
};

static struct connection dial(const char *port, size_t capacity) {
    struct connection c = {.fd = socket(AF_INET, SOCK_STREAM, 0), .buffer = malloc(capacity), .capacity = capacity};
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons(atoi(port)), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    CHECK(c.buffer && connect(c.fd, (struct sockaddr *)&to, sizeof to) == 0, "connect: %m");
    setsockopt(c.fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    return c;
}

/* One request is built at a time, from `begin_request` to `send_request`. */
static uint8_t request[1 << 20];

static uint8_t *begin_request(struct connection *c, int key, int version) {
    return put_string(put(put(put(request + 4, 2, key), 2, version), 4, c->requests++), "bench");
}

static void send_request(struct connection *c, const uint8_t *end) {
    put(request, 4, end - request - 4);
    CHECK(send(c->fd, request, end - request, MSG_NOSIGNAL) == end - request, "send: %m");
}

static void receive(struct connection *c) {
    memmove(c->buffer, c->buffer + c->taken, c->filled -= c->taken);
    c->taken = 0;
    ssize_t size = recv(c->fd, c->buffer + c->filled, c->capacity - c->filled, 0);
    CHECK(size > 0, "the broker closed the connection, or its response is too large");
    c->filled += size;
}

/* The next whole response after its correlation id, or NULL. */
static const uint8_t *next_response(struct connection *c) {
    const uint8_t *frame = c->buffer + c->taken;
    if (c->filled - c->taken < 4 || c->filled - c->taken < 4 + get(frame, 4)) return NULL;
    CHECK(get(frame + 4, 4) == c->responses++, "a response is out of order");
    c->taken += 4 + get(frame, 4);
    return frame + 8;
}

/* ---- Produce ---- */

static uint8_t topic_id[16];

static void set_topic_id(const char *hex) {
    for (int i = 0; i < 16; i++) CHECK(sscanf(hex + 2 * i, "%2hhx", &topic_id[i]) == 1, "%s is no topic id", hex);
}

static uint8_t *begin_produce(struct connection *c, int partitions) {
    uint8_t *p = put(begin_request(c, 0, 13), 2, 0); /* no tagged fields, no transactional id */
    p = put(put(p, 2, -1), 4, PATIENCE_S * 1000);    /* acks=all */
    return put_varint(mempcpy(put_varint(p, 1 + 1), topic_id, 16), partitions + 1);
}

/* A batch of `count` records for a partition. A producer id of -1 is a producer that is not idempotent. */
static uint8_t *put_partition(uint8_t *p, int index, int count, int64_t producer, uint32_t sequence) {
    static uint8_t batch[sizeof request];
    uint64_t ms = clock_ns(CLOCK_REALTIME) / 1000000;
    uint8_t *b = put(put(batch + CRC_FROM, 2, 0), 4, count - 1);
    b = put(put(put(b, 8, ms), 8, ms), 8, producer);
    b = put(producer < 0 ? put(b, 6, -1) : put(put(b, 2, 0), 4, sequence), 4, count);
    for (int delta = 0; delta < count; delta++) { /* the varints of a record are zig-zag encoded */
        b = put(put_varint(b, 2 * (VALUE_BYTES + (delta < 64 ? 7 : 8))), 2, 0);
        b = put_varint(put(put_varint(b, 2 * delta), 1, 1), 2 * VALUE_BYTES); /* a null key */
        b = put((uint8_t *)memset(b, 'x', VALUE_BYTES) + VALUE_BYTES, 1, 0);
    }
    put(put(put(put(batch + 8, 4, b - batch - 12), 4, -1), 1, 2), 4, crc32c(batch + CRC_FROM, b));
    return put(mempcpy(put_varint(put(p, 4, index), b - batch + 1), batch, b - batch), 1, 0);
}

static void send_produce(struct connection *c, uint8_t *p) { send_request(c, put(p, 2, 0)); }

/* Ends the program unless each of the partitions has a result without an error. */
static void check_produced(const uint8_t *response, int partitions) {
    enum { RESULTS = 19, RESULT_BYTES = 33 }; /* only a result with an error is longer */
    CHECK(response[RESULTS - 1] == partitions + 1, "Produce answered for other partitions");
    for (const uint8_t *p = response + RESULTS; partitions--; p += RESULT_BYTES)
        CHECK(get(p + 4, 2) == 0, "Produce answered error %d", (int16_t)get(p + 4, 2));
}

/* ---- latencies: every sample is kept, so the quantiles are exact ---- */

static uint64_t samples[1 << 24];
static size_t sample_count;

static void add_sample(uint64_t ns) {
    CHECK(sample_count < sizeof samples / sizeof *samples, "too many samples");
    samples[sample_count++] = ns;
}

static int ascending(const void *a, const void *b) {
    return (*(uint64_t *)a > *(uint64_t *)b) - (*(uint64_t *)a < *(uint64_t *)b);
}

/* The output of a generator: acknowledged records, samples a second, p50 and p99 in ms. */
static void print_result(uint64_t records, uint64_t measured_ns) {
    CHECK(sample_count, "the time is too short for a sample");
    qsort(samples, sample_count, sizeof *samples, ascending);
    printf("%ju %f %f %f\n", (uintmax_t)records, 1e9 * sample_count / measured_ns, samples[sample_count / 2] / 1e6,
           samples[sample_count * 99 / 100] / 1e6);
}
