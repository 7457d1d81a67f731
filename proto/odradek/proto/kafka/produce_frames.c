/* Splits a Produce request into its batches and prepares its response. produce_frames.py has the twin.
 *
 * A function that returns false has met another form of request, or has set an exception. */

#include "native.h"

enum { FIRST_WITH_RECORD_ERRORS = 8, FIRST_FLEXIBLE = 9, FIRST_WITH_TOPIC_IDS = 13 };
static const uint8_t ZEROS[24];

typedef struct {
    Cursor in;
    const uint8_t *start;
    PyObject *view, *batches;
    long long version, batches_max;
    bool is_flexible;
    Output response;
} Split;

static bool read_length(Split *split, int fixed_size, int64_t *length) {
    if (!split->is_flexible) return read_fixed(&split->in, fixed_size, length);
    const uint8_t *start = split->in.at;
    uint64_t value;
    if (!read_unsigned(&split->in, 28, &value)) return false;
    *length = (int64_t)value - 1;
    return split->in.at == start + 1 || split->in.at[-1];
}

static bool read_count(Split *split, int64_t *count) {
    const uint8_t *start = split->in.at;
    if (!read_length(split, 4, count)) return false;
    put(&split->response, start, split->in.at - start);
    return *count > 0;
}

static bool has_no_tags(Split *split) {
    int64_t count = 0;
    put(&split->response, ZEROS, split->is_flexible);
    return !split->is_flexible || (read_fixed(&split->in, 1, &count) && !count);
}

static bool split_partition(Split *split, PyObject *topic) {
    int64_t index, size;
    Bytes records;
    if (!read_fixed(&split->in, 4, &index) || !read_length(split, 4, &size) || !take(&split->in, size, &records) ||
        PyList_Size(split->batches) >= split->batches_max)
        return false;
    put_fixed(&split->response, 4, index);
    put(&split->response, ZEROS, 2); /* no error */
    Py_ssize_t at = records.data - split->start;
    PyObject *object = split->view ? PySequence_GetSlice(split->view, at, at + size)
                                   : PyByteArray_FromStringAndSize((const char *)records.data, size);
    PyObject *key = new_tuple(2, (PyObject *[]){Py_NewRef(topic), PyLong_FromLongLong(index)});
    PyObject *batch = new_tuple(3, (PyObject *[]){key, object, PyLong_FromSsize_t(split->response.size)});
    if (!append_new(split->batches, batch)) return false;
    put(&split->response, ZEROS, 24);
    if (split->is_flexible) put(&split->response, "\1\0", 2); /* no record errors, and a null message */
    else if (split->version >= FIRST_WITH_RECORD_ERRORS) put(&split->response, "\0\0\0\0\xff\xff", 6);
    return has_no_tags(split);
}

static bool split_topic(Split *split) {
    const uint8_t *start = split->in.at;
    bool by_id = split->version >= FIRST_WITH_TOPIC_IDS;
    int64_t size = 16, count;
    Bytes name;
    if (!(by_id || read_length(split, 2, &size)) || !take(&split->in, size, &name)) return false;
    put(&split->response, start, split->in.at - start);
    PyObject *topic = by_id ? PyBytes_FromStringAndSize((const char *)name.data, size)
                            : PyUnicode_DecodeUTF8((const char *)name.data, size, NULL);
    if (!topic && PyErr_ExceptionMatches(PyExc_UnicodeDecodeError)) PyErr_Clear();
    bool ok = topic && read_count(split, &count);
    while (ok && count--) ok = split_partition(split, topic);
    Py_XDECREF(topic);
    return ok && has_no_tags(split);
}

static bool split_request(Split *split, Py_ssize_t body_at, int64_t *acks, int64_t *timeout_ms) {
    Bytes header;
    int64_t id_length, count;
    if (body_at < 8 || !take(&split->in, body_at, &header)) return false;
    put(&split->response, ZEROS, 4); /* the size, for now */
    put(&split->response, header.data + 4, 4); /* the correlation id */
    put(&split->response, ZEROS, split->is_flexible);
    bool ok = read_length(split, 2, &id_length) && id_length == -1 && read_fixed(&split->in, 2, acks) &&
              read_fixed(&split->in, 4, timeout_ms) && read_count(split, &count);
    while (ok && count--) ok = split_topic(split);
    put(&split->response, ZEROS, 4); /* no throttle time */
    return ok && has_no_tags(split) && split->in.at == split->in.end;
}

PyObject *split_frame(Bytes frame, PyObject *view, Py_ssize_t body_at, long long version, long long batches_max) {
    Split split = {{frame.data, frame.data + frame.size}, frame.data, view, PyList_New(0), version, batches_max,
                   version >= FIRST_FLEXIBLE};
    Output *out = &split.response;
    int64_t acks, timeout_ms;
    PyObject *result = NULL;
    if (split.batches && split_request(&split, body_at, &acks, &timeout_ms) && !out->failed) {
        store_fixed(out->data, 4, out->size - 4);
        result = new_tuple(4, (PyObject *[]){PyLong_FromLongLong(acks), PyLong_FromLongLong(timeout_ms),
                                             Py_NewRef(split.batches),
                                             PyByteArray_FromStringAndSize((char *)out->data, out->size)});
    }
    PyMem_Free(out->data);
    Py_XDECREF(split.batches);
    return result;
}

static PyObject *split_produce(PyObject *module, PyObject *args) {
    Py_buffer frame;
    Py_ssize_t body_at, version, batches_max;
    int copies;
    if (!PyArg_ParseTuple(args, "y*nnnp", &frame, &body_at, &version, &batches_max, &copies)) return NULL;
    PyObject *result =
        split_frame((Bytes){frame.buf, frame.len}, copies ? NULL : frame.obj, body_at, version, batches_max);
    PyBuffer_Release(&frame);
    return result || PyErr_Occurred() ? result : Py_NewRef(Py_None);
}

int add_produce_frames(PyObject *module) {
    static PyMethodDef functions[] = {{"split_produce", split_produce, METH_VARARGS}, {NULL}};
    return PyModule_AddFunctions(module, functions);
}
