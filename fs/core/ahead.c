/* ahead.c - requests that nobody waits for. Their results go to the client's and mount's caches. */
#include "fs/core/ahead.h"

#include <stdlib.h>

#define FIRST_ENTRIES 8u /* the open listing takes over from there */

void ahead_prepare(struct fs *fs, struct span key)
{
    if (!cluster_is_reserved(fs->cluster, key))
        core_prepare(fs, key);
}

struct visit {
    struct fs *fs;
    struct list_args args;
    struct cache_mark mark;
    uint8_t prefix[];
};

/* The directory's own marker is the first entry. */
static void prepare_first(struct fs *fs, const struct list_result *page)
{
    struct cursor c = cursor_of(buf_span(&page->entries));
    struct entry e;

    for (unsigned i = 0; i <= FIRST_ENTRIES && entry_next(&c, &e) > 0; i++) {
        if (e.prefix_len == 0)
            ahead_prepare(fs, e.key);
    }
}

static void on_listed(void *arg, struct list_result *page)
{
    struct visit *v = arg;

    if (page->err == 0) {
        (void)core_keep_page(v->fs, &v->args, page, &v->mark);
        prepare_first(v->fs, page);
    }
    free(v);
}

void ahead_enter(struct fs *fs, struct span prefix)
{
    struct visit *v = malloc(sizeof(*v) + prefix.len);
    struct list_result page;

    if (v == NULL)
        return;
    memcpy(v->prefix, prefix.data, prefix.len);
    v->fs = fs;
    v->args = core_page_args(span_of(v->prefix, prefix.len));
    v->mark = cache_mark_dir(fs->inodes, prefix);
    if (listings_get(fs->listings, &v->args, &page, &v->mark)) {
        prepare_first(fs, &page);
        list_result_fini(&page);
        free(v);
    } else if (cluster_list_async(fs->cluster, &v->args, on_listed, v) < 0) {
        free(v);
    }
}
