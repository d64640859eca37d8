/* limits.h - the limits that several modules share, and the relations between them. */
#ifndef KVFS_COMMON_BASE_LIMITS_H
#define KVFS_COMMON_BASE_LIMITS_H

#include <stdint.h>

#define KEY_LEN_MAX 4096u                   /* bytes of a key; the minimum is 1 */
#define DERIVED_HEAD_LEN 23u                /* what a derived key has in front, see key_class.h */
#define STORED_KEY_LEN_MAX (DERIVED_HEAD_LEN + KEY_LEN_MAX)
#define VALUE_SIZE_LIMIT (1ull << 40)       /* the default of max_value_size, and its maximum */
#define FLAT_SIZE_DEFAULT_MAX (1ull << 30)  /* its default for the flat values of format 1 */
#define CHUNK_SIZE (1u << 20)               /* a value has one checksum per chunk of this size */
#define INLINE_VALUE_MAX (64u << 10)        /* larger values are kept in a file of their own */
#define MEMORY_BLOB_MAX (8u << 20)          /* larger ones live in temporary files, see spool.h */
#define RECENT_MAX 32u                      /* operation ids that a record remembers */
/* content type and extended attributes of one record, encoded */
#define ATTRS_LEN_MAX (128u << 10)
#define ATTR_NAME_LEN_MAX 255u
#define ATTR_VALUE_LEN_MAX (64u << 10)
#define NODE_ID_LEN_MAX 255u
#define VIRTUAL_NODES_DEFAULT 100u
#define VIRTUAL_NODES_MAX 10000u
#define LIST_LIMIT_DEFAULT 1000u /* entries of one listing answer */
#define LIST_LIMIT_MAX 10000u
/* a listing ends once its entries have this many bytes, so a page of long keys has fewer of them */
#define LIST_LEN_MAX (4u << 20)
#define FILE_NAME_LEN_MAX 255u /* NAME_MAX of the mount */

#define TIMEOUT_DEFAULT_MS 5000u
#define LINKS_MAX 10000u           /* names of one file; each takes 8 bytes of its record */
#define NOTES_LEN_MAX (112u << 10) /* rename notes of one record, encoded */
#define RECORD_LEN_MAX                                        \
    (ATTRS_LEN_MAX + NOTES_LEN_MAX + 8u * LINKS_MAX + 4096u + \
     8u * (uint32_t)(VALUE_SIZE_LIMIT / CHUNK_SIZE))
#define MESSAGE_HEAD_MAX (RECORD_LEN_MAX + 2u * KEY_LEN_MAX + 4096u)

_Static_assert(CHUNK_SIZE % 4096 == 0, "a chunk is whole pages");
_Static_assert(INLINE_VALUE_MAX <= CHUNK_SIZE, "an inline value has one checksum");
_Static_assert(FLAT_SIZE_DEFAULT_MAX <= VALUE_SIZE_LIMIT, "the default is allowed");
_Static_assert(ATTR_VALUE_LEN_MAX < ATTRS_LEN_MAX, "one attribute of the largest size fits");

#endif
