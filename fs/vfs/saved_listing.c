/* saved_listing.c - encodes and reads the entries of a listing that is handed over. */
#include "fs/vfs/saved_listing.h"

void saved_listing_append(struct buf *entries, const struct fs_dirent *e)
{
    buf_u64(entries, e->next_off);
    buf_u64(entries, e->st.st_ino);
    buf_u32(entries, e->st.st_mode);
    buf_bytes16(entries, span_of(e->name, strlen(e->name) + 1));
}

static bool decode_entry(struct cursor *c, struct fs_dirent *out)
{
    struct span name;

    *out = (struct fs_dirent){.next_off = cursor_u64(c)};
    out->st.st_ino = cursor_u64(c);
    out->st.st_mode = cursor_u32(c);
    name = cursor_bytes16(c);
    out->name = (const char *)name.data;
    return name.len > 1 && name.data[name.len - 1] == '\0';
}

int saved_listing_load(struct saved_listing *l, struct span entries)
{
    struct fs_dirent e;

    for (struct cursor c = cursor_of(entries); cursor_left(&c) > 0;) {
        if (!decode_entry(&c, &e))
            return -EBADMSG;
    }
    return buf_set(&l->entries, entries);
}

bool saved_listing_read(struct saved_listing *l, uint64_t offset, struct fs_dirent *out)
{
    struct cursor c = cursor_of(buf_span(&l->entries));

    if (offset < l->offset)
        l->position = 0;
    l->offset = offset;
    (void)cursor_bytes(&c, l->position);
    while (decode_entry(&c, out)) {
        if (out->next_off > offset)
            return true;
        l->position = l->entries.len - cursor_left(&c);
    }
    return false;
}

void saved_listing_fini(struct saved_listing *l)
{
    buf_fini(&l->entries);
    *l = (struct saved_listing){0};
}
