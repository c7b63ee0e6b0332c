/* Cuts bursts and batches, and writes their answers: wire/sends/ and wire/records/batch.py. */

#include "common.h"

/* The columns of a Cut, and what a hole may hold (HoleKind). */
enum { OPAQUES, QUEUE_IDS, BORN, KEYS, BODIES, SIGNATURES, UNREAD, HOLES_MAX = UNREAD + 3 };
enum { ANY, LETTERS, BASE64, DIGITS, BINARY };

typedef struct {
    Size column, begin, end, kind;
    Span low, high;
} Hole;

static bool is_made_of(Span value, Size kind) {
    for (Size n = 0; n < value.size; n++) {
        uint8_t byte = value.at[n];
        bool is_digit = (uint8_t)(byte - '0') < 10, is_letter = (uint8_t)((byte | 32) - 'a') < 26;
        bool is_sign = (byte == '+') | (byte == '/') | (byte == '=');
        if (!(is_digit | (is_letter & (kind != DIGITS)) | (is_sign & (kind == BASE64))))
            return false;
    }
    return true;
}

static bool fits(const Hole *hole, Span value) {
    if (hole->kind == ANY) return true;
    if (hole->kind != BINARY && !is_made_of(value, hole->kind)) return false;
    return memcmp(value.at, hole->low.at, hole->low.size) >= 0
        && memcmp(value.at, hole->high.at, hole->high.size) <= 0;
}

static PyObject *value_of(const Hole *hole, Span value) {
    if (hole->column != QUEUE_IDS && hole->column != BORN) return bytes_of(value);
    if (hole->kind == BINARY) return PyLong_FromUnsignedLongLong(get(value.at, value.size));
    uint64_t number = 0;
    for (Size n = 0; n < value.size; n++) number = number * 10 + value.at[n] - '0';
    return PyLong_FromUnsignedLongLong(number);
}

/* Reads SendForm.pattern, and returns the number of its holes; 0 if it is not valid. */
static Size read_holes(PyObject *pattern, Size frame_size, Hole *holes) {
    Size count = PyTuple_Size(pattern) - 1, at = 0;
    if (count < 1 || count > HOLES_MAX) return 0;
    for (Size n = 0; n < count; n++) {
        PyObject *row = PyTuple_GetItem(pattern, n + 1);
        Hole hole = holes[n] = (Hole){number_at(row, 0), number_at(row, 1), number_at(row, 2),
                                      number_at(row, 3), span_at(row, 4), span_at(row, 5)};
        if (hole.column < 0 || hole.column > UNREAD || hole.begin < at || hole.end <= hole.begin
            || hole.low.size > hole.end - hole.begin || hole.high.size != hole.low.size)
            return 0;
        at = hole.end;
    }
    return at == frame_size && !PyErr_Occurred() ? count : 0;
}

static bool is_same_between(const Hole *holes, Size count, Span frame, Span sample) {
    for (Size n = 0, at = 0; n < count; at = holes[n++].end)
        if (memcmp(frame.at + at, sample.at + at, holes[n].begin - at)) return false;
    return true;
}

FUNCTION(cut_frames) {
    PyObject *type, *form;
    Viewed data = {0};
    Size count_max, at;
    if (!PyArg_ParseTuple(args, "OnOy*n", &type, &count_max, &form, &data, &at)) return NULL;
    Owned pattern = PyObject_GetAttr(form, attributes[A_PATTERN]);
    if (!pattern) return NULL;
    Hole holes[HOLES_MAX];
    Span sample = span_at(pattern, 0), all = {data.buf, data.len};
    Size size = sample.size, hole_count = read_holes(pattern, size, holes), count = 0;
    if (!hole_count || at < 0) return misuse("no pattern of a frame");
    while (count < count_max && all.size - at >= (count + 1) * size
           && is_same_between(holes, hole_count, part(all, at + count * size, size), sample))
        count++;
    if (!count) Py_RETURN_NONE;
    Owned fields = Py_BuildValue("n[][][][][][]", count * size);
    if (!fields) return NULL;
    for (Hole *hole = holes; hole < holes + hole_count; hole++) {
        if (hole->column == UNREAD) continue;
        PyObject *column = PyTuple_GetItem(fields, 1 + hole->column);
        for (Size n = 0; n < count; n++) {
            Span value = part(all, at + n * size + hole->begin, hole->end - hole->begin);
            if (!fits(hole, value)) Py_RETURN_NONE;
            if (!append(column, value_of(hole, value))) return NULL;
        }
    }
    return named_tuple(type, Py_NewRef(fields));
}

FUNCTION(cut_batch) {
    enum { FLAG_AT = 12, BODY_AT = 20, OVERHEAD = 22 };
    Span all;
    Size count_max;
    if (!PyArg_ParseTuple(args, "ny#", &count_max, &all.at, &all.size)) return NULL;
    if (all.size < OVERHEAD) Py_RETURN_NONE;
    Size body_size = (int32_t)get(all.at + BODY_AT - 4, 4);
    if (body_size <= 0 || body_size > all.size - OVERHEAD) Py_RETURN_NONE;
    Size middle = BODY_AT + body_size, properties_size = (int16_t)get(all.at + middle, 2);
    Size size = OVERHEAD + body_size + properties_size;
    if (properties_size < 0 || all.size % size || all.size / size > count_max) Py_RETURN_NONE;
    Owned bodies = PyList_New(0);
    Owned properties = PyList_New(0);
    for (Size at = 0; at < all.size; at += size) {
        if (memcmp(all.at + at + FLAG_AT, all.at + FLAG_AT, 8)
            || memcmp(all.at + at + middle, all.at + middle, 2))
            Py_RETURN_NONE;
        if (!append(bodies, bytes_of(part(all, at + BODY_AT, body_size)))
            || !append(properties, bytes_of(part(all, at + middle + 2, properties_size))))
            return NULL;
    }
    return Py_BuildValue("iOO", (int32_t)get(all.at + FLAG_AT, 4), bodies, properties);
}

FUNCTION(around_keys) {
    PyObject *sequence;
    Size begin, end;
    Span before, after;
    if (!PyArg_ParseTuple(args, "Onny#y#", &sequence, &begin, &end, &before.at, &before.size,
                          &after.at, &after.size))
        return NULL;
    Owned raws = PySequence_Tuple(sequence);
    Owned stored = PyList_New(0);
    if (!raws) return NULL;
    Span first = span_at(raws, 0);
    if (begin < 0 || end <= begin || end > first.size) return misuse("a key outside its text");
    for (Size n = 0, count = PyTuple_Size(raws); n < count; n++) {
        Span raw = span_at(raws, n);
        if (raw.size != first.size) return misuse("properties of several sizes");
        Span key = part(raw, begin, end - begin);
        if (memcmp(raw.at, first.at, begin) || memcmp(raw.at + end, first.at + end, raw.size - end)
            || !is_made_of(key, LETTERS))
            Py_RETURN_NONE;
        uint8_t *to;
        if (!append(stored, blank(before.size + key.size + after.size, &to))) return NULL;
        copy(copy(copy(to, before), key), after);
    }
    return Py_XNewRef(stored);
}

/* -- answers -- */

enum { HEX_DIGITS = 16, DECIMAL_MAX = 20, VALUES_MAX = 6 };

static void message_id(uint8_t *to, Span prefix, uint64_t position) {
    uint8_t *digits = copy(to, prefix);
    for (int n = HEX_DIGITS; n--; position >>= 4) digits[n] = "0123456789ABCDEF"[position & 15];
}

static Span decimal(uint8_t room[DECIMAL_MAX], uint64_t number) {
    Size at = DECIMAL_MAX;
    do room[--at] = '0' + number % 10;
    while (number /= 10);
    return (Span){room + at, DECIMAL_MAX - at};
}

FUNCTION(message_ids) {
    Span prefix;
    Number position, size;
    Size count;
    if (!PyArg_ParseTuple(args, "y#LLn", &prefix.at, &prefix.size, &position, &size, &count))
        return NULL;
    Owned ids = PyList_New(0);
    for (Size n = 0; n < count; n++) {
        uint8_t *to;
        if (!append(ids, blank(prefix.size + HEX_DIGITS, &to))) return NULL;
        message_id(to, prefix, position + n * size);
    }
    return Py_XNewRef(ids);
}

/* Joins the pieces of a layout: constant bytes, and between them the numbers of values. */
static PyObject *fill(PyObject *layout, const Span *values, Size value_count) {
    Span spans[2 * VALUES_MAX + 1];
    PyObject *pieces = PyTuple_GetItem(layout, 1);
    Size count = 2 * value_count + 1, size = 0;
    for (Size n = 0; pieces && n < count; n++) {
        Number column = n % 2 ? number_at(pieces, n) : 0;
        if (column < 0 || column >= value_count) return misuse("no layout of a reply");
        spans[n] = n % 2 ? values[column] : span_at(pieces, n);
        size += spans[n].size;
    }
    uint8_t *to;
    PyObject *reply = pieces && !PyErr_Occurred() ? blank(size, &to) : NULL;
    for (Size n = 0; reply && n < count; n++) to = copy(to, spans[n]);
    return reply;
}

static PyObject *layout_for(PyObject *layout_of, const Span *values, Size count) {
    Owned sizes = PyTuple_New(count);
    for (Size n = 0; sizes && n < count; n++)
        PyTuple_SetItem(sizes, n, PyLong_FromSsize_t(values[n].size));
    return PyErr_Occurred() ? NULL : PyObject_CallFunctionObjArgs(layout_of, sizes, NULL);
}

FUNCTION(encode_replies) {
    enum { QUEUE = 2, OFFSET = 3 };
    PyObject *layout_of, *given;
    if (!PyArg_ParseTuple(args, "OO!", &layout_of, &PyList_Type, &given)) return NULL;
    Size width = PyList_Size(given);
    if (width <= OFFSET || width > VALUES_MAX) return misuse("no columns of replies");
    Owned kept = PyList_New(0);
    PyObject *columns[VALUES_MAX];
    for (Size k = 0; k < width; k++)
        if (!append(kept, columns[k] = PySequence_Tuple(PyList_GetItem(given, k)))) return NULL;
    Owned replies = PyList_New(0);
    Owned layout = NULL;
    Span values[VALUES_MAX] = {0};
    uint8_t digits[VALUES_MAX][DECIMAL_MAX];
    for (Size n = 0, count = PyTuple_Size(columns[0]); n < count; n++) {
        for (Size k = 0; k < width; k++) {
            Span value = k == QUEUE || k == OFFSET ? decimal(digits[k], number_at(columns[k], n))
                                                   : span_at(columns[k], n);
            if (value.size != values[k].size) Py_CLEAR(layout);
            values[k] = value;
        }
        if (!layout && !(layout = layout_for(layout_of, values, width))) return NULL;
        if (!append(replies, fill(layout, values, width))) return NULL;
    }
    return Py_XNewRef(replies);
}

PyMethodDef send_functions[] = {EXPORT(cut_frames),  EXPORT(cut_batch),      EXPORT(around_keys),
                                EXPORT(message_ids), EXPORT(encode_replies), {0}};
