/* Reads requests and writes responses by their patterns: wire/templates/ and wire/sends/. */

#include "common.h"

/* As in wire/frames/command.py and wire/templates/pattern.py. */
enum { JSON, ROCKETMQ, CBOR };
enum { AS_TEXT, AS_DIGITS, AS_NUMBER, FIELDS_SIZE };
enum { UNREAD = -1, PLACEHOLDERS_MAX = 16, HEAD_BYTES = 8, DIGITS_MAX = 18 };

/* A pattern: `count` placeholders, and constant bytes before, between and after them. */
typedef struct {
    Size serialize, count, columns[PLACEHOLDERS_MAX], kinds[PLACEHOLDERS_MAX];
    Span constants[PLACEHOLDERS_MAX + 1];
} Pattern;

/* False also for a pattern with too many placeholders, which is no error. */
static bool read_pattern(PyObject *tuple, Size column_count, Pattern *pattern) {
    pattern->count = PyTuple_Size(tuple) / 3;
    if (PyErr_Occurred() || pattern->count > PLACEHOLDERS_MAX) return false;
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

/* -- requests -- */

/* The columns of a send: its opaque and two more numbers, then texts. */
enum { OPAQUE, SEND_TEXTS = 3, SIGNATURE, BODY, COLUMNS, ROOM_BYTES = 4096 };

typedef struct {
    uint64_t numbers[COLUMNS];
    Span texts[COLUMNS];
    uint8_t room[ROOM_BYTES];
} Request;

static bool take_placeholder(Span *rest, Size serialize, Size kind, uint8_t **room, uint64_t *number,
                      Span *text) {
    if (kind == FIELDS_SIZE) return take_binary(rest, 4, number) && *number == (uint64_t)rest->size;
    if (kind == AS_NUMBER) return take_number(rest, serialize, number);
    /* An empty value counts as a missing one in a ROCKETMQ header. */
    if (!take_text(rest, serialize, room, text) || !text->size) return false;
    Span digits = *text;
    return kind == AS_TEXT ? is_utf8(*text) : take_digits(&digits, number) && !digits.size;
}

/* Takes a whole frame of this pattern from `frames`. The column of a number has an empty text. */
static bool take_request(Span *frames, const Pattern *pattern, Size size_max, Request *request) {
    Span all = *frames, frame, header;
    uint64_t total, word;
    if (!take_binary(&all, 4, &total) || !take(&all, total, &frame) || frame.size + 4 > size_max
        || !take_binary(&frame, 4, &word) || word >> 24 != (uint64_t)pattern->serialize
        || !take(&frame, word & 0xFFFFFF, &header) || header.size > ROOM_BYTES
        || !take_these(&header, pattern->constants[0]))
        return false;
    uint8_t *room = request->room;
    for (Size column = 0; column < COLUMNS; column++)
        request->numbers[column] = 0, request->texts[column] = TEXT("");
    for (Size n = 0; n < pattern->count; n++) {
        Size column = pattern->columns[n], kind = pattern->kinds[n];
        uint64_t number = 0;
        Span text = TEXT("");
        if (!take_placeholder(&header, pattern->serialize, kind, &room, &number, &text)
            || !take_these(&header, pattern->constants[n + 1]))
            return false;
        if (column == UNREAD) continue;
        if (kind == AS_TEXT) request->texts[column] = text;
        else request->numbers[column] = number;
    }
    if (header.size || (Number)request->numbers[OPAQUE] > INT32_MAX) return false;
    request->texts[BODY] = frame;
    *frames = all;
    return true;
}

/* A frame that was taken, its template, and the bytes behind it. `tuple` keeps the pattern alive. */
typedef struct {
    PyObject *template, *tuple;
    Pattern pattern;
    Span rest;
    Request request;
} Match;

static void release_match(Match *match) {
    Py_CLEAR(match->template);
    Py_CLEAR(match->tuple);
}
#define Matched __attribute__((cleanup(release_match))) Match

/* Takes the frame at `at` by the first template that fits it; false without one, or after an error. */
static bool take_first(PyObject *templates, Py_buffer *data, Size at, Size header_max, Size size_max,
                       Match *match) {
    match->template = match->tuple = NULL;
    if (at < 0 || at > data->len || header_max != ROOM_BYTES) return misuse("no place of a frame");
    match->rest = part((Span){data->buf, data->len}, at, data->len - at);
    for (Size n = 0; n < PyList_Size(templates) && !PyErr_Occurred(); n++) {
        release_match(match);
        match->template = Py_NewRef(PyList_GetItem(templates, n));
        match->tuple = PyObject_GetAttr(match->template, attributes[A_PATTERN]);
        if (match->tuple && read_pattern(match->tuple, BODY, &match->pattern)
            && take_request(&match->rest, &match->pattern, size_max, &match->request))
            return true;
    }
    return false;
}

static PyObject *none_or_error(void) { return PyErr_Occurred() ? NULL : Py_NewRef(Py_None); }

static PyObject *value_of(const Request *request, Size column, bool is_text) {
    return is_text ? bytes_of(request->texts[column]) : PyLong_FromLongLong(request->numbers[column]);
}

FUNCTION(read_burst) {
    PyObject *type, *templates;
    Viewed data = {0};
    Size count_max, header_max, size_max, at, size;
    if (!PyArg_ParseTuple(args, "OnnnO!y*n", &type, &count_max, &header_max, &size_max,
                          &PyList_Type, &templates, &data, &at))
        return NULL;
    Matched match;
    Request *send = &match.request;
    if (!take_first(templates, &data, at, header_max, size_max, &match) || !send->texts[BODY].size)
        return none_or_error();
    Owned burst = blank_tuple(type, 2 + COLUMNS);
    if (!burst) return NULL;
    PyObject *columns[COLUMNS];
    for (Size k = 0; k < COLUMNS; k++) PyTuple_SetItem(burst, 2 + k, columns[k] = PyList_New(0));
    do {
        for (Size k = 0; k < COLUMNS; k++)
            if (!append(columns[k], value_of(send, k, k >= SEND_TEXTS))) return NULL;
        size = data.len - at - match.rest.size;
    } while (--count_max > 0 && take_request(&match.rest, &match.pattern, size_max, send)
             && send->texts[BODY].size);
    PyTuple_SetItem(burst, 0, Py_NewRef(match.template));
    PyTuple_SetItem(burst, 1, PyLong_FromSsize_t(size));
    return PyErr_Occurred() ? NULL : Py_NewRef(burst);
}

/* -- responses -- */

enum { POSITIONS = 1, KEYS = 4, RESPONSE_COLUMNS = 6, DECIMAL_MAX = 20 };
enum { PREFIX_MAX = 40, VALUE_HEAD_MAX = 5, RESPONSE_BYTES_MAX = 16384 };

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
    uint8_t odd = !text.size;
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

/* The frame up to its body; NULL without an exception for values that it leaves to Python. */
static PyObject *head_of(const Pattern *pattern, Number opaque, const Span *values, Size body_size) {
    uint8_t frame[RESPONSE_BYTES_MAX], *to = frame + HEAD_BYTES, *fields = NULL;
    for (Size n = 0;; n++) {
        Size column = n < pattern->count ? pattern->columns[n] : UNREAD;
        Size value_max = column > OPAQUE ? VALUE_HEAD_MAX + values[column].size : DECIMAL_MAX;
        if (pattern->constants[n].size + value_max > frame + sizeof frame - to) return NULL;
        to = copy(to, pattern->constants[n]);
        if (n == pattern->count) break;
        if (column == UNREAD) fields = to += 4;
        else if (column == OPAQUE) to = put_opaque(to, pattern->serialize, opaque);
        else to = put_text(to, pattern->serialize, values[column]);
        if (!to) return NULL;
    }
    if (fields) put(fields - 4, 4, to - fields);
    put(put(frame, 4, to - frame - 4 + body_size), 4,
        pattern->serialize << 24 | (to - frame - HEAD_BYTES));
    return bytes_of((Span){frame, to - frame});
}

static bool read_template(PyObject *template, Size width, Pattern *pattern) {
    bool is_template = width <= RESPONSE_COLUMNS && PyTuple_Size(template)
        && read_pattern(PyTuple_GetItem(template, 0), width, pattern);
    return is_template || misuse("no template of answers");
}

FUNCTION(fill_head) {
    PyObject *plainly, *template, *given;
    int opaque, body_size;
    Pattern pattern;
    if (!PyArg_ParseTuple(args, "OO!iO!i", &plainly, &PyTuple_Type, &template, &opaque, &PyTuple_Type,
                          &given, &body_size)
        || !read_template(template, 1 + PyTuple_Size(given), &pattern))
        return NULL;
    Span values[RESPONSE_COLUMNS];
    uint8_t digits[RESPONSE_COLUMNS][DECIMAL_MAX];
    for (Size k = 1; k <= PyTuple_Size(given) && !PyErr_Occurred(); k++) {
        PyObject *value = PyTuple_GetItem(given, k - 1);
        if (PyLong_CheckExact(value)) {
            Number number = number_of(value);
            values[k] = number < 0 ? TEXT("") : decimal(digits[k], number);
        } else values[k].at = (const uint8_t *)PyUnicode_AsUTF8AndSize(value, &values[k].size);
    }
    PyObject *head = PyErr_Occurred() ? NULL : head_of(&pattern, opaque, values, body_size);
    if (head || PyErr_Occurred()) return head;
    return PyObject_CallFunction(plainly, "OiOi", template, opaque, given, body_size);
}

FUNCTION(encode_replies) {
    PyObject *plainly, *template, *given, *columns[RESPONSE_COLUMNS];
    Span prefix, values[RESPONSE_COLUMNS];
    Pattern pattern;
    if (!PyArg_ParseTuple(args, "OO!y#O!", &plainly, &PyTuple_Type, &template, &prefix.at, &prefix.size,
                          &PyTuple_Type, &given))
        return NULL;
    Size width = PyTuple_Size(given);
    if (width <= KEYS || prefix.size > PREFIX_MAX || !read_template(template, width, &pattern))
        return misuse("no columns of replies");
    Owned kept = PyList_New(0);
    for (Size k = 0; k < width; k++)
        if (!append(kept, columns[k] = PySequence_Tuple(PyTuple_GetItem(given, k)))) return NULL;
    Owned replies = PyList_New(0);
    uint8_t id[PREFIX_MAX + HEX_DIGITS], digits[KEYS][DECIMAL_MAX];
    for (Size n = 0, count = PyTuple_Size(columns[0]); n < count; n++) {
        values[POSITIONS] = (Span){id, put_message_id(id, prefix, number_at(columns[POSITIONS], n)) - id};
        for (Size k = POSITIONS + 1; k < width; k++)
            values[k] = k < KEYS ? decimal(digits[k], number_at(columns[k], n)) : span_at(columns[k], n);
        Number opaque = number_at(columns[OPAQUE], n);
        PyObject *reply = PyErr_Occurred() ? NULL : head_of(&pattern, opaque, values, 0);
        if (!reply && !PyErr_Occurred())
            return PyObject_CallFunction(plainly, "Oy#O", template, prefix.at, prefix.size, given);
        if (!append(replies, reply)) return NULL;
    }
    return Py_XNewRef(replies);
}

PyMethodDef template_functions[] = {
    EXPORT(read_burst), EXPORT(fill_head), EXPORT(encode_replies), {0}};
