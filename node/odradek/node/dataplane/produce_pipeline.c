/* The work for each small Produce request. produce_pipeline.py has the twins.
 *
 * All state is in Python's objects. A function that returns false or NULL has met a request that it leaves to the
 * session, or has set an exception. */

#include "native.h"

#include <structmember.h>

/* The fields of Pipeline. */
enum {
    HEADER, VERSION, MOST, FRAME_BYTES_MAX, REQUEST_CLASS, RUNS, OPEN_RUN, MAY_WRITE, QUOTAS, REPLIES, DURATIONS,
    CONNECTION
};
enum { CODEC_AT = 22, OFFSETS_SIZE = 24, SUM = 64 };

#define NAMES(X) \
    X(acks) X(append) X(batches) X(buffers) X(bytes_out) X(complete) X(errors) X(is_active) X(is_closing) X(is_used) \
    X(listener) X(missing) X(pipeline) X(requests) X(response) X(shortcut) X(started_ns) X(terms) X(transport) X(write)

/* An attribute's name, and where the class that it was last used with has its slot. Python's lookup would take a
 * quarter of the instructions of a request. */
typedef struct {
    PyObject *text, *type;
    Py_ssize_t offset;
} Attribute;
#define DECLARE(one) Attribute one[1];
static struct { NAMES(DECLARE) } name;

/* NULL unless the owner's class has the attribute in its __slots__. */
static PyObject **slot(PyObject *owner, Attribute *attribute) {
    PyTypeObject *type = Py_TYPE(owner);
    if ((PyObject *)type != attribute->type) {
        Py_XDECREF(attribute->type);
        *attribute = (Attribute){attribute->text, Py_NewRef((PyObject *)type), 0};
        for (; type; type = PyType_GetSlot(type, Py_tp_base))
            for (PyMemberDef *one = PyType_GetSlot(type, Py_tp_members); one && one->name; one++)
                if (one->type == T_OBJECT_EX && !PyUnicode_CompareWithASCIIString(attribute->text, one->name))
                    attribute->offset = one->offset;
    }
    return attribute->offset ? (PyObject **)((char *)owner + attribute->offset) : NULL;
}

/* The helpers pass a NULL on, and those for setting take over the reference to the value. */

static PyObject *field(PyObject *tuple, int index) { return tuple ? PyTuple_GetItem(tuple, index) : NULL; }

static PyObject *get(PyObject *owner, Attribute *attribute) {
    if (!owner) return NULL;
    PyObject **found = slot(owner, attribute);
    return found && *found ? Py_NewRef(*found) : PyObject_GetAttr(owner, attribute->text);
}

static long long get_number(PyObject *owner, Attribute *attribute) {
    PyObject *object = get(owner, attribute);
    long long value = number(object);
    Py_XDECREF(object);
    return value;
}

/* Also false with an exception. */
static bool is_set(PyObject *owner, Attribute *attribute) {
    PyObject *object = get(owner, attribute);
    Py_XDECREF(object);
    return object && object != Py_None && object != Py_False;
}

static bool set(PyObject *owner, Attribute *attribute, PyObject *value) {
    if (!value) return false;
    PyObject **found = slot(owner, attribute), *dropped = found ? *found : value;
    bool ok = found ? (*found = value, true) : PyObject_SetAttr(owner, attribute->text, value) == 0;
    Py_XDECREF(dropped);
    return ok;
}

static bool call_method(PyObject *owner, Attribute *method, PyObject *argument) {
    PyObject *result = owner ? PyObject_CallMethodObjArgs(owner, method->text, argument, NULL) : NULL;
    Py_XDECREF(result);
    return result;
}

static bool append_to(PyObject *run, Attribute *attribute, PyObject *item) {
    PyObject *list = get(run, attribute);
    bool ok = list && item && PyList_Append(list, item) == 0;
    Py_XDECREF(list);
    Py_XDECREF(item);
    return ok;
}

static bool has_room(PyObject *run, PyObject *terms, long long most) {
    PyObject *own = get(run, name.terms), *batches = own ? get(run, name.batches) : NULL;
    bool ok = batches && PyObject_RichCompareBool(own, terms, Py_EQ) > 0 && PyList_Size(batches) < most;
    Py_XDECREF(own);
    Py_XDECREF(batches);
    return ok;
}

/* Finds or opens the run for a batch, and adds it to `runs` if the batch may join it. */
static bool find_run(PyObject *pipeline, PyObject *batch, PyObject *terms, long long most, PyObject *runs) {
    PyObject *key = field(batch, 0), *records = field(batch, 1), *may_write = field(pipeline, MAY_WRITE);
    if (PyByteArray_Size(records) > CODEC_AT && PyByteArray_AsString(records)[CODEC_AT] & 7) return false;
    PyObject *run = Py_XNewRef(PyDict_GetItemWithError(field(pipeline, RUNS), key));
    if (!run && !PyErr_Occurred())
        run = PyObject_CallFunctionObjArgs(field(pipeline, OPEN_RUN), key, terms, field(pipeline, VERSION), NULL);
    bool ok = run && run != Py_None && has_room(run, terms, most);
    for (Py_ssize_t i = PyList_Size(runs); ok && i--;) ok = PyList_GetItem(runs, i) != run;
    if (ok && may_write != Py_None) {
        PyObject *verdict = PyObject_CallFunctionObjArgs(may_write, run, NULL);
        ok = verdict == Py_True;
        Py_XDECREF(verdict);
    }
    ok = ok && PyList_Append(runs, run) == 0;
    Py_XDECREF(run);
    return ok;
}

static PyObject *new_request(PyObject *pipeline, PyObject *split, PyObject *now_ns) {
    PyObject *type = field(pipeline, REQUEST_CLASS);
    if (!PyType_Check(type)) return PyErr_Format(PyExc_TypeError, "the request class is no class");
    PyObject *request = PyType_GenericNew((PyTypeObject *)type, NULL, NULL);
    bool ok = request && set(request, name.pipeline, Py_NewRef(pipeline)) &&
              set(request, name.started_ns, Py_NewRef(now_ns)) && set(request, name.acks, Py_NewRef(field(split, 0))) &&
              set(request, name.response, Py_NewRef(field(split, 3))) &&
              set(request, name.missing, PyLong_FromSsize_t(PyList_Size(field(split, 2)))) &&
              set(request, name.errors, Py_NewRef(Py_None)) && set(request, name.buffers, Py_NewRef(Py_None));
    if (!ok) Py_CLEAR(request);
    return request;
}

static PyObject *collect(PyObject *pipeline, Bytes frame, PyObject *now_ns) {
    char *header;
    Py_ssize_t body_at;
    if (!field(pipeline, CONNECTION) || PyBytes_AsStringAndSize(field(pipeline, HEADER), &header, &body_at) < 0 ||
        body_at < 8 || frame.size < body_at || frame.size > number(field(pipeline, FRAME_BYTES_MAX)) ||
        memcmp(frame.data, header, 4) || memcmp(frame.data + 8, header + 8, body_at - 8))
        return NULL;
    long long most = number(field(pipeline, MOST));
    PyObject *split = split_frame(frame, NULL, body_at, number(field(pipeline, VERSION)), most);
    if (!split) return NULL;
    PyObject *batches = field(split, 2), *terms = PyTuple_GetSlice(split, 0, 2), *runs = PyList_New(0);
    Py_ssize_t count = PyList_Size(batches);
    bool ok = terms && runs;
    for (Py_ssize_t i = 0; ok && i < count; i++) ok = find_run(pipeline, PyList_GetItem(batches, i), terms, most, runs);
    PyObject *request = ok ? new_request(pipeline, split, now_ns) : NULL;
    for (Py_ssize_t i = 0; request && i < count; i++) {
        PyObject *run = PyList_GetItem(runs, i), *batch = PyList_GetItem(batches, i);
        if (!append_to(run, name.batches, Py_NewRef(field(batch, 1))) ||
            !append_to(run, name.requests, PyTuple_Pack(2, request, field(batch, 2))))
            Py_CLEAR(request);
    }
    Py_XDECREF(terms);
    Py_XDECREF(runs);
    Py_DECREF(split);
    return request;
}

static PyObject *collect_produce(PyObject *module, PyObject *args) {
    PyObject *pipeline, *now_ns;
    Py_buffer frame;
    if (!PyArg_ParseTuple(args, "Oy*O", &pipeline, &frame, &now_ns)) return NULL;
    PyObject *request = collect(pipeline, (Bytes){frame.buf, frame.len}, now_ns);
    PyBuffer_Release(&frame);
    return request || PyErr_Occurred() ? request : Py_NewRef(Py_None);
}

static PyObject *receive_produces(PyObject *module, PyObject *const *args, Py_ssize_t count) {
    if (!has_arguments(count == 4)) return NULL;
    PyObject *pipeline = args[0], *now_ns = args[3];
    Py_buffer received;
    Py_ssize_t size = PyLong_AsSsize_t(args[2]), taken = 0;
    if (PyErr_Occurred() || PyObject_GetBuffer(args[1], &received, PyBUF_SIMPLE) < 0) return NULL;
    Cursor whole = {received.buf, (uint8_t *)received.buf + received.len};
    Bytes bytes, frame;
    PyObject *replies = field(pipeline, REPLIES), *quotas = replies ? field(pipeline, QUOTAS) : NULL;
    if (quotas && (quotas == Py_None || !is_set(quotas, name.is_used)) && take(&whole, size, &bytes)) {
        Cursor in = {bytes.data, bytes.data + size};
        int64_t length;
        while (!PyErr_Occurred() && read_fixed(&in, 4, &length) && take(&in, length, &frame) &&
               PyObject_Size(replies) < number(field(pipeline, MOST))) {
            PyObject *request = collect(pipeline, frame, now_ns);
            if (!request) break;
            call_method(replies, name.append, request);
            Py_DECREF(request);
            taken = in.at - bytes.data;
        }
    }
    PyBuffer_Release(&received);
    return PyErr_Occurred() ? NULL : PyLong_FromSsize_t(taken);
}

static bool write_offsets(PyObject *response, long long at, const long long offsets[3]) {
    if (PyErr_Occurred()) return false;
    if (!PyByteArray_Check(response) || at < 0 || at > PyByteArray_Size(response) - OFFSETS_SIZE)
        return PyErr_Format(PyExc_ValueError, "the response has no offsets at %lld", at);
    uint8_t *target = (uint8_t *)PyByteArray_AsString(response) + at;
    for (int i = 0; i < 3; i++) store_fixed(target + 8 * i, 8, offsets[i]);
    return true;
}

static bool add_duration(PyObject *durations, Py_ssize_t index, long long amount) {
    PyObject *before = PyList_GetItem(durations, index), *added = before ? PyLong_FromLongLong(amount) : NULL;
    PyObject *sum = added ? PyNumber_Add(before, added) : NULL;
    Py_XDECREF(added);
    return sum && PyList_SetItem(durations, index, sum) == 0;
}

/* Gives a request whose batches all have their result to the session, or makes it ready to be sent. */
static bool finish_request(PyObject *request, PyObject *response, long long now_ns, PyObject *ready) {
    PyObject *pipeline = get(request, name.pipeline);
    bool ok, is_direct = is_set(field(pipeline, CONNECTION), name.shortcut) && !is_set(request, name.errors);
    if (PyErr_Occurred() || !is_direct) {
        ok = !PyErr_Occurred() && call_method(request, name.complete, NULL);
    } else {
        int64_t elapsed_ns = wrapping_sub(now_ns, get_number(request, name.started_ns));
        if (elapsed_ns < 0) elapsed_ns = 0;
        int bits = elapsed_ns ? 64 - __builtin_clzll(elapsed_ns) : 0;
        ok = set(request, name.buffers, get_number(request, name.acks) ? PyTuple_Pack(1, response) : PyTuple_New(0)) &&
             add_duration(field(pipeline, DURATIONS), bits, 1) &&
             add_duration(field(pipeline, DURATIONS), SUM, elapsed_ns) && PyList_Append(ready, pipeline) == 0;
    }
    Py_XDECREF(pipeline);
    return ok;
}

static bool write_responses(PyObject *connection, PyObject *responses) {
    PyObject *transport = is_set(connection, name.shortcut) ? get(connection, name.transport) : NULL, *other = NULL;
    bool ok = transport && transport != Py_None;
    PyObject *is_closing = ok ? PyObject_CallMethodObjArgs(transport, name.is_closing->text, NULL) : NULL;
    if (is_closing == Py_False) {
        PyObject *listener = other = get(connection, name.listener);
        int64_t sent = wrapping_add(get_number(listener, name.bytes_out), PyBytes_Size(responses));
        ok = !PyErr_Occurred() && set(connection, name.is_active, Py_NewRef(Py_True)) &&
             set(listener, name.bytes_out, PyLong_FromLongLong(sent)) && call_method(transport, name.write, responses);
    } else {
        ok = !PyErr_Occurred() && (other = PyTuple_Pack(1, responses)) && call_method(connection, name.write, other);
    }
    Py_XDECREF(transport);
    Py_XDECREF(is_closing);
    Py_XDECREF(other);
    return ok;
}

static bool send_ready(PyObject *pipeline) {
    PyObject *replies = field(pipeline, REPLIES);
    Output out = {0};
    for (bool is_ready = true; is_ready && PyObject_Size(replies) > 0;) {
        PyObject *first = PySequence_GetItem(replies, 0), *buffers = get(first, name.buffers);
        PyObject *parts = buffers && buffers != Py_None ? PySequence_Tuple(buffers) : NULL;
        is_ready = parts && PySequence_DelItem(replies, 0) == 0;
        for (Py_ssize_t i = 0; is_ready && i < PyTuple_Size(parts); i++) {
            Py_buffer part;
            if (!(is_ready = PyObject_GetBuffer(PyTuple_GetItem(parts, i), &part, PyBUF_SIMPLE) == 0)) break;
            put(&out, part.buf, part.len);
            PyBuffer_Release(&part);
        }
        Py_XDECREF(parts);
        Py_XDECREF(buffers);
        Py_XDECREF(first);
    }
    PyObject *responses = finish_output(&out);
    bool ok = responses && (!PyBytes_Size(responses) || write_responses(field(pipeline, CONNECTION), responses));
    Py_XDECREF(responses);
    return ok;
}

static PyObject *answer_run(PyObject *module, PyObject *const *args, Py_ssize_t count) {
    if (!has_arguments(count == 6 && PyList_Check(args[0]))) return NULL;
    PyObject *requests = args[0];
    Py_buffer later;
    long long offsets[3] = {number(args[1]), number(args[3]), number(args[4])}, now_ns = number(args[5]);
    if (PyErr_Occurred() || PyObject_GetBuffer(args[2], &later, PyBUF_SIMPLE) < 0) return NULL;
    PyObject *ready = PyList_New(0);
    bool ok = ready != NULL;
    for (Py_ssize_t i = 0; ok && i < PyList_Size(requests); i++) {
        PyObject *entry = Py_NewRef(PyList_GetItem(requests, i)), *request = field(entry, 0);
        PyObject *response = get(request, name.response);
        if (i > later.len / 8) offsets[0] = -1;
        else if (i) memcpy(&offsets[0], (uint8_t *)later.buf + 8 * (i - 1), 8);
        ok = response && write_offsets(response, number(field(entry, 1)), offsets);
        long long missing = ok ? wrapping_sub(get_number(request, name.missing), 1) : 0;
        ok = ok && set(request, name.missing, PyLong_FromLongLong(missing)) &&
             (missing || finish_request(request, response, now_ns, ready));
        Py_XDECREF(response);
        Py_DECREF(entry);
    }
    for (Py_ssize_t i = 0; ok && i < PyList_Size(ready); i++) ok = send_ready(PyList_GetItem(ready, i));
    Py_XDECREF(ready);
    PyBuffer_Release(&later);
    return PyErr_Occurred() ? NULL : Py_NewRef(Py_None);
}

int add_produce_pipeline(PyObject *module) {
    static PyMethodDef functions[] = {
        {"collect_produce", collect_produce, METH_VARARGS},
        {"receive_produces", (PyCFunction)(void (*)(void))receive_produces, METH_FASTCALL},
        {"answer_run", (PyCFunction)(void (*)(void))answer_run, METH_FASTCALL},
        {NULL},
    };
#define INTERN(one) if (!(name.one->text = PyUnicode_InternFromString(#one))) return -1;
    NAMES(INTERN)
    return PyModule_AddFunctions(module, functions);
}
