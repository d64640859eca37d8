/* quantity.h - sizes and counts as people type and read them. Pure. */
#ifndef KVFS_COMMON_BASE_QUANTITY_H
#define KVFS_COMMON_BASE_QUANTITY_H

#include <stdint.h>

#define QUANTITY_MAX (INT64_C(1) << 60)

enum quantity_kind {
    QUANTITY_BYTES, /* 20G and 20GiB are powers of 1024, and 20GB of 1000, as in coreutils */
    QUANTITY_COUNT, /* 1M is a million */
};

/*
 * Parses a decimal number with an optional unit from K to E, in either case, and rounds down.
 * 0, -EINVAL, or -ERANGE above QUANTITY_MAX.
 */
int quantity_parse(const char *text, enum quantity_kind kind, int64_t *out);

struct size_text {
    char text[16];
};
struct size_text quantity_size(uint64_t n); /* "512 B", "1.5 GiB" */

struct quantity_text {
    char text[48];
};
struct quantity_text quantity_grouped(int64_t n); /* "1,000,000" */
struct quantity_text quantity_exact(int64_t n);   /* "1.5 KiB (1,536 bytes)" */

#endif
