/* extents.c - keeps a reference to the source of each part. */
#include "ctl/write/extents.h"

#include <errno.h>

int extents_add(struct buf *extents, uint64_t offset, struct pinned *source)
{
    struct extent e = {.offset = offset, .length = pinned_size(source), .source = source};

    buf_add(extents, &e, sizeof(e));
    if (extents->err != 0)
        pinned_unref(source);
    return source == NULL ? -ENOMEM : extents->err;
}

struct patch extents_patch(const struct buf *extents, uint64_t size)
{
    return (struct patch){.size = size,
                          .extents = (const void *)extents->data,
                          .n_extents = extents->len / sizeof(struct extent)};
}

void extent_list_fini(struct buf *extents)
{
    struct patch all = extents_patch(extents, 0);

    for (size_t i = 0; i < all.n_extents; i++)
        pinned_unref(all.extents[i].source);
    buf_fini(extents);
}
