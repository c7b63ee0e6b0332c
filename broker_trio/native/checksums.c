/* Computes the checksum of a short body, for which a call of zlib costs more than the sum. */

#include "common.h"

enum { SHORT_BYTES_MAX = 512, STEP_BYTES = 8 };
static const uint32_t POLYNOMIAL = 0xEDB88320;

/* Table n has what a byte adds to the checksum if n more bytes follow it in a step. */
static uint32_t tables[STEP_BYTES][256];

void make_crc_tables(void) {
    for (uint32_t byte = 0; byte < 256; byte++) {
        uint32_t crc = byte;
        for (int n = 0; n < STEP_BYTES; n++) {
            for (int bit = 0; bit < 8; bit++) crc = crc >> 1 ^ (crc & 1 ? POLYNOMIAL : 0);
            tables[n][byte] = crc;
        }
    }
}

Number body_crc(PyObject *crc32, Span body) {
    if (body.size > SHORT_BYTES_MAX) {
        Owned view = PyMemoryView_FromMemory((char *)body.at, body.size, PyBUF_READ);
        Owned sum = view ? PyObject_CallFunctionObjArgs(crc32, view, NULL) : NULL;
        return number_of(sum) & INT32_MAX;
    }
    uint32_t crc = UINT32_MAX;
    const uint8_t *at = body.at, *end = at + body.size;
    for (; end - at >= STEP_BYTES; at += STEP_BYTES) {
        uint32_t next = 0;
        for (int n = 0; n < STEP_BYTES; n++)
            next ^= tables[STEP_BYTES - 1 - n][at[n] ^ (n < 4 ? (uint8_t)(crc >> 8 * n) : 0)];
        crc = next;
    }
    while (at < end) crc = crc >> 8 ^ tables[0][(uint8_t)crc ^ *at++];
    return ~crc & INT32_MAX;
}
