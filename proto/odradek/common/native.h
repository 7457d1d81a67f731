/* What the C files of the compiled core share: bounded reading, growing output, and the record of a batch.
 *
 * Bytes from the network are read only through a Cursor, which never passes its end. Only the stable ABI of Python
 * 3.11 is used. Each function has a twin in the Python module beside its file, whose docstring says what both do. */

#pragma once

#define PY_SSIZE_T_CLEAN
#define Py_LIMITED_API 0x030b0000
#include <Python.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

/* Each file adds its functions and classes to the module. Returns -1 with an exception. */
int add_compaction(PyObject *module);
int add_records(PyObject *module);
int add_plain_batches(PyObject *module);
int add_produce_frames(PyObject *module);
int add_partitioner(PyObject *module);
int add_transcoding(PyObject *module);
int add_produce_pipeline(PyObject *module);

/* Returns an attribute of a Python module, which `*cache` keeps for good. NULL with an exception. */
PyObject *imported(PyObject **cache, const char *module, const char *name);

/* These take over the references in their last argument, each of which may be NULL with an exception. */
PyObject *new_tuple(int size, PyObject *items[]);
PyObject *named_tuple(PyObject *type, PyObject *fields);
bool append_new(PyObject *list, PyObject *item);

/* -1 with an exception. PyLong_AsLongLong takes five times as long for a timestamp. */
static inline long long number(PyObject *object) {
    return !object ? -1 : sizeof(Py_ssize_t) == 8 ? PyLong_AsSsize_t(object) : PyLong_AsLongLong(object);
}

/* For METH_FASTCALL, where parsing a tuple would cost as much as the work. False with a TypeError. */
static inline bool has_arguments(bool are_right) {
    return are_right || PyErr_Format(PyExc_TypeError, "wrong arguments");
}

/* ---- Reading: false means that the bytes are malformed, and sets no exception. */

typedef struct {
    const uint8_t *at, *end;
} Cursor;

typedef struct {
    const uint8_t *data;
    Py_ssize_t size; /* -1: null */
} Bytes;

/* Points a cursor at `pos` of a buffer. False with a ValueError if that is outside. */
bool open_cursor(Cursor *in, const Py_buffer *buffer, Py_ssize_t pos);

static inline bool take(Cursor *in, int64_t size, Bytes *taken) {
    if (size < 0 || size > in->end - in->at) return false;
    *taken = (Bytes){in->at, (Py_ssize_t)size};
    in->at += size;
    return true;
}

/* Reads a signed big-endian number of 1 to 8 bytes. */
static inline bool read_fixed(Cursor *in, int size, int64_t *value) {
    Bytes bytes;
    if (!take(in, size, &bytes)) return false;
    uint64_t raw = bytes.data[0] & 0x80 ? UINT64_MAX : 0;
    for (int i = 0; i < size; i++) raw = raw << 8 | bytes.data[i];
    *value = (int64_t)raw;
    return true;
}

/* Reads an unsigned varint that must fit into `bits`, at most 64. */
static inline bool read_unsigned(Cursor *in, int bits, uint64_t *value) {
    *value = 0;
    for (int shift = 0; shift < bits && in->at < in->end; shift += 7) {
        uint8_t byte = *in->at++;
        *value |= (uint64_t)(byte & 0x7f) << shift;
        if (byte < 0x80) return shift + 7 <= bits || byte >> (bits - shift) == 0;
    }
    return false;
}

static inline bool read_zigzag(Cursor *in, int bits, int64_t *value) {
    uint64_t raw;
    if (!read_unsigned(in, bits, &raw)) return false;
    *value = (int64_t)((raw >> 1) ^ -(raw & 1));
    return true;
}

/* Sums of timestamps and offsets wrap, as in Kafka. */
static inline int64_t wrapping_add(int64_t a, int64_t b) { return (int64_t)((uint64_t)a + (uint64_t)b); }
static inline int64_t wrapping_sub(int64_t a, int64_t b) { return (int64_t)((uint64_t)a - (uint64_t)b); }

/* ---- Writing: begin with `Output out = {0}`, and always end with `finish_output`, which reports a lack of memory. */

typedef struct {
    uint8_t *data;
    Py_ssize_t size, capacity;
    bool failed;
} Output;

static inline void store_fixed(uint8_t *target, int size, int64_t value) {
    for (uint64_t raw = (uint64_t)value; size--; raw >>= 8) target[size] = (uint8_t)raw;
}

void put(Output *out, const void *data, Py_ssize_t size);
void put_fixed(Output *out, int size, int64_t value);
void put_unsigned(Output *out, uint64_t value);
void put_zigzag(Output *out, int64_t value);
/* Inserts `value` as an unsigned varint before the bytes written since `start`: a length, once it is known. */
void insert_unsigned(Output *out, Py_ssize_t start, uint64_t value);
/* Frees the output, and returns its content as bytes. NULL if an exception is set. */
PyObject *finish_output(Output *out);

/* The low 31 bits of Kafka's murmur2 of a key that is not null (proto/kafka/partitioner.c). */
int32_t hash_key(Bytes key);

/* ---- Records (proto/kafka/records.c) */

typedef struct {
    int64_t timestamp_delta, offset_delta, header_count;
    Bytes key, value;
    Cursor headers;
} Record;

/* Reads one record and checks every field, so that `read_header` cannot fail for its headers. */
bool read_record(Cursor *in, Record *record);
bool read_header(Cursor *in, Bytes *key, Bytes *value);
/* Raises the RecordError for the record at `start`, which `read_record` has refused. Returns NULL. */
PyObject *raise_malformed(const Py_buffer *buffer, const uint8_t *start);
/* Writes a key or a value with its length. */
void put_field(Output *out, Bytes field);

/* ---- Produce requests (proto/kafka/produce_frames.c) */

/* As `split_produce`, with NULL for None. The batches are slices of `view`, or copies if that is NULL. */
PyObject *split_frame(Bytes frame, PyObject *view, Py_ssize_t body_at, long long version, long long batches_max);
