/* retained.c - notes the contents of all live files, and then walks the snapshot, in one cut. */
#include "ctl/usage/retained.h"

#include <errno.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/client/capture/copy.h"
#include "common/proto/key_class.h"
#include "ctl/backup/source.h"
#include "ctl/usage/census.h"

enum contents { CONTENTS_UNSEEN, CONTENTS_LIVE, CONTENTS_COUNTED };

struct search {
    struct source live;
    struct saved_range saved;
    struct id_map contents; /* by id_of(): enum contents */
    struct breakdown *breakdown;
    uint64_t n_saved;
    struct err *err;
};

/* Large files share their blocks, even with other files. A snapshot has its own of small ones. */
static uint64_t id_of(const struct record *rec, uint64_t fingerprint)
{
    return max_u64(rec->size > INLINE_VALUE_MAX ? record_value_id(rec) : fingerprint, 1);
}

static int note_live(struct search *s)
{
    struct cut_page page = {.more = true};
    int rc = 0;

    while (rc == 0 && page.more) {
        rc = source_next_page(&s->live, s->live.prefix, 0, &page, s->err);
        for (size_t i = 0; rc == 0 && i < page.n; i++)
            rc = id_map_set(&s->contents,
                            id_of(&page.rows[i].rec.rec, copy_fingerprint(&page.rows[i])),
                            CONTENTS_LIVE);
    }
    cut_page_fini(&page);
    return rc;
}

static int add_saved(struct search *s, const struct cut_row *row)
{
    const struct record *rec = &row->rec.rec;
    struct span name = key_placed_as(buf_span(&row->key));
    struct usage used = usage_of(name, rec);
    uint64_t id = id_of(rec, rec->generation);
    enum contents known = id_map_get(&s->contents, id);
    int64_t n_bytes = s->breakdown->total.bytes;
    int rc;

    s->n_saved += record_is_live(rec);
    if (usage_is_zero(used) || cut_row_is_denied(row) || known == CONTENTS_LIVE)
        return 0;
    if (known == CONTENTS_COUNTED)
        used.bytes = 0;
    rc = breakdown_add(s->breakdown, name, rec, used);
    if (rc < 0 || s->breakdown->total.bytes == n_bytes)
        return rc;
    return id_map_set(&s->contents, id, CONTENTS_COUNTED);
}

/* With is_key, only the key that equals the prefix counts. */
static int walk_saved(struct search *s, struct span prefix, bool is_key)
{
    struct cut_page page = {.more = true};
    struct buf derived = {0};
    int rc;

    key_derive(&derived, KEY_SNAPSHOT, s->saved.number, prefix);
    for (rc = derived.err; rc == 0 && page.more;) {
        struct cut_page last = page;
        struct cut_range range = {buf_span(&derived), buf_span(&last.next), .limit = is_key};

        page = (struct cut_page){0};
        rc = cluster_cut_scan(s->live.cluster, s->live.cut, &range, &page, s->err);
        cut_page_fini(&last);
        for (size_t i = 0; rc == 0 && i < page.n; i++)
            if (!is_key || page.rows[i].key.len == derived.len)
                rc = add_saved(s, &page.rows[i]);
        page.more &= !is_key;
    }
    cut_page_fini(&page);
    buf_fini(&derived);
    return rc;
}

int retained_take(struct ctl *ctl, const char *snapshot, struct breakdown *b, bool may_be_file,
                  struct err *err)
{
    struct search s = {.breakdown = b, .err = err};
    bool is_top = b->prefix.len == 0;
    struct buf scope = {0};
    int rc = census_token_prefix(ctl, &scope, err);

    if (rc == 0 && is_top)
        rc = buf_set(&b->prefix, buf_span(&scope));
    if (rc == 0)
        rc = saved_range_find(&s.saved, ctl->cluster, snapshot, buf_span(&b->prefix), err);
    if (rc == 0) /* a file may have moved anywhere */
        rc = source_open(&s.live, ctl, buf_span(&scope), err);
    if (rc == 0)
        rc = saved_range_confirm(&s.saved, ctl->cluster, err);
    if (rc == 0)
        rc = note_live(&s);
    if (rc == 0)
        rc = walk_saved(&s, buf_span(&b->prefix), false);
    if (rc == 0 && s.n_saved == 0 && !is_top && may_be_file && --b->prefix.len >= scope.len)
        rc = walk_saved(&s, buf_span(&b->prefix), true);
    if (rc == 0 && s.n_saved == 0 && !is_top)
        rc = err_set(err, -ENOENT, "the snapshot has nothing at %s",
                     log_quote(b->prefix.data, b->prefix.len));
    breakdown_finish(b);
    source_close(&s.live);
    saved_range_fini(&s.saved);
    id_map_fini(&s.contents);
    buf_fini(&scope);
    return rc;
}
