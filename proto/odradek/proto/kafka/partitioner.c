/* Kafka's hash of a record key. partitioner.py has the twin. */

#include "native.h"

uint32_t hash_key(Bytes key) {
    const uint32_t m = 0x5bd1e995;
    uint32_t hash = 0x9747b28c ^ (uint32_t)key.size;
    Cursor in = {key.data, key.data + key.size};
    for (Bytes four; take(&in, 4, &four);) {
        uint32_t word = (four.data[0] | four.data[1] << 8 | four.data[2] << 16 | (uint32_t)four.data[3] << 24) * m;
        hash = hash * m ^ (word ^ word >> 24) * m;
    }
    for (int shift = 0; in.at < in.end; shift += 8) hash ^= (uint32_t)*in.at++ << shift;
    if (key.size % 4) hash *= m;
    hash = (hash ^ hash >> 13) * m;
    return hash ^ hash >> 15;
}

static PyObject *murmur2(PyObject *module, PyObject *key) {
    Py_buffer view;
    if (PyObject_GetBuffer(key, &view, PyBUF_SIMPLE) < 0) return NULL;
    uint32_t hash = hash_key((Bytes){view.buf, view.len});
    PyBuffer_Release(&view);
    return PyLong_FromUnsignedLong(hash);
}

int add_partitioner(PyObject *module) {
    static PyMethodDef functions[] = {{"murmur2", murmur2, METH_O}, {NULL}};
    return PyModule_AddFunctions(module, functions);
}
