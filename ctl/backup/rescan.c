/* rescan.c - lists files and tombstones, and visits the keys that have changed. */
#include "ctl/backup/rescan.h"

#include "common/base/hash.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "common/proto/rename_note.h"
#include "ctl/base/output.h"

#define LISTINGS_MAX 10u
#define HOPS_MAX 256u /* keys that one changed key leads to */

/* A mark has a hash of the version above one of the file's number, which a tombstone lacks. */
#define MARK_NUMBER UINT64_C(0xffffff)

/* One listing. */
struct pass {
    struct rescan *r;
    rescan_save_fn *save; /* NULL: it only notes the marks */
    void *ctx;
    struct err *err;
    bool has_forwards; /* by the cluster's format */
    bool in_doubt;
    struct buf leads; /* keys to visit, as u16 bytes */
};

static uint64_t id_of_key(struct span key)
{
    return hash_xxh3(key) | 1;
}

static uint64_t mark_of(const struct entry *e)
{
    uint64_t version = hash_fmix64(e->version.counter) ^ hash_fmix64(~e->version.proposer);
    uint64_t number = e->flags & RECORD_TOMBSTONE ? 0 : hash_fmix64(e->rdev) | 1;

    return (version & ~MARK_NUMBER) | (MARK_NUMBER + 1) | (number & MARK_NUMBER);
}

/* A directory counts under each of its names, since files may be saved under both. */
static uint64_t id_of_file(struct span key, const struct record *rec)
{
    return key_is_marker(key) ? id_of_key(key) : record_file_id(rec);
}

static bool is_saved(const struct rescan *r, uint64_t file)
{
    uint64_t key = id_map_get(&r->saved, file);
    uint64_t last = key != 0 ? id_map_get(&r->replaced, key) : 0;

    return key != 0 && (last == 0 || last == file);
}

int rescan_note_saved(struct rescan *r, struct span key, const struct record *rec)
{
    uint64_t id = id_of_key(key), file = id_of_file(key, rec);
    int rc = id_map_set(&r->saved, file, id);

    return rc == 0 && id_map_get(&r->found, id) != 0 ? id_map_set(&r->replaced, id, file) : rc;
}

/* --- a key that has changed ------------------------------------------------------------------- */

static int read_key(struct pass *p, struct span key, uint64_t file, struct read_result *res)
{
    int rc;

    read_result_fini(res);
    rc = cluster_read(p->r->cluster, &(struct read_args){.key = key, .file = file}, NULL, res);
    if (rc == -EACCES && file != 0) /* it has left the token's prefix */
        return 0;
    if (rc < 0)
        *p->err = res->why;
    return output_blame_key(p->err, rc, key);
}

static bool may_have_lost_forwards(const struct record *rec)
{
    return notes_count(rec->notes, NOTE_FORWARD) == FORWARDS_MAX;
}

/* Adds the key at which the file is now to the leads. */
static int follow(struct pass *p, const struct note *forward, bool is_new)
{
    struct read_result res = {0};
    const struct record *rec = &res.rec.rec;
    int rc = read_key(p, forward->key, forward->file, &res);
    struct span key = res.moved_to.len > 0 ? buf_span(&res.moved_to) : forward->key;

    if (!record_is_live(rec) || record_file_id(rec) != forward->file)
        p->in_doubt |= is_new && may_have_lost_forwards(rec);
    else if (span_has_prefix(key, p->r->prefix) && !key_is_internal(key))
        buf_bytes16(&p->leads, key);
    read_result_fini(&res);
    return rc < 0 ? rc : p->leads.err;
}

/* A record keeps its newest forwards. None was lost since the last visit if the oldest is known. */
static int follow_forwards(struct pass *p, struct span key, const struct record *rec, bool replaced)
{
    struct cursor c = cursor_of(rec->notes);
    bool is_new = false;
    struct note n;
    int rc = 0;

    while (rc == 0 && note_next(&c, &n)) {
        uint64_t id = (hash_fmix64(n.file) ^ id_of_key(key)) | 1;

        if (n.kind != NOTE_FORWARD)
            continue;
        is_new = id_map_get(&p->r->forwards, id) == 0;
        rc = id_map_set(&p->r->forwards, id, 1);
        if (rc == 0 && !is_saved(p->r, n.file))
            rc = follow(p, &n, is_new);
    }
    p->in_doubt |= (is_new || replaced) && may_have_lost_forwards(rec);
    return rc;
}

/* number: of the file that was listed there. */
static int visit(struct pass *p, struct span key, uint64_t number)
{
    struct read_result res = {0};
    const struct record *rec = &res.rec.rec;
    int rc = read_key(p, key, 0, &res);
    uint64_t file = rc == 0 && record_is_live(rec) ? id_of_file(key, rec) : 0;
    bool is_missing = file != 0 && !is_saved(p->r, file);

    if (rc == 0)
        rc = id_map_set(&p->r->found, id_of_key(key), file);
    if (rc == 0 && is_missing)
        rc = p->save(p->ctx, key);
    if (rc == 0 && is_missing) /* it may have left just now */
        rc = read_key(p, key, 0, &res);
    if (rc == 0 && p->has_forwards)
        rc = follow_forwards(p, key, rec, is_missing);
    else
        p->in_doubt |= !record_is_live(rec) || rec->rdev != number;
    read_result_fini(&res);
    return rc;
}

static int visit_with_leads(struct pass *p, const struct entry *e)
{
    int rc = visit(p, e->key, e->rdev);

    for (unsigned n = 0; rc == 0 && p->leads.len > 0 && n < HOPS_MAX;) {
        struct buf keys = p->leads;

        p->leads = (struct buf){0};
        for (struct cursor c = cursor_of(buf_span(&keys)); rc == 0 && cursor_left(&c) > 0; n++)
            rc = visit(p, cursor_bytes16(&c), 0);
        buf_fini(&keys);
    }
    p->in_doubt |= p->leads.len > 0;
    buf_fini(&p->leads);
    return rc;
}

/* --- listings --------------------------------------------------------------------------------- */

static int call_entry(struct pass *p, const struct entry *e)
{
    struct rescan *r = p->r;
    uint64_t id = id_of_key(e->key), mark = mark_of(e), before = id_map_get(&r->listed, id);
    uint64_t file = id_map_get(&r->found, id);
    int rc = id_map_set(&r->listed, id, mark);

    if (rc < 0 || p->save == NULL || (mark == before && (file == 0 || is_saved(r, file))))
        return rc;
    if (!p->has_forwards && (before & MARK_NUMBER) != 0)
        p->in_doubt |= ((before ^ mark) & MARK_NUMBER) != 0;
    return visit_with_leads(p, e);
}

static int call_all(struct pass *p)
{
    struct list_result page = {.more = true};
    int rc = 0;

    while (rc == 0 && page.more) {
        struct list_result previous = page;
        struct list_args args = {.prefix = p->r->prefix,
                                 .start_after = buf_span(&previous.next),
                                 .limit = LIST_LIMIT_DEFAULT};
        struct entry e;

        page = (struct list_result){0};
        rc = union_listing_page(p->r->nodes, &args, &page);
        list_result_fini(&previous);
        if (rc < 0)
            err_set(p->err, rc, "cannot list the keys: %s", page.why.msg);
        for (struct cursor c = cursor_of(buf_span(&page.entries));
             rc == 0 && entry_next(&c, &e) == 1;)
            rc = call_entry(p, &e);
    }
    list_result_fini(&page);
    return rc;
}

int rescan_begin(struct rescan *r, struct err *err)
{
    return call_all(&(struct pass){.r = r, .err = err});
}

int rescan_catch_up(struct rescan *r, rescan_save_fn *save, void *ctx, struct err *err)
{
    bool has_forwards = health_format(cluster_health(r->cluster)) >= 2;

    for (unsigned n = 0; n < LISTINGS_MAX; n++) {
        struct pass p = {r, save, ctx, err, has_forwards, .in_doubt = false};
        int rc = call_all(&p);

        if (rc < 0 || !p.in_doubt)
            return rc;
    }
    return err_set(err, -ESTALE,
                   "files are renamed or deleted faster than the backup can follow, so it might "
                   "lack some; update the nodes, or back up while fewer names change");
}

void rescan_fini(struct rescan *r)
{
    id_map_fini(&r->listed);
    id_map_fini(&r->saved);
    id_map_fini(&r->replaced);
    id_map_fini(&r->found);
    id_map_fini(&r->forwards);
}
