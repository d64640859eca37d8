/* key_url.h - the URL path of a key, as clients write it: the opposite of key_from_url(). */
#ifndef KVFS_TESTS_LIB_UNIT_KEY_URL_H
#define KVFS_TESTS_LIB_UNIT_KEY_URL_H

#include <stdbool.h>
#include <string.h>

#include "common/base/buf.h"

/* True if the part of the key that begins at i is "." or "..". */
static inline bool key_url_is_dots(struct span key, size_t i)
{
    size_t n = 0;

    while (i + n < key.len && key.data[i + n] == '.')
        n++;
    return (n == 1 || n == 2) && (i + n == key.len || key.data[i + n] == '/');
}

/*
 * Appends the key as it stands in a URL path after "/kv/": unreserved characters of RFC 3986 and
 * '/' as they are, all other bytes as %XX in upper case. A part that is "." or ".." becomes %2E or
 * %2E%2E, because clients remove dot segments.
 */
static inline void key_to_url(struct buf *out, struct span key)
{
    static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
                                "0123456789-._~";
    bool dots = key_url_is_dots(key, 0);

    for (size_t i = 0; i < key.len; i++) {
        uint8_t c = key.data[i];

        if (c == '/')
            dots = key_url_is_dots(key, i + 1);
        if (c == '/' || (!dots && memchr(plain, c, sizeof plain - 1) != NULL))
            buf_u8(out, c);
        else
            buf_addf(out, "%%%02X", c);
    }
}

#endif
