/* overwrite.c - privileges and seals. */
#include "common/proto/attrs/overwrite.h"

#include <sys/stat.h>

uint32_t attr_drop_privileges(uint32_t mode)
{
    if (S_ISDIR(mode))
        return mode;
    if (mode & S_IXGRP)
        mode &= ~(uint32_t)S_ISGID;
    return mode & ~(uint32_t)S_ISUID;
}

void attrs_drop_seal(struct buf *attrs)
{
    if (xattr_remove(attrs, SEAL_ATTR))
        xattr_remove(attrs, ENCODING_ATTR);
    xattr_remove(attrs, PARTS_ATTR);
}

static bool has_outdated_seal(const struct record *rec)
{
    struct span seal;
    struct cursor c;

    if (!xattr_find(rec->attrs, SEAL_ATTR, &seal) || seal.len < sizeof(uint64_t))
        return false;
    c = cursor_of(span_of(seal.data + seal.len - sizeof(uint64_t), sizeof(uint64_t)));
    return cursor_u64(&c) != record_value_id(rec);
}

struct span record_encoding(const struct record *rec)
{
    struct span encoding;

    if (!xattr_find(rec->attrs, ENCODING_ATTR, &encoding) || has_outdated_seal(rec))
        return (struct span){0};
    return encoding;
}
