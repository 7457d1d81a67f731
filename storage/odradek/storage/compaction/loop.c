/* The loops of compaction over records, and its key map. loop.py has the twins. */

#include "native.h"

#define TWINS "odradek.storage.compaction.loop"

enum { DROP, VALUE, TOMBSTONE };
enum { DIGEST_BYTES = 48, BLOCK_ENTRIES = 4096 };

static PyObject *key_object(Bytes key) {
    static PyObject *digest;
    if (key.size < 0) return Py_NewRef(Py_None);
    if (key.size < DIGEST_BYTES) return PyBytes_FromStringAndSize((const char *)key.data, key.size);
    return imported(&digest, TWINS, "digest") ? PyObject_CallFunction(digest, "y#", key.data, key.size) : NULL;
}

static PyObject *read_keys(PyObject *module, PyObject *args) {
    Py_buffer data;
    Py_ssize_t pos, count;
    if (!PyArg_ParseTuple(args, "y*nn", &data, &pos, &count)) return NULL;
    Cursor in;
    Output out = {0};
    PyObject *keys = open_cursor(&in, &data, pos) ? PyList_New(0) : NULL;
    for (; keys && count > 0; count--) {
        const uint8_t *start = in.at;
        Record record;
        PyObject *key = read_record(&in, &record) ? key_object(record.key) : raise_malformed(&data, start);
        if (!append_new(keys, key)) break;
        put(&out, &(uint8_t){record.key.size < 0 ? DROP : record.value.size < 0 ? TOMBSTONE : VALUE}, 1);
    }
    PyObject *marks = finish_output(&out);
    PyObject *result = marks ? Py_BuildValue("ONn", keys, marks, in.at - (uint8_t *)data.buf) : NULL;
    Py_XDECREF(keys);
    PyBuffer_Release(&data);
    return result;
}

/* Passes over one record, and copies it if it is kept. False if it is malformed. */
static bool copy_record(Cursor *in, bool is_kept, int64_t shift_ms, Output *out, long long *newest) {
    const uint8_t *start = in->at;
    int64_t size, delta;
    Bytes body, attributes;
    if (!read_zigzag(in, 32, &size) || !take(in, size, &body)) return false;
    if (!is_kept) return true;
    Cursor fields = {body.data, in->at};
    if (!take(&fields, 1, &attributes) || !read_zigzag(&fields, 64, &delta)) return false;
    if (delta > *newest) *newest = delta;
    if (!shift_ms) return put(out, start, in->at - start), true;
    Py_ssize_t at = out->size;
    put(out, attributes.data, 1);
    put_zigzag(out, wrapping_add(delta, shift_ms));
    put(out, fields.at, fields.end - fields.at);
    insert_unsigned(out, at, 2 * (uint64_t)(out->size - at));
    return true;
}

static PyObject *copy_records(PyObject *module, PyObject *args) {
    Py_buffer data, marks;
    Py_ssize_t pos;
    long long shift_ms, newest = INT64_MIN;
    if (!PyArg_ParseTuple(args, "y*ny*L", &data, &pos, &marks, &shift_ms)) return NULL;
    Cursor in;
    Output out = {0};
    bool ok = open_cursor(&in, &data, pos);
    for (Py_ssize_t i = 0; ok && i < marks.len; i++) {
        const uint8_t *start = in.at;
        ok = copy_record(&in, ((uint8_t *)marks.buf)[i] != DROP, shift_ms, &out, &newest);
        if (!ok) raise_malformed(&data, start);
    }
    PyObject *copies = finish_output(&out);
    PyObject *result = copies ? Py_BuildValue("NLn", copies, newest, in.at - (uint8_t *)data.buf) : NULL;
    PyBuffer_Release(&data);
    PyBuffer_Release(&marks);
    return result;
}

/* ---- The key map. Entries are in blocks that never move, so it grows without a pause. */

typedef struct Entry {
    struct Entry *next; /* in the chain of its bucket */
    uint64_t index : 56, size : 8;
    char key[DIGEST_BYTES];
} Entry; /* 64 bytes, and 8 for a bucket: KEY_BYTES */

typedef struct Block {
    struct Block *previous;
    Entry entries[BLOCK_ENTRIES];
} Block;

typedef struct {
    PyObject_HEAD
    Entry **buckets; /* NULL once released */
    Block *last;
    Py_ssize_t chains, size, capacity;
} KeyMap;

static PyObject *new_map(PyTypeObject *type, PyObject *args, PyObject *keywords) {
    Py_ssize_t count;
    if (!PyArg_ParseTuple(args, "n", &count)) return NULL;
    KeyMap *map = (KeyMap *)PyType_GenericAlloc(type, 0);
    if (!map) return NULL;
    map->chains = count > 0 ? count : 1;
    if ((map->buckets = PyMem_Calloc(map->chains, sizeof(Entry *)))) return (PyObject *)map;
    Py_DECREF(map);
    return PyErr_NoMemory();
}

/* A bytes object keeps its hash, so only the first call computes it. */
static Entry **bucket_of(KeyMap *map, PyObject *key) {
    return map->buckets && PyBytes_CheckExact(key) ? map->buckets + (size_t)PyObject_Hash(key) % map->chains : NULL;
}

/* Returns the link to the entry of a key, or the empty link at the end of its chain. NULL with an exception. */
static Entry **find(KeyMap *map, PyObject *key, char **bytes, Py_ssize_t *size) {
    Entry **link = bucket_of(map, key);
    if (!link || PyBytes_AsStringAndSize(key, bytes, size) < 0 || *size > DIGEST_BYTES)
        return PyErr_SetString(PyExc_ValueError, "the key map is released, or the key is not from read_keys"), NULL;
    while (*link && ((*link)->size != *size || memcmp((*link)->key, *bytes, *size))) link = &(*link)->next;
    return link;
}

static bool new_entry(KeyMap *map, Entry **link, const char *bytes, Py_ssize_t size) {
    if (map->size == map->capacity) {
        Block *block = PyMem_Malloc(sizeof(Block));
        if (!block) return PyErr_NoMemory(), false;
        block->previous = map->last;
        map->last = block;
        map->capacity += BLOCK_ENTRIES;
    }
    *link = &map->last->entries[map->size++ % BLOCK_ENTRIES];
    **link = (Entry){.size = size};
    memcpy((*link)->key, bytes, size);
    return true;
}

static bool drop(Py_buffer *marks, size_t index) {
    if (index >= (size_t)marks->len) return PyErr_SetString(PyExc_IndexError, "no mark for this record"), false;
    ((uint8_t *)marks->buf)[index] = DROP;
    return true;
}

/* The loop of `add` and `drop_replaced`. False with an exception. */
static bool look_up(KeyMap *map, PyObject *args, bool is_adding) {
    PyObject *keys;
    Py_buffer marks;
    Py_ssize_t first, size;
    char *bytes;
    if (!PyArg_ParseTuple(args, "O!w*n", &PyList_Type, &keys, &marks, &first)) return false;
    Entry **link;
    /* The map exceeds the processor's caches. Fetching all buckets, then their first entries, overlaps the misses. */
    for (int pass = 0; pass < 2; pass++)
        for (Py_ssize_t i = 0; i < PyList_Size(keys); i++)
            if ((link = bucket_of(map, PyList_GetItem(keys, i)))) __builtin_prefetch(pass ? (void *)*link : link);
    bool ok = true;
    for (Py_ssize_t i = 0; ok && i < PyList_Size(keys); i++) {
        PyObject *key = PyList_GetItem(keys, i);
        if (key == Py_None) continue;
        link = find(map, key, &bytes, &size);
        size_t index = (size_t)first + i;
        if (!link) ok = false;
        else if (*link) ok = drop(&marks, is_adding ? (*link)->index : index);
        else if (is_adding) ok = new_entry(map, link, bytes, size);
        if (ok && is_adding) (*link)->index = index;
    }
    PyBuffer_Release(&marks);
    return ok;
}

static PyObject *add(PyObject *map, PyObject *args) {
    return look_up((KeyMap *)map, args, true) ? PyLong_FromSsize_t(((KeyMap *)map)->size) : NULL;
}

static PyObject *drop_replaced(PyObject *map, PyObject *args) {
    return look_up((KeyMap *)map, args, false) ? Py_NewRef(Py_None) : NULL;
}

static Py_ssize_t free_keys(KeyMap *map, size_t count) {
    PyMem_Free(map->buckets);
    map->buckets = NULL;
    map->size = count < (size_t)map->size ? map->size - count : 0;
    for (; map->capacity - map->size >= BLOCK_ENTRIES; map->capacity -= BLOCK_ENTRIES) {
        Block *block = map->last;
        map->last = block->previous;
        PyMem_Free(block);
    }
    return map->size;
}

static PyObject *release(PyObject *map, PyObject *args) {
    Py_ssize_t count;
    return PyArg_ParseTuple(args, "n", &count) ? PyLong_FromSsize_t(free_keys((KeyMap *)map, count)) : NULL;
}

static void delete_map(PyObject *map) {
    PyTypeObject *type = Py_TYPE(map);
    free_keys((KeyMap *)map, SIZE_MAX);
    PyObject_Free(map);
    Py_DECREF(type);
}

int add_compaction(PyObject *module) {
    static PyMethodDef functions[] = {
        {"read_keys", read_keys, METH_VARARGS},
        {"copy_records", copy_records, METH_VARARGS},
        {NULL},
    };
    static PyMethodDef methods[] = {
        {"add", add, METH_VARARGS},
        {"drop_replaced", drop_replaced, METH_VARARGS},
        {"release", release, METH_VARARGS},
        {NULL},
    };
    static PyType_Slot slots[] = {{Py_tp_new, new_map}, {Py_tp_dealloc, delete_map}, {Py_tp_methods, methods}, {0}};
    static PyType_Spec spec = {TWINS ".KeyMap", sizeof(KeyMap), 0, Py_TPFLAGS_DEFAULT, slots};
    PyObject *type = PyType_FromSpec(&spec);
    bool failed = !type || PyModule_AddObjectRef(module, "KeyMap", type) < 0;
    Py_XDECREF(type);
    return failed ? -1 : PyModule_AddFunctions(module, functions);
}
