/* Cuts bursts, reads their properties, and writes their answers: wire/sends/. */

#include "common.h"

/* As in wire/frames/command.py and wire/sends/pattern.py. */
enum { JSON, ROCKETMQ, CBOR };
enum { AS_TEXT, AS_DIGITS, AS_NUMBER, FIELDS_SIZE };
enum { UNREAD = -1, HOLES_MAX = 16, HEAD_BYTES = 8, DIGITS_MAX = 18 };

/* A pattern: `count` holes, and constant bytes before, between and after them. */
typedef struct {
    Size serialize, count, columns[HOLES_MAX], kinds[HOLES_MAX];
    Span constants[HOLES_MAX + 1];
} Pattern;

/* False also for a pattern with too many holes, which is no error. */
static bool read_pattern(PyObject *tuple, Size column_count, Pattern *pattern) {
    pattern->count = PyTuple_Size(tuple) / 3;
    if (PyErr_Occurred() || pattern->count > HOLES_MAX) return false;
    pattern->serialize = number_at(tuple, 0);
    pattern->constants[0] = span_at(tuple, 1);
    for (Size n = 0; n < pattern->count; n++) {
        pattern->columns[n] = number_at(tuple, 3 * n + 2);
        pattern->kinds[n] = number_at(tuple, 3 * n + 3);
        pattern->constants[n + 1] = span_at(tuple, 3 * n + 4);
        if (pattern->columns[n] < UNREAD || pattern->columns[n] >= column_count)
            return misuse("no pattern of a header");
    }
    return !PyErr_Occurred();
}

/* -- values in a header; each reader takes its value from `rest`, or returns false -- */

static bool take(Span *rest, uint64_t size, Span *taken) {
    if (size > (uint64_t)rest->size) return false;
    *taken = part(*rest, 0, size);
    *rest = part(*rest, size, rest->size - size);
    return true;
}

static bool take_these(Span *rest, Span constant) {
    return begins(*rest, constant) && take(rest, constant.size, &constant);
}

static bool take_binary(Span *rest, Size width, uint64_t *number) {
    Span bytes;
    return take(rest, width, &bytes) && (*number = get(bytes.at, width), true);
}

static bool take_digits(Span *rest, uint64_t *number) {
    Size count = 0;
    for (*number = 0; count < rest->size && (uint8_t)(rest->at[count] - '0') < 10; count++)
        *number = *number * 10 + rest->at[count] - '0';
    Span digits;
    return count && count <= DIGITS_MAX && (count == 1 || *rest->at != '0')
        && take(rest, count, &digits);
}

/* Knows the escapes that clients write for separators and punctuation. */
static bool take_escape(Span *rest, uint8_t *byte) {
    Span code;
    if (take_these(rest, TEXT("u00"))) {
        if (!take(rest, 2, &code)) return false;
        uint8_t high = code.at[0] - '0', low = code.at[1] - '0', letter = (code.at[1] | 32) - 'a';
        *byte = high << 4 | (low < 10 ? low : 10 + letter);
        return high < 8 && (low < 10 || letter < 6);
    }
    return take(rest, 1, &code) && ((*byte = *code.at) == '"' || *byte == '\\' || *byte == '/');
}

/* Writes the text without its escapes to `*room`, which has the size of the header. */
static bool take_json_text(Span *rest, uint8_t **room, Span *text) {
    if (!take_these(rest, TEXT("\""))) return false;
    uint8_t *begin = *room, *to = begin;
    for (Span next; take(rest, 1, &next) && *next.at >= ' '; to++) {
        if (*next.at == '"') return *text = (Span){begin, to - begin}, *room = to, true;
        if ((*to = *next.at) == '\\' && !take_escape(rest, to)) break;
    }
    return false;
}

static bool take_text(Span *rest, Size serialize, uint8_t **room, Span *text) {
    uint64_t size;
    if (serialize == JSON) return take_json_text(rest, room, text);
    return (serialize == CBOR ? take_cbor_head(rest, 3, &size) : take_binary(rest, 4, &size))
        && take(rest, size, text);
}

static bool take_number(Span *rest, Size serialize, uint64_t *number) {
    if (serialize == JSON) return take_digits(rest, number);
    if (serialize == CBOR) return take_cbor_head(rest, 0, number) && *number < 1000000000000000000;
    return take_binary(rest, 4, number) && (*number = (int32_t)*number, true);
}

static bool is_utf8(Span text) {
    uint8_t bits = 0;
    for (Size n = 0; n < text.size; n++) bits |= text.at[n];
    if (bits < 128) return true;
    Owned decoded = PyUnicode_DecodeUTF8((const char *)text.at, text.size, NULL);
    if (!decoded) PyErr_Clear();
    return decoded;
}

/* -- bursts -- */

enum { OPAQUE, QUEUE, BORN, TEXTS, SIGNATURE, BODY, SEND_COLUMNS, ROOM_BYTES = 4096 };

typedef struct {
    uint64_t numbers[SEND_COLUMNS];
    Span texts[SEND_COLUMNS];
    uint8_t room[ROOM_BYTES];
} Send;

static bool take_hole(Span *rest, Size serialize, Size kind, uint8_t **room, uint64_t *number,
                      Span *text) {
    if (kind == FIELDS_SIZE) return take_binary(rest, 4, number) && *number == (uint64_t)rest->size;
    if (kind == AS_NUMBER) return take_number(rest, serialize, number);
    /* An empty value counts as a missing one in a ROCKETMQ header. */
    if (!take_text(rest, serialize, room, text) || !text->size) return false;
    Span digits = *text;
    return kind == AS_TEXT ? is_utf8(*text) : take_digits(&digits, number) && !digits.size;
}

/* Takes a whole frame of this pattern from `frames`. */
static bool take_send(Span *frames, const Pattern *pattern, Size body_max, Send *send) {
    Span all = *frames, frame, header, unread;
    uint64_t total, word, ignored;
    if (!take_binary(&all, 4, &total) || !take(&all, total, &frame)
        || !take_binary(&frame, 4, &word) || word >> 24 != (uint64_t)pattern->serialize
        || !take(&frame, word & 0xFFFFFF, &header) || header.size > ROOM_BYTES || !frame.size
        || frame.size > body_max || !take_these(&header, pattern->constants[0]))
        return false;
    uint8_t *room = send->room;
    for (Size column = 0; column < SEND_COLUMNS; column++)
        send->numbers[column] = 0, send->texts[column] = TEXT("");
    for (Size n = 0; n < pattern->count; n++) {
        Size column = pattern->columns[n];
        if (!take_hole(&header, pattern->serialize, pattern->kinds[n], &room,
                       column == UNREAD ? &ignored : send->numbers + column,
                       column == UNREAD ? &unread : send->texts + column)
            || !take_these(&header, pattern->constants[n + 1]))
            return false;
    }
    if (header.size || (Number)send->numbers[OPAQUE] > INT32_MAX) return false;
    send->texts[BODY] = frame;
    *frames = all;
    return true;
}

FUNCTION(cut_frames) {
    PyObject *type, *forms;
    Viewed data = {0};
    Size count_max, header_max, body_max, at;
    if (!PyArg_ParseTuple(args, "OnnnO!y*n", &type, &count_max, &header_max, &body_max,
                          &PyList_Type, &forms, &data, &at))
        return NULL;
    if (at < 0 || at > data.len || header_max != ROOM_BYTES) return misuse("no place of a frame");
    Span rest = part((Span){data.buf, data.len}, at, data.len - at);
    Pattern pattern;
    Send send;
    for (Size n = 0; n < PyList_Size(forms) && !PyErr_Occurred(); n++) {
        Owned form = Py_NewRef(PyList_GetItem(forms, n));
        Owned tuple = PyObject_GetAttr(form, attributes[A_PATTERN]);
        if (!tuple || !read_pattern(tuple, BODY, &pattern)
            || !take_send(&rest, &pattern, body_max, &send))
            continue;
        Owned cut = blank_tuple(type, 2 + SEND_COLUMNS);
        if (!cut) return NULL;
        PyObject *columns[SEND_COLUMNS];
        for (Size k = 0; k < SEND_COLUMNS; k++) PyTuple_SetItem(cut, 2 + k, columns[k] = PyList_New(0));
        do
            for (Size k = 0; k < SEND_COLUMNS; k++)
                if (!append(columns[k], k < TEXTS ? PyLong_FromLongLong(send.numbers[k])
                                                  : bytes_of(send.texts[k])))
                    return NULL;
        while (--count_max > 0 && take_send(&rest, &pattern, body_max, &send));
        PyTuple_SetItem(cut, 0, Py_NewRef(form));
        PyTuple_SetItem(cut, 1, PyLong_FromSsize_t(data.len - at - rest.size));
        return PyErr_Occurred() ? NULL : Py_NewRef(cut);
    }
    return PyErr_Occurred() ? NULL : Py_NewRef(Py_None);
}

/* -- properties -- */

static bool is_alphanumeric(Span text) {
    uint8_t others = !text.size;
    for (Size n = 0; n < text.size; n++)
        others |= ((uint8_t)(text.at[n] - '0') >= 10) & ((uint8_t)((text.at[n] | 32) - 'a') >= 26);
    return !others;
}

bool read_noticed(PyObject *beginnings, Noticed *noticed) {
    noticed->count = PyTuple_Size(beginnings);
    if (noticed->count > NOTICED_MAX) return misuse("too many noticed names");
    for (Size n = 0; n < noticed->count; n++) noticed->beginnings[n] = span_at(beginnings, n);
    return !PyErr_Occurred();
}

bool is_plain(Span rest, const Noticed *noticed, Span *key, Span *tags) {
    *key = *tags = TEXT("");
    while (rest.size) {
        Span pair = split(&rest, 2), value = pair, name = split(&value, 1);
        if (!name.size || !value.size || memchr(value.at, 1, value.size)) return false;
        if (is_same(name, TEXT("WAIT")) && !is_same(value, TEXT("true"))) return false;
        if (is_same(name, TEXT("UNIQ_KEY"))) *key = value;
        if (is_same(name, TEXT("TAGS"))) *tags = value;
        for (const Span *one = noticed->beginnings; one < noticed->beginnings + noticed->count; one++)
            if (*pair.at == *one->at && begins(pair, *one)) return false;
    }
    return is_alphanumeric(*key);
}

FUNCTION(plain_properties) {
    PyObject *type, *tags_code_of, *sequence, *beginnings;
    Size size_max;
    Span added, key, tags, last_tags = TEXT("");
    Noticed noticed;
    if (!PyArg_ParseTuple(args, "OOnOO!y#", &type, &tags_code_of, &size_max, &sequence,
                          &PyTuple_Type, &beginnings, &added.at, &added.size)
        || !read_noticed(beginnings, &noticed))
        return NULL;
    Owned raws = PySequence_Tuple(sequence);
    Size count = raws ? PyTuple_Size(raws) : 0;
    Owned stored = PyTuple_New(count);
    Owned codes = PyTuple_New(count);
    Owned keys = PyTuple_New(count);
    Owned code = PyLong_FromLong(0);
    for (Size n = 0; n < count && !PyErr_Occurred(); n++) {
        Span raw = span_at(raws, n);
        if (PyErr_Occurred()) return NULL;
        Span end = closing(raw);
        Size size = raw.size + end.size + added.size;
        if (size > size_max || !is_plain(raw, &noticed, &key, &tags)) Py_RETURN_NONE;
        if (!is_same(tags, last_tags)) {
            Py_DECREF(code);
            code = tags.size ? PyObject_CallFunction(tags_code_of, "y#", tags.at, tags.size)
                             : PyLong_FromLong(0);
            last_tags = tags;
        }
        uint8_t *to;
        PyObject *whole = code ? blank(size, &to) : NULL;
        if (!whole) return NULL;
        copy(copy(copy(to, raw), end), added);
        PyTuple_SetItem(stored, n, whole);
        PyTuple_SetItem(codes, n, Py_NewRef(code));
        PyTuple_SetItem(keys, n, bytes_of(key));
    }
    return PyErr_Occurred() ? NULL : named_tuple(type, PyTuple_Pack(3, stored, codes, keys));
}

/* -- answers -- */

enum { POSITIONS = 1, KEYS = 4, REPLY_COLUMNS = 6, DECIMAL_MAX = 20 };
enum { PREFIX_MAX = 40, VALUE_MAX = 1024, CONSTANTS_MAX = 1024, VALUE_HEAD_MAX = 4 };

uint8_t *put_message_id(uint8_t *to, Span prefix, uint64_t position) {
    uint8_t *digits = copy(to, prefix);
    for (int n = HEX_DIGITS; n--; position >>= 4) digits[n] = "0123456789ABCDEF"[position & 15];
    return digits + HEX_DIGITS;
}

static Span decimal(uint8_t room[DECIMAL_MAX], uint64_t number) {
    Size at = DECIMAL_MAX;
    do room[--at] = '0' + number % 10;
    while (number /= 10);
    return (Span){room + at, DECIMAL_MAX - at};
}

/* The two writers return NULL for a value that they leave to Python. */
static uint8_t *put_text(uint8_t *to, Size serialize, Span text) {
    uint8_t odd = !text.size || text.size > VALUE_MAX;
    for (Size n = 0; n < text.size; n++)
        odd |= ((uint8_t)(text.at[n] - ' ') >= 95) | (text.at[n] == '"') | (text.at[n] == '\\');
    if (odd) return NULL;
    if (serialize == JSON) return put(copy(put(to, 1, '"'), text), 1, '"');
    return copy(serialize == CBOR ? put_cbor_head(to, 3, text.size) : put(to, 4, text.size), text);
}

static uint8_t *put_opaque(uint8_t *to, Size serialize, Number opaque) {
    uint8_t digits[DECIMAL_MAX];
    if (serialize == ROCKETMQ) return put(to, 4, opaque);
    if (opaque < 0 || opaque > INT32_MAX) return NULL;
    return serialize == JSON ? copy(to, decimal(digits, opaque)) : put_cbor_head(to, 0, opaque);
}

/* Writes the whole frame of row `row`, and returns its end. */
static uint8_t *put_reply(uint8_t *frame, const Pattern *pattern, Span prefix, PyObject **columns,
                          Size row) {
    uint8_t *to = copy(frame + HEAD_BYTES, pattern->constants[0]), *fields = NULL;
    uint8_t room[PREFIX_MAX + HEX_DIGITS];
    for (Size n = 0; n < pattern->count; n++) {
        Size column = pattern->columns[n], serialize = pattern->serialize;
        if (column == UNREAD) fields = to += 4;
        else if (column == OPAQUE) to = put_opaque(to, serialize, number_at(columns[column], row));
        else if (column >= KEYS) to = put_text(to, serialize, span_at(columns[column], row));
        else if (column == POSITIONS) {
            uint8_t *end = put_message_id(room, prefix, number_at(columns[column], row));
            to = put_text(to, serialize, (Span){room, end - room});
        } else to = put_text(to, serialize, decimal(room, number_at(columns[column], row)));
        if (!to) return NULL;
        to = copy(to, pattern->constants[n + 1]);
    }
    if (fields) put(fields - 4, 4, to - fields);
    put(put(frame, 4, to - frame - 4), 4, pattern->serialize << 24 | (to - frame - HEAD_BYTES));
    return to;
}

FUNCTION(encode_replies) {
    PyObject *plainly, *form, *given, *columns[REPLY_COLUMNS];
    Span prefix;
    if (!PyArg_ParseTuple(args, "OO!y#O!", &plainly, &PyTuple_Type, &form, &prefix.at, &prefix.size,
                          &PyTuple_Type, &given))
        return NULL;
    Size width = PyTuple_Size(given), constant_size = 0;
    Pattern pattern;
    if (width <= KEYS || width > REPLY_COLUMNS || prefix.size > PREFIX_MAX || !PyTuple_Size(form)
        || !read_pattern(PyTuple_GetItem(form, 0), width, &pattern))
        return misuse("no columns of replies");
    for (Size n = 0; n <= pattern.count; n++) constant_size += pattern.constants[n].size;
    Owned kept = PyList_New(0);
    for (Size k = 0; k < width; k++)
        if (!append(kept, columns[k] = PySequence_Tuple(PyTuple_GetItem(given, k)))) return NULL;
    Owned replies = PyList_New(0);
    uint8_t frame[HEAD_BYTES + CONSTANTS_MAX + HOLES_MAX * (VALUE_HEAD_MAX + VALUE_MAX)];
    for (Size n = 0, count = PyTuple_Size(columns[0]); n < count; n++) {
        uint8_t *end = constant_size > CONSTANTS_MAX ? NULL
                                                     : put_reply(frame, &pattern, prefix, columns, n);
        if (PyErr_Occurred()) return NULL;
        if (!end) return PyObject_CallFunction(plainly, "Oy#O", form, prefix.at, prefix.size, given);
        if (!append(replies, bytes_of((Span){frame, end - frame}))) return NULL;
    }
    return Py_XNewRef(replies);
}

PyMethodDef send_functions[] = {
    EXPORT(cut_frames), EXPORT(plain_properties), EXPORT(encode_replies), {0}};
