/* Maps a record key to a partition. partitioner.py has the twin. */

#include "native.h"

int32_t hash_key(Bytes key) {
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
    return (hash ^ hash >> 15) & 0x7fffffff;
}

static PyObject *partition_for(PyObject *module, PyObject *args) {
    Py_buffer key;
    int count;
    if (!PyArg_ParseTuple(args, "y*i", &key, &count)) return NULL;
    int32_t hash = hash_key((Bytes){key.buf, key.len});
    PyBuffer_Release(&key);
    return count > 0 ? PyLong_FromLong(hash % count) : PyErr_Format(PyExc_ZeroDivisionError, "no partitions");
}

int add_partitioner(PyObject *module) {
    static PyMethodDef functions[] = {{"partition_for", partition_for, METH_VARARGS}, {NULL}};
    return PyModule_AddFunctions(module, functions);
}
