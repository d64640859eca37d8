/* upload_key.h - the keys of S3 multipart uploads (docs/internals/formats.md). Pure. */
#ifndef KVFS_COMMON_PROTO_UPLOAD_KEY_H
#define KVFS_COMMON_PROTO_UPLOAD_KEY_H

#include "common/base/text.h"
#include "common/proto/key_class.h"

#define UPLOAD_ID_LEN 12U /* hex digits */
#define UPLOAD_SUFFIX_LEN (1 + UPLOAD_ID_LEN)
/* Between an object's key and the id. No byte of a key sorts lower, so uploads list by key. */
#define UPLOAD_SEPARATOR '\1'

/* Appends the prefix of the uploads' records in a directory. */
static inline void upload_add_prefix(struct buf *out, struct span dir)
{
    key_derive(out, KEY_PART, 0, dir);
}

/* Returns the id that the text spells, or 0. */
static inline uint64_t upload_id_of(struct span text)
{
    uint8_t bytes[UPLOAD_ID_LEN / 2];
    uint64_t id = 0;

    if (text_unhex(text, bytes, sizeof(bytes))) {
        for (size_t i = 0; i < sizeof(bytes); i++)
            id = id << 8U | bytes[i];
    }
    return id;
}

/* Returns the prefix that a part's key shares with those of all uploads of the same id. */
static inline struct span upload_parts_prefix(struct span part_key)
{
    return span_of(part_key.data, key_rules(KEY_PART)->prefix.len + UPLOAD_ID_LEN);
}

#endif
