/* attr_list.c - edits the extended attributes in an encoded list. */
#include "common/proto/attrs/attr_list.h"

#include <errno.h>
#include <string.h>

#define ROOM_PER_ATTR 16U /* its kind and lengths, rounded up */

bool xattr_find(struct span list, const char *name, struct span *value)
{
    struct span unused;

    return attr_find(list, ATTR_XATTR, span_str(name), value != NULL ? value : &unused) == 0;
}

bool attr_remove(struct buf *list, enum attr_kind wanted, struct span name)
{
    struct span found, value;
    enum attr_kind kind;

    for (size_t start = 0, end = 0; attr_next(buf_span(list), &end, &kind, &found, &value) > 0;
         start = end) {
        if (kind == wanted && span_eq(found, name)) {
            memmove(list->data + start, list->data + end, list->len - end);
            list->len -= end - start;
            return true;
        }
    }
    return false;
}

bool xattr_remove(struct buf *list, const char *name)
{
    return attr_remove(list, ATTR_XATTR, span_str(name));
}

int xattr_set(struct buf *list, const char *name, struct span value)
{
    xattr_remove(list, name);
    if (list->len + strlen(name) + value.len + ROOM_PER_ATTR > ATTRS_LEN_MAX)
        return -ENOSPC;
    attr_add(list, ATTR_XATTR, span_str(name), value);
    return list->err;
}
