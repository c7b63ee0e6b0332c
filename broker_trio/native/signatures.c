/* Computes the signatures of requests: wire/access/signing.py.

   SHA-1 is that of the OpenSSL which Python has loaded. Its plain functions keep their state in a
   struct, which is copied much faster than the objects of hashlib. Without them Python does all. */

#include "common.h"

#include <dlfcn.h>

enum { BLOCK_BYTES = 64, DIGEST_BYTES = 20, SIGNATURE_BYTES = 28 };

typedef struct {
    uint32_t words[24]; /* OpenSSL's SHA_CTX */
} Hash;

static int (*begin)(Hash *), (*add)(Hash *, const void *, size_t), (*finish)(uint8_t *, Hash *);

static bool has_sha1(void) {
    static bool has_looked;
    if (!has_looked) {
        has_looked = true;
        void *library = dlopen("libcrypto.so.3", RTLD_NOW | RTLD_NOLOAD);
        if (!library) return false;
        begin = dlsym(library, "SHA1_Init");
        add = dlsym(library, "SHA1_Update");
        finish = dlsym(library, "SHA1_Final");
    }
    return begin && add && finish;
}

static void hash_pad(Hash *hash, Span pad) {
    begin(hash);
    add(hash, pad.at, pad.size);
}

/* The digest is followed by a zero byte, so that it makes seven whole groups. */
static uint8_t *put_base64(uint8_t *to, const uint8_t digest[DIGEST_BYTES + 1]) {
    static const char letters[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    for (int at = 0; at < DIGEST_BYTES; at += 3)
        for (int shift = 18; shift >= 0; shift -= 6) *to++ = letters[get(digest + at, 3) >> shift & 63];
    to[-1] = '=';
    return to;
}

FUNCTION(signatures_of) {
    PyObject *plainly, *key, *given_fields, *given_bodies;
    if (!PyArg_ParseTuple(args, "OOOO", &plainly, &key, &given_fields, &given_bodies)) return NULL;
    Owned pads = PyObject_GetAttr(key, attributes[A_PADS]);
    Owned fields = pads ? PySequence_Tuple(given_fields) : NULL;
    Owned bodies = fields ? PySequence_Tuple(given_bodies) : NULL;
    if (!bodies) return NULL;
    Size count = PyTuple_Size(fields);
    bool is_usual = has_sha1() && count && count == PyTuple_Size(bodies);
    for (Size n = 0; is_usual && n < count; n++) is_usual = PyBytes_Check(PyTuple_GetItem(bodies, n));
    if (!is_usual) return PyObject_CallFunctionObjArgs(plainly, key, fields, bodies, NULL);
    Span both = span_of(pads);
    if (both.size != 2 * BLOCK_BYTES) return misuse("no pads of a key");
    Hash inner, outer;
    hash_pad(&inner, part(both, 0, BLOCK_BYTES));
    hash_pad(&outer, part(both, BLOCK_BYTES, BLOCK_BYTES));
    uint8_t *to, digest[DIGEST_BYTES + 1] = {0};
    Owned signatures = blank(count * (SIGNATURE_BYTES + 1) - 1, &to);
    for (Size n = 0; signatures && n < count; n++) {
        Span head = span_at(fields, n), body = span_at(bodies, n);
        Hash hash = inner;
        add(&hash, head.at, head.size);
        add(&hash, body.at, body.size);
        finish(digest, &hash);
        hash = outer;
        add(&hash, digest, DIGEST_BYTES);
        finish(digest, &hash);
        if (n) *to++ = ' ';
        to = put_base64(to, digest);
    }
    return PyErr_Occurred() ? NULL : Py_NewRef(signatures);
}

PyMethodDef signature_functions[] = {EXPORT(signatures_of), {0}};
