/* The module odradek.common._native, and the helpers that native.h declares. */

#include "native.h"

PyObject *imported(PyObject **cache, const char *module, const char *name) {
    if (!*cache) {
        PyObject *found = PyImport_ImportModule(module);
        if (found) *cache = PyObject_GetAttrString(found, name);
        Py_XDECREF(found);
    }
    return *cache;
}

PyObject *new_tuple(int size, PyObject *items[]) {
    PyObject *tuple = PyTuple_New(size);
    for (int i = 0; i < size; i++) {
        if (!items[i]) Py_CLEAR(tuple);
        if (tuple) PyTuple_SetItem(tuple, i, items[i]);
        else Py_XDECREF(items[i]);
    }
    return tuple;
}

PyObject *named_tuple(PyObject *type, PyObject *fields) {
    /* tuple.__new__(type, fields), which skips the constructor in Python */
    newfunc construct = (newfunc)PyType_GetSlot(&PyTuple_Type, Py_tp_new);
    PyObject *args = fields ? PyTuple_Pack(1, fields) : NULL;
    PyObject *object = args ? construct((PyTypeObject *)type, args, NULL) : NULL;
    Py_XDECREF(args);
    Py_XDECREF(fields);
    return object;
}

bool append_new(PyObject *list, PyObject *item) {
    bool ok = item && PyList_Append(list, item) == 0;
    Py_XDECREF(item);
    return ok;
}

bool open_cursor(Cursor *in, const Py_buffer *buffer, Py_ssize_t pos) {
    if (pos < 0 || pos > buffer->len) {
        PyErr_Format(PyExc_ValueError, "position %zd is outside of %zd bytes", pos, buffer->len);
        return false;
    }
    *in = (Cursor){(const uint8_t *)buffer->buf + pos, (const uint8_t *)buffer->buf + buffer->len};
    return true;
}

void put(Output *out, const void *data, Py_ssize_t size) {
    if (size <= 0 || out->failed) return;
    if (size > out->capacity - out->size) {
        bool fits = size < PY_SSIZE_T_MAX / 4 - out->size;
        Py_ssize_t capacity = fits ? 2 * out->size + size + 256 : 0;
        uint8_t *grown = fits ? PyMem_Realloc(out->data, capacity) : NULL;
        out->failed = !grown;
        if (!grown) return;
        out->data = grown;
        out->capacity = capacity;
    }
    memcpy(out->data + out->size, data, size);
    out->size += size;
}

void put_fixed(Output *out, int size, int64_t value) {
    uint8_t encoded[8];
    store_fixed(encoded, size, value);
    put(out, encoded, size);
}

static int encode_unsigned(uint8_t encoded[10], uint64_t value) {
    int size = 0;
    for (; value > 0x7f; value >>= 7) encoded[size++] = (uint8_t)(value | 0x80);
    encoded[size] = (uint8_t)value;
    return size + 1;
}

void put_unsigned(Output *out, uint64_t value) {
    uint8_t encoded[10];
    if (out->capacity - out->size >= 10) out->size += encode_unsigned(out->data + out->size, value);
    else put(out, encoded, encode_unsigned(encoded, value));
}

void put_zigzag(Output *out, int64_t value) {
    put_unsigned(out, ((uint64_t)value << 1) ^ (value < 0 ? UINT64_MAX : 0));
}

void insert_unsigned(Output *out, Py_ssize_t start, uint64_t value) {
    uint8_t encoded[10];
    int size = encode_unsigned(encoded, value);
    Py_ssize_t moved = out->size - start;
    put(out, encoded, size);
    if (out->failed) return;
    memmove(out->data + start + size, out->data + start, moved);
    memcpy(out->data + start, encoded, size);
}

PyObject *finish_output(Output *out) {
    if (out->failed && !PyErr_Occurred()) PyErr_NoMemory();
    PyObject *bytes = PyErr_Occurred() ? NULL : PyBytes_FromStringAndSize((char *)out->data, out->size);
    PyMem_Free(out->data);
    *out = (Output){0};
    return bytes;
}

static PyModuleDef definition = {PyModuleDef_HEAD_INIT, .m_name = "_native", .m_size = -1};

PyMODINIT_FUNC PyInit__native(void) {
    /* The macros of newer headers rely on a newer interpreter, and two environments may share one checkout. */
    if (Py_Version >> 16 < PY_VERSION_HEX >> 16)
        return PyErr_Format(PyExc_ImportError, "it was compiled for Python " PY_VERSION);
    PyObject *module = PyModule_Create(&definition);
    bool failed = !module || PyModule_AddStringConstant(module, "SOURCES", SOURCES) < 0;
    failed = failed || add_records(module) < 0 || add_compaction(module) < 0;
    failed = failed || add_plain_batches(module) < 0 || add_produce_frames(module) < 0;
    failed = failed || add_partitioner(module) < 0 || add_transcoding(module) < 0;
    failed = failed || add_produce_pipeline(module) < 0;
    if (failed) Py_CLEAR(module);
    return module;
}
