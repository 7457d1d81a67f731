/* Decodes, checks and encodes the records of a batch. records.py has the format and the twins. */

#include "native.h"

#define TWINS "odradek.proto.kafka.records"

static inline bool read_field(Cursor *in, Bytes *field) {
    int64_t size;
    if (!read_zigzag(in, 32, &size)) return false;
    *field = (Bytes){NULL, -1};
    return size == -1 || take(in, size, field);
}

bool read_header(Cursor *in, Bytes *key, Bytes *value) {
    return read_field(in, key) && key->size >= 0 && read_field(in, value);
}

bool read_record(Cursor *in, Record *record) {
    int64_t size;
    Bytes body, attributes, key, value;
    if (!read_zigzag(in, 32, &size) || !take(in, size, &body)) return false;
    Cursor fields = {body.data, body.data + body.size};
    if (!take(&fields, 1, &attributes) || !read_zigzag(&fields, 64, &record->timestamp_delta) ||
        !read_zigzag(&fields, 32, &record->offset_delta) || !read_field(&fields, &record->key) ||
        !read_field(&fields, &record->value) || !read_zigzag(&fields, 32, &record->header_count))
        return false;
    record->headers = fields;
    for (int64_t i = 0; i < record->header_count; i++)
        if (!read_header(&fields, &key, &value)) return false;
    return record->header_count >= 0 && fields.at == fields.end;
}

/* The twin reads the record again and says what is wrong with it, so that the messages exist once. */
PyObject *raise_malformed(const Py_buffer *buffer, const uint8_t *start) {
    static PyObject *reader;
    if (!imported(&reader, TWINS, "read_record")) return NULL;
    PyObject *record = PyObject_CallFunction(reader, "On", buffer->obj, start - (const uint8_t *)buffer->buf);
    if (record) PyErr_SetString(PyExc_AssertionError, "C refuses a record that its twin accepts");
    Py_XDECREF(record);
    return NULL;
}

static PyObject *scan_run(PyObject *module, PyObject *args) {
    Py_buffer data;
    Py_ssize_t pos, first, until, largest = 0;
    if (!PyArg_ParseTuple(args, "y*nnn", &data, &pos, &first, &until)) return NULL;
    long long low = INT64_MAX, high = INT64_MIN;
    bool is_sequential = true, has_null_key = false;
    Cursor in;
    bool ok = open_cursor(&in, &data, pos);
    for (Py_ssize_t index = first; ok && index < until; index++) {
        const uint8_t *start = in.at;
        Record record;
        if (!(ok = read_record(&in, &record))) {
            raise_malformed(&data, start);
            break;
        }
        if (record.timestamp_delta < low) low = record.timestamp_delta;
        if (record.timestamp_delta > high) high = record.timestamp_delta;
        is_sequential &= record.offset_delta == index;
        has_null_key |= record.key.size < 0;
        while (*start++ & 0x80) {} /* the size of a record does not count its length */
        if (in.at - start > largest) largest = in.at - start;
    }
    PyObject *result = !ok ? NULL
                           : Py_BuildValue("LLOOnn", low, high, is_sequential ? Py_True : Py_False,
                                           has_null_key ? Py_True : Py_False, largest, in.at - (uint8_t *)data.buf);
    PyBuffer_Release(&data);
    return result;
}

static PyObject *field_object(Bytes field) {
    return field.size < 0 ? Py_NewRef(Py_None) : PyBytes_FromStringAndSize((const char *)field.data, field.size);
}

static PyObject *headers_object(Record *record) {
    PyObject *headers = record->header_count ? PyList_New(record->header_count) : PyTuple_New(0);
    Bytes key, value;
    for (Py_ssize_t i = 0; headers && read_header(&record->headers, &key, &value); i++) {
        PyObject *name = PyUnicode_DecodeUTF8((const char *)key.data, key.size, "surrogateescape");
        PyObject *header = name ? Py_BuildValue("NN", name, field_object(value)) : NULL;
        if (!header || PyList_SetItem(headers, i, header) < 0) Py_CLEAR(headers);
    }
    return headers;
}

static PyObject *record_object(Record *record, long long base_offset, long long base_timestamp) {
    static PyObject *type;
    if (!imported(&type, TWINS, "Record")) return NULL;
    long long offset = wrapping_add(base_offset, record->offset_delta);
    long long timestamp = wrapping_add(base_timestamp, record->timestamp_delta);
    PyObject *fields[] = {PyLong_FromLongLong(offset), PyLong_FromLongLong(timestamp), field_object(record->key),
                          field_object(record->value), headers_object(record)};
    return named_tuple(type, new_tuple(5, fields));
}

static PyObject *read_run(PyObject *module, PyObject *args) {
    Py_buffer data;
    Py_ssize_t pos, count;
    long long base_offset, base_timestamp;
    if (!PyArg_ParseTuple(args, "y*nnLL", &data, &pos, &count, &base_offset, &base_timestamp)) return NULL;
    Cursor in;
    PyObject *records = open_cursor(&in, &data, pos) ? PyList_New(0) : NULL;
    for (; records && count > 0; count--) {
        const uint8_t *start = in.at;
        Record record;
        PyObject *object = read_record(&in, &record) ? record_object(&record, base_offset, base_timestamp)
                                                     : raise_malformed(&data, start);
        if (!append_new(records, object)) Py_CLEAR(records);
    }
    PyObject *result = records ? Py_BuildValue("Nn", records, in.at - (uint8_t *)data.buf) : NULL;
    PyBuffer_Release(&data);
    return result;
}

void put_field(Output *out, Bytes field) {
    put_zigzag(out, field.size);
    put(out, field.data, field.size);
}

/* Writes None or the content of a buffer as a field. False with an exception, as the two below. */
static bool put_object(Output *out, PyObject *field) {
    Py_buffer view;
    if (field == Py_None) return put_zigzag(out, -1), true;
    if (PyObject_GetBuffer(field, &view, PyBUF_SIMPLE) < 0) return false;
    put_field(out, (Bytes){view.buf, view.len});
    PyBuffer_Release(&view);
    return true;
}

static bool put_headers(Output *out, PyObject *sequence) {
    PyObject *headers = PySequence_Tuple(sequence), *name, *value;
    if (!headers) return false;
    Py_ssize_t count = PyTuple_Size(headers);
    put_zigzag(out, count);
    bool ok = true;
    for (Py_ssize_t i = 0; ok && i < count; i++) {
        PyObject *header = PySequence_Tuple(PyTuple_GetItem(headers, i));
        ok = header && PyArg_ParseTuple(header, "UO", &name, &value);
        PyObject *key = ok ? PyUnicode_AsEncodedString(name, "utf-8", "surrogateescape") : NULL;
        ok = key && put_object(out, key) && put_object(out, value);
        Py_XDECREF(key);
        Py_XDECREF(header);
    }
    Py_DECREF(headers);
    return ok;
}

static bool put_entry(Output *out, PyObject *entry, long long base_timestamp, int64_t index, long long *newest) {
    long long timestamp;
    PyObject *key, *value, *headers;
    if (!PyArg_ParseTuple(entry, "LOOO", &timestamp, &key, &value, &headers)) return false;
    if (timestamp > *newest) *newest = timestamp;
    Py_ssize_t start = out->size;
    put(out, "", 1); /* attributes: unused */
    put_zigzag(out, wrapping_sub(timestamp, base_timestamp));
    put_zigzag(out, index);
    if (!put_object(out, key) || !put_object(out, value) || !put_headers(out, headers)) return false;
    insert_unsigned(out, start, 2 * (uint64_t)(out->size - start));
    return true;
}

static PyObject *encode_entries(PyObject *module, PyObject *args) {
    PyObject *sequence, *entries;
    long long base_timestamp;
    int first;
    if (!PyArg_ParseTuple(args, "OLi", &sequence, &base_timestamp, &first)) return NULL;
    if (!(entries = PySequence_Tuple(sequence))) return NULL;
    Output out = {0};
    long long newest = base_timestamp;
    for (Py_ssize_t i = 0, count = PyTuple_Size(entries); i < count; i++)
        if (!put_entry(&out, PyTuple_GetItem(entries, i), base_timestamp, (int64_t)first + i, &newest)) break;
    PyObject *encoded = finish_output(&out);
    Py_DECREF(entries);
    return encoded ? Py_BuildValue("NL", encoded, newest) : NULL;
}

int add_records(PyObject *module) {
    static PyMethodDef functions[] = {
        {"scan_run", scan_run, METH_VARARGS},
        {"read_run", read_run, METH_VARARGS},
        {"encode_entries", encode_entries, METH_VARARGS},
        {NULL},
    };
    return PyModule_AddFunctions(module, functions);
}
