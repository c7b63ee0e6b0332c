/* Decodes and encodes the fields of a ROCKETMQ header: wire/frames/binary_header.py.

   Whatever is unusual or wrong goes to the Python function `plainly`, which also words errors. */

#include "common.h"

static PyObject *text_of(Span raw) {
    return PyUnicode_DecodeUTF8((const char *)raw.at, raw.size, "replace");
}

FUNCTION(decode_entries) {
    PyObject *plainly;
    Viewed data = {0};
    Size begin, end;
    if (!PyArg_ParseTuple(args, "Oy*nn", &plainly, &data, &begin, &end)) return NULL;
    if (begin < 0 || end < begin || end > data.len) return misuse("a header outside its data");
    Span all = {data.buf, end};
    Owned ext = PyDict_New();
    Size at = begin;
    while (ext && end - at >= 7) {
        Size name_size = (int16_t)get(all.at + at, 2), value_at = at + 6 + name_size;
        if (name_size <= 0 || value_at > end) break;
        Size value_size = (int32_t)get(all.at + value_at - 4, 4);
        if (value_size < 0 || value_size > end - value_at) break;
        if (value_size) {
            Owned name = text_of(part(all, at + 2, name_size));
            Owned value = text_of(part(all, value_at, value_size));
            if (!name || !value || PyDict_SetItem(ext, name, value)) return NULL;
        }
        at = value_at + value_size;
    }
    if (!ext || at == end) return Py_XNewRef(ext);
    return PyObject_CallFunction(plainly, "Onn", data.obj, begin, end);
}

/* False for anything but a text that UTF-8 can hold. */
static bool utf8(PyObject *text, Span *raw) {
    if (!PyUnicode_CheckExact(text)) return false;
    raw->at = (const uint8_t *)PyUnicode_AsUTF8AndSize(text, &raw->size);
    if (!raw->at) PyErr_Clear();
    return raw->at;
}

FUNCTION(encode_entries) {
    PyObject *plainly, *ext, *key, *item;
    if (!PyArg_ParseTuple(args, "OO!", &plainly, &PyDict_Type, &ext)) return NULL;
    uint8_t entries[2048], *to = entries;
    Span name, value;
    for (Size at = 0; PyDict_Next(ext, &at, &key, &item);) {
        if (!utf8(key, &name) || !name.size || !utf8(item, &value)
            || 6 + name.size + value.size > entries + sizeof entries - to)
            return PyObject_CallFunctionObjArgs(plainly, ext, NULL);
        to = copy(put(to, 2, name.size), name);
        to = copy(put(to, 4, value.size), value);
    }
    return bytes_of((Span){entries, to - entries});
}

PyMethodDef header_functions[] = {EXPORT(decode_entries), EXPORT(encode_entries), {0}};
