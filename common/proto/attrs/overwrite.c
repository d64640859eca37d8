/* overwrite.c - privileges and integrity attributes. */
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

void attrs_drop_integrity(struct buf *attrs)
{
    if (xattr_remove(attrs, INTEGRITY_ATTR))
        xattr_remove(attrs, ENCODING_ATTR);
    xattr_remove(attrs, PARTS_ATTR);
}

static bool has_outdated_integrity(const struct record *rec)
{
    struct span integrity;
    struct cursor c;

    if (!xattr_find(rec->attrs, INTEGRITY_ATTR, &integrity) || integrity.len < sizeof(uint64_t))
        return false;
    c = cursor_of(span_of(integrity.data + integrity.len - sizeof(uint64_t), sizeof(uint64_t)));
    return cursor_u64(&c) != record_value_id(rec);
}

struct span record_encoding(const struct record *rec)
{
    struct span encoding;

    if (!xattr_find(rec->attrs, ENCODING_ATTR, &encoding) || has_outdated_integrity(rec))
        return (struct span){0};
    return encoding;
}
