/* Checks small batches and joins them for one write. plain_batches.py has the twin. */

#include "native.h"

/* The fields of a batch's header, in the order of BatchHeader, and their sizes. */
enum {
    BASE_OFFSET, LENGTH, LEADER_EPOCH, MAGIC, CRC, ATTRIBUTES, LAST_OFFSET_DELTA, BASE_TIMESTAMP, MAX_TIMESTAMP,
    PRODUCER_ID, PRODUCER_EPOCH, BASE_SEQUENCE, COUNT, FIELDS
};
static const int SIZES[FIELDS] = {8, 4, 4, 1, 4, 2, 4, 8, 8, 8, 2, 4, 4};
enum { LOG_OVERHEAD = 12, BEFORE_MAGIC = 16, BEFORE_ATTRIBUTES = 21 };

typedef struct {
    long long bytes_max, before_ms, after_ms, now_ms;
    int needs_key;
} Limits;

static bool has_plain_records(Cursor in, const int64_t header[FIELDS], const Limits *limits) {
    int64_t newest = -1;
    for (int64_t index = 0; index < header[COUNT]; index++) {
        Record record;
        if (!read_record(&in, &record) || record.offset_delta != index) return false;
        if (limits->needs_key && record.key.size < 0) return false;
        /* The base is not negative, so a sum that overflows is. */
        int64_t timestamp = wrapping_add(header[BASE_TIMESTAMP], record.timestamp_delta);
        if (timestamp < 0 || wrapping_sub(limits->now_ms, timestamp) > limits->before_ms) return false;
        if (timestamp > newest) newest = timestamp;
    }
    return in.at == in.end && newest == header[MAX_TIMESTAMP] &&
           wrapping_sub(newest, limits->now_ms) <= limits->after_ms;
}

/* False, perhaps with an exception, unless the CRC of the bytes is `expected`. */
static bool has_crc(const uint8_t *data, Py_ssize_t size, int64_t expected) {
    static PyObject *crc32c;
    if (!imported(&crc32c, "google_crc32c", "value")) return false;
    PyObject *copy = PyBytes_FromStringAndSize((const char *)data, size); /* the library takes only bytes */
    PyObject *crc = copy ? PyObject_CallFunctionObjArgs(crc32c, copy, NULL) : NULL;
    bool is_equal = crc && number(crc) == expected;
    Py_XDECREF(copy);
    Py_XDECREF(crc);
    return is_equal;
}

/* Reads a batch's header, and checks the whole batch. */
static bool is_plain(const uint8_t *batch, Py_ssize_t size, int64_t header[FIELDS], const Limits *limits) {
    if (size > limits->bytes_max) return false;
    Cursor in = {batch, batch + size};
#pragma GCC unroll 13
    for (int field = 0; field < FIELDS; field++)
        if (!read_fixed(&in, SIZES[field], &header[field])) return false;
    header[CRC] &= 0xffffffff;
    return !header[BASE_OFFSET] && header[LENGTH] == size - LOG_OVERHEAD && header[MAGIC] == 2 &&
           !header[ATTRIBUTES] && header[COUNT] > 0 && header[COUNT] == header[LAST_OFFSET_DELTA] + 1 &&
           (header[PRODUCER_ID] < 0 || header[BASE_SEQUENCE] >= 0) && header[BASE_TIMESTAMP] >= 0 &&
           has_plain_records(in, header, limits) &&
           has_crc(batch + BEFORE_ATTRIBUTES, size - BEFORE_ATTRIBUTES, header[CRC]);
}

static bool append_header(PyObject *headers, const int64_t header[FIELDS]) {
    PyObject *fields[FIELDS];
    for (int field = 0; field < FIELDS; field++) fields[field] = PyLong_FromLongLong(header[field]);
    return append_new(headers, new_tuple(FIELDS, fields));
}

static PyObject *join_plain(PyObject *module, PyObject *const *args, Py_ssize_t count) {
    if (!has_arguments(count == 5 && PyList_Check(args[0]) && PyTuple_Size(args[4]) == 4)) return NULL;
    PyObject *batches = args[0];
    long long offset = number(args[1]), leader_epoch = number(args[2]), newest_ms = -1, newest_offset = -1, given[4];
    for (int i = 0; i < 4; i++) given[i] = number(PyTuple_GetItem(args[4], i));
    Limits limits = {given[0], given[1], given[2], number(args[3]), given[3] != 0};
    if (PyErr_Occurred()) return NULL;
    PyObject *headers = PyList_New(0);
    Output out = {0}, offsets = {0}, positions = {0};
    bool ok = headers != NULL;
    for (Py_ssize_t i = 0; ok && i < PyList_Size(batches); i++) {
        Py_buffer batch;
        int64_t header[FIELDS];
        if (!(ok = PyObject_GetBuffer(PyList_GetItem(batches, i), &batch, PyBUF_SIMPLE) == 0)) break;
        if ((ok = is_plain(batch.buf, batch.len, header, &limits))) {
            header[BASE_OFFSET] = offset;
            header[LEADER_EPOCH] = leader_epoch;
            if (i) put(&offsets, &header[BASE_OFFSET], 8);
            if (i) put(&positions, &(uint32_t){(uint32_t)out.size}, 4);
            for (int field = 0; field < MAGIC; field++) put_fixed(&out, SIZES[field], header[field]);
            put(&out, (uint8_t *)batch.buf + BEFORE_MAGIC, batch.len - BEFORE_MAGIC);
            offset = wrapping_add(offset, header[COUNT]);
            if (header[MAX_TIMESTAMP] > newest_ms) {
                newest_ms = header[MAX_TIMESTAMP];
                newest_offset = wrapping_sub(offset, 1);
            }
            ok = header[PRODUCER_ID] < 0 || append_header(headers, header);
        }
        PyBuffer_Release(&batch);
    }
    PyObject *joined = new_tuple(7, (PyObject *[]){
        finish_output(&out), headers, PyLong_FromLongLong(offset), PyLong_FromLongLong(newest_ms),
        PyLong_FromLongLong(newest_offset), finish_output(&offsets), finish_output(&positions)});
    if (!joined || ok) return joined;
    Py_DECREF(joined);
    Py_RETURN_NONE;
}

int add_plain_batches(PyObject *module) {
    static PyMethodDef functions[] = {{"join_plain", (PyCFunction)(void (*)(void))join_plain, METH_FASTCALL}, {NULL}};
    return PyModule_AddFunctions(module, functions);
}
