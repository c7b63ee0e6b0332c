/* Cuts the records of a pull out of one read of the commit log, and applies filters to them:
   store/log/window.py and model/sql/matching.py. */

#include "common.h"

enum { HEAD_BYTES = 88, HEAD_BYTES_MAX = 112, V6_BYTES = 12, FLAG_AT = 39, RECORD_WORK = 100 };

/* The record that a unit names; empty unless the window, which begins at `base`, has all of it. */
static Span record_of(const uint8_t *unit, Span window, Number base) {
    Number position = (int64_t)get(unit, 8), size = (int32_t)get(unit + 8, 4);
    bool is_inside = 0 <= base && base <= position && 0 < size
        && position - base <= window.size - size;
    return is_inside ? part(window, position - base, size) : TEXT("");
}

FUNCTION(cut_records) {
    Span window, units;
    Number base;
    if (!PyArg_ParseTuple(args, "y#Ly#", &window.at, &window.size, &base, &units.at, &units.size))
        return NULL;
    Owned records = PyList_New(0);
    for (Size at = 0; at + UNIT_BYTES <= units.size; at += UNIT_BYTES) {
        Span record = record_of(units.at + at, window, base);
        if (!begins(record, part(units, at + 8, 4))) Py_RETURN_NONE;
        if (!append(records, bytes_of(record))) return NULL;
    }
    return Py_XNewRef(records);
}

FUNCTION(select_records) {
    Span window;
    Viewed units = {0};
    Number base, offset, work_max, work = 0;
    Size count_max, count = 0;
    unsigned short name_size;
    PyObject *matches;
    if (!PyArg_ParseTuple(args, "y#Ly*LHOLn", &window.at, &window.size, &base, &units, &offset,
                          &name_size, &matches, &work_max, &count_max))
        return NULL;
    Owned found = PyList_New(0);
    if (!found) return NULL;
    for (; count < units.len / UNIT_BYTES && work <= work_max && count_max; count++) {
        Span record = record_of((uint8_t *)units.buf + count * UNIT_BYTES, window, base);
        if (record.size <= HEAD_BYTES_MAX) break;
        Size body_at = HEAD_BYTES + V6_BYTES * __builtin_popcount(record.at[FLAG_AT] & 0x30);
        Number begin = body_at + get(record.at + body_at - 4, 4) + name_size + 2;
        Number length = record.size - begin;
        if (length <= 0 || record.at[begin - 1] != (length & 0xFF)) break;
        work += length + RECORD_WORK;
        Owned properties = bytes_of(part(record, begin, length));
        Owned verdict = properties ? PyObject_CallFunctionObjArgs(matches, properties, NULL) : NULL;
        if (!verdict) return NULL;
        if (verdict != Py_True) continue;
        Number position = base + (record.at - window.at);
        if (!append(found, Py_BuildValue("LLy#", offset + count, position, record.at, record.size)))
            return NULL;
        count_max--;
    }
    return Py_BuildValue("OnL", found, count, work);
}

/* Without labels, every pair that has a name and a value is sought. */
static bool is_sought(Span pair, PyObject *labels, Size count) {
    if (!count) return split(&pair, 1).size && pair.size;
    while (count--) {
        Span label = span_at(labels, count);
        if (pair.size > label.size && begins(pair, label)) return true;
    }
    return false;
}

FUNCTION(verdict_of) {
    PyObject *labels, *find, *verdicts, *properties;
    if (!PyArg_UnpackTuple(args, "verdict_of", 4, 4, &labels, &find, &verdicts, &properties))
        return NULL;
    Span rest = span_of(properties);
    Size count = PyTuple_Size(labels);
    uint8_t *begin;
    Owned room = blank(rest.size + 1, &begin);
    if (PyErr_Occurred()) return NULL;
    uint8_t *to = begin;
    while (rest.size) {
        Span pair = split(&rest, 2);
        if (is_sought(pair, labels, count)) to = copy(put(to, 1, 2), pair);
    }
    Owned pairs = bytes_of((Span){begin, to - begin});
    return PyErr_Occurred() ? NULL : PyObject_GetItem(verdicts, pairs);
}

PyMethodDef pull_functions[] = {
    EXPORT(cut_records), EXPORT(select_records), EXPORT(verdict_of), {0}};
