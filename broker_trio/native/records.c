/* Builds the records of a burst, their entries and their units in the consume queues:
   wire/records/burst_records.py, store/entry.py and store/queues/adding.py. */

#include "common.h"

enum { HEAD_BYTES = 72, NAME_V1_MAX = 128, HIDDEN = 0x4 }; /* the head without its two hosts */

FUNCTION(run_records) {
    PyObject *crc32, *given[6];
    Span name, born_host, store_host;
    Number position, stored_ms;
    int flag, sys_flag;
    if (!PyArg_ParseTuple(args, "Oy#OOLiiOy#Ly#OOO", &crc32, &name.at, &name.size, given, given + 1,
                          &position, &flag, &sys_flag, given + 2, &born_host.at, &born_host.size,
                          &stored_ms, &store_host.at, &store_host.size, given + 3, given + 4,
                          given + 5))
        return NULL;
    Owned queue_ids = PySequence_Tuple(given[0]);
    Owned offsets = PySequence_Tuple(given[1]);
    Owned born_ms = PySequence_Tuple(given[2]);
    Owned bodies = PySequence_Tuple(given[3]);
    Owned texts = PySequence_Tuple(given[4]);
    Owned prepared = PySequence_Tuple(given[5]);
    if (PyErr_Occurred()) return NULL;
    if (born_host.size != (sys_flag & 0x10 ? 20 : 8)
        || store_host.size != (sys_flag & 0x20 ? 20 : 8))
        return misuse("a host disagrees with sysFlag");
    Size body_size = span_at(bodies, 0).size, text_size = span_at(texts, 0).size;
    Size count = PyTuple_Size(bodies), total;
    Size size = HEAD_BYTES + born_host.size + store_host.size + body_size + name.size + 2 + text_size;
    if (PyErr_Occurred() || text_size > INT16_MAX || __builtin_mul_overflow(size, count, &total))
        return misuse("too large for a record");
    bool are_commits = PyTuple_Size(prepared);
    uint8_t *to;
    Owned records = blank(total, &to);
    for (Size n = 0; records && n < count; n++) {
        Span body = span_at(bodies, n), text = span_at(texts, n);
        if (PyErr_Occurred() || body.size != body_size || text.size != text_size)
            return misuse("messages of several sizes");
        Owned checksum = PyObject_CallFunctionObjArgs(crc32, PyTuple_GetItem(bodies, n), NULL);
        to = put(to, 4, size);
        to = put(to, 4, name.size <= NAME_V1_MAX ? MAGIC_V1 : MAGIC_V2);
        to = put(to, 4, number_of(checksum) & 0x7FFFFFFF);
        to = put(to, 4, number_at(queue_ids, n));
        to = put(to, 4, flag);
        to = put(to, 8, number_at(offsets, n));
        to = put(to, 8, position + n * size);
        to = put(to, 4, sys_flag);
        to = copy(put(to, 8, number_at(born_ms, n)), born_host);
        to = copy(put(to, 8, stored_ms), store_host);
        to = put(to, 4, 0); /* reconsumeTimes */
        to = put(to, 8, are_commits ? number_at(prepared, n) : 0);
        to = copy(put(to, 4, body.size), body);
        to = copy(put(copy(to, name), 2, text.size), text);
    }
    return PyErr_Occurred() ? NULL : Py_NewRef(records);
}

FUNCTION(run_entries) {
    PyObject *type, *topic, *size, *code, *stored_ms, *sys_flag, *given[3];
    Number begin;
    if (!PyArg_ParseTuple(args, "OUOOLOOOOO", &type, &topic, given, given + 1, &begin, &size, &code,
                          &stored_ms, &sys_flag, given + 2))
        return NULL;
    Owned queue_ids = PySequence_Tuple(given[0]);
    Owned offsets = PySequence_Tuple(given[1]);
    Owned texts = PySequence_Tuple(given[2]);
    Owned entries = PyList_New(0);
    Number step = number_of(size);
    if (PyErr_Occurred()) return NULL;
    for (Size n = 0, count = PyTuple_Size(texts); n < count; n++) {
        PyObject *queue_id = PyTuple_GetItem(queue_ids, n), *offset = PyTuple_GetItem(offsets, n);
        Owned position = PyLong_FromLongLong(begin + n * step);
        if (!queue_id || !offset || !position) return NULL;
        PyObject *entry = named_tuple(type, PyTuple_Pack(9, topic, queue_id, offset, position, size,
                                          code, stored_ms, sys_flag, PyTuple_GetItem(texts, n)));
        if (!append(entries, entry)) return NULL;
        PyObject_GC_UnTrack(entry); /* numbers and texts cannot be part of a cycle */
    }
    return Py_NewRef(entries);
}

static Number get_number(PyObject *object, int attribute) {
    Owned value = PyObject_GetAttr(object, attributes[attribute]);
    return number_of(value);
}

static bool set_number(PyObject *object, int attribute, Number number) {
    Owned value = PyLong_FromLongLong(number);
    return value && !PyObject_SetAttr(object, attributes[attribute], value);
}

static PyObject *queue_of(PyObject *topics, PyObject *entry) {
    PyObject *topic = PyTuple_GetItem(entry, TOPIC), *queue_id = PyTuple_GetItem(entry, QUEUE_ID);
    PyObject *queues = queue_id ? PyDict_GetItemWithError(topics, topic) : NULL;
    return queues ? PyDict_GetItemWithError(queues, queue_id) : NULL;
}

/* Adds units for as long as the entries continue this one queue; returns the next index. */
static Size add_to(PyObject *queue, PyObject *topics, PyObject *entries, Size at) {
    Owned buffer = PyObject_GetAttr(queue, attributes[A_BUFFER]);
    Number offset = get_number(queue, A_MAX_OFFSET), end = get_number(queue, A_PHYSICAL_END);
    for (; at < PyList_Size(entries) && !PyErr_Occurred(); at++, offset++) {
        PyObject *entry = PyList_GetItem(entries, at);
        if (queue_of(topics, entry) != queue || number_at(entry, SYS_FLAG) & HIDDEN) break;
        Number position = number_at(entry, POSITION), size = number_at(entry, SIZE);
        if (number_at(entry, QUEUE_OFFSET) != offset || position < end) break;
        uint8_t *to = extend(buffer, UNIT_BYTES);
        if (to) put(put(put(to, 8, position), 4, size), 8, number_at(entry, TAGS_CODE));
        end = position + size;
    }
    if (!PyErr_Occurred() && set_number(queue, A_MAX_OFFSET, offset))
        set_number(queue, A_PHYSICAL_END, end);
    return at;
}

FUNCTION(add_next_units) {
    PyObject *entries, *topics, *dirty;
    Size at;
    if (!PyArg_ParseTuple(args, "O!nOO", &PyList_Type, &entries, &at, &topics, &dirty)) return NULL;
    if (at < 0) return misuse("a negative index");
    while (at < PyList_Size(entries) && !PyErr_Occurred()) {
        PyObject *entry = PyList_GetItem(entries, at);
        if (number_at(entry, SYS_FLAG) & HIDDEN) {
            at++;
            continue;
        }
        Owned queue = Py_XNewRef(queue_of(topics, entry));
        Size next = queue ? add_to(queue, topics, entries, at) : at;
        if (next == at || PyErr_Occurred() || PyObject_SetItem(dirty, queue, Py_None)) break;
        at = next;
    }
    return PyErr_Occurred() ? NULL : PyLong_FromSsize_t(at);
}

PyMethodDef record_functions[] = {
    EXPORT(run_records), EXPORT(run_entries), EXPORT(add_next_units), {0}};
