/*
 * drain.c - lists the keys below a directory's marker, and renames them, many at a time.
 *
 * A page goes in waves, one for each depth. So while the marker of a subdirectory is in its place,
 * so is everything below it, and a mount needs to watch no other key.
 *
 * What lies below a marker that has to stay also stays, since that marker has its rights.
 *
 * The old name may belong to a new directory by the time a slow mover gets to a key. A rename is
 * therefore conditional on the version that was listed before the claim was last checked.
 */
#include <stdlib.h>

#include "common/base/private_errors.h"
#include "common/client/move/steps.h"

#define WINDOW_KEYS 128U
#define WINDOW_BYTES (64U << 20) /* a larger value moves alone */
#define PASSES_MAX 8U /* then the keys that HTTP clients keep adding count as written afterwards */
#define HEARTBEAT_US (MOVE_ABANDONED_US / 4)
#define KEEPALIVE_AFTER_US (HEARTBEAT_US * 3 / 2)

enum phase { PHASE_LIST, PHASE_AWAIT_INNER, PHASE_CHECK_CLAIM, PHASE_RENAME };

enum item_state {
    ITEM_LISTED,
    ITEM_CHANGED, /* written since it was listed */
    ITEM_CLEARED, /* the claim was checked after that: any version moves */
    ITEM_DONE,
};

struct item {
    struct entry entry;
    unsigned depth;
    uint64_t stand_in; /* of a marker: the number that it has if this claim has stored it */
    enum item_state state;
    struct rename_args rename;
    struct buf to, attrs;
};

struct drain {
    struct job job;
    const struct move_args *args;
    uint64_t claim_id; /* 0: the keys are only measured */
    enum phase phase;
    uint64_t heartbeat_us; /* when the claim was last stored and checked */
    struct op *keepalive;  /* stores it while slow renames delay that; or NULL */
    struct await_args inner;

    unsigned n_passes, n_seen, n_kept; /* the last two of this pass */
    struct buf kept_dirs; /* each a u32 length and a marker that stays, above keys yet to come */
    struct list_result page;
    struct item *items; /* by depth */
    unsigned n_items, next;
    unsigned n_changed;
    struct window renames;
    int err; /* of a rename */
};

static uint64_t now_us(const struct drain *d)
{
    return transport_now_us(d->job.op.c->opts.transport);
}

/* --- one key ---------------------------------------------------------------------------------- */

static int check_source(void *ctx, const struct record *source)
{
    const struct item *it = ctx;

    /* Somebody is about to withdraw the claim, and relies on this marker. */
    if (it->stand_in != 0 && source->rdev == it->stand_in)
        return -EEXIST;
    if (it->state == ITEM_LISTED && ballot_cmp(source->version, it->entry.version) != 0)
        return KEY_CHANGED;
    /* Another move has just begun here. The next pass waits until that has withdrawn. */
    return it->state == ITEM_CLEARED && marker_origin(source).number != 0 ? -EBUSY : 0;
}

/* A rename of format 1 that was interrupted has left the file under both names. */
static bool is_copy(const struct record *a, const struct record *b)
{
    return a->rdev == b->rdev && a->mode == b->mode && a->size == b->size &&
           (record_is_tree(b) ? record_generation(a) == record_generation(b)
                              : record_value_id(a) == record_value_id(b));
}

static int edit_target(void *ctx, const struct record *source, const struct record *target,
                       struct record *next)
{
    struct item *it = ctx;
    int err = 0;

    if (record_is_live(target) && !is_copy(source, target)) {
        if (!key_is_marker(it->entry.key) || !is_stand_in_for(source, target))
            return -EEXIST;
        *next = *target;
        return 0;
    }
    if (marker_is_moving(it->entry.key, source)) { /* that move will meet ours, and withdraw */
        err = marker_set_claim(source->attrs, (struct move_claim){0}, &it->attrs);
        next->attrs = buf_span(&it->attrs);
    }
    return err;
}

static bool is_in_kept_directory(const struct drain *d, struct span key)
{
    for (struct cursor c = cursor_of(buf_span(&d->kept_dirs)); cursor_left(&c) > 0;) {
        if (span_has_prefix(key, cursor_bytes(&c, cursor_u32(&c))))
            return true;
    }
    return false;
}

static void keep_directory(struct drain *d, struct span marker)
{
    buf_u32(&d->kept_dirs, (uint32_t)marker.len);
    buf_add_span(&d->kept_dirs, marker);
    if (d->err == 0)
        d->err = d->kept_dirs.err;
}

/* Forgets the directories that end before the next page. */
static int prune_kept_directories(struct drain *d, struct span start_after)
{
    struct buf all = d->kept_dirs;

    d->kept_dirs = (struct buf){0};
    for (struct cursor c = cursor_of(buf_span(&all)); cursor_left(&c) > 0;) {
        struct span marker = cursor_bytes(&c, cursor_u32(&c));

        if (span_has_prefix(start_after, marker))
            keep_directory(d, marker);
    }
    buf_fini(&all);
    return d->err;
}

static void rename_some(struct drain *d);

static void on_renamed(void *arg, struct write_result *res)
{
    struct window_slot *slot = arg;
    struct item *it = slot->item;
    struct drain *d = window_leave(slot);
    bool is_changed = has_source_changed(res->err);

    it->state = is_changed && it->state == ITEM_LISTED ? ITEM_CHANGED : ITEM_DONE;
    d->n_changed += it->state == ITEM_CHANGED;
    d->n_kept += res->err == -EEXIST || res->same_file;
    if (res->err == -EEXIST && key_is_marker(it->entry.key))
        keep_directory(d, it->entry.key);
    if (d->args->wrote != NULL) {
        d->args->wrote(d->args->ctx, it->rename.from, &(struct write_result){.err = -ENOENT});
        d->args->wrote(d->args->ctx, it->rename.to, res);
    }
    /* What is left after a conflict shows in the next pass. */
    if (res->err < 0 && !is_changed && res->err != -EEXIST && res->err != -ENOENT &&
        res->err != -EBUSY && d->err == 0)
        d->err = err_set(&d->job.why, res->err, "%s", res->why.msg);
    if (!d->job.ending)
        rename_some(d);
}

static int start_rename(struct drain *d, struct item *it)
{
    struct window_slot *slot = window_enter(&d->renames, it, it->entry.size);
    struct span key = it->entry.key;
    struct op *op;

    it->stand_in = key_is_marker(key) ? stand_in_number(d->claim_id, key) : 0;
    buf_set(&it->to, d->args->to);
    buf_add(&it->to, key.data + d->args->from.len, key.len - d->args->from.len);
    it->rename = (struct rename_args){.from = key,
                                      .to = buf_span(&it->to),
                                      .check = check_source,
                                      .edit = edit_target,
                                      .ctx = it,
                                      .by = d->args->by,
                                      .in_bulk = true,
                                      .exempt = true};
    op = it->to.err == 0 ? client_rename(d->job.op.c, &it->rename, on_renamed, slot) : NULL;
    if (op != NULL)
        op->reserve = op_reserve_claim(&d->job.op);
    return window_begun(slot, op);
}

/* --- one page --------------------------------------------------------------------------------- */

static bool is_heartbeat_due(const struct drain *d)
{
    return now_us(d) >= d->heartbeat_us + HEARTBEAT_US;
}

/* The renames of one file's names would queue at its home, and could time out there. */
static bool shares_file_with_running(const struct drain *d, const struct item *it)
{
    const struct window_slot *slot = NULL;

    while (it->entry.group != 0 && (slot = window_next(&d->renames, slot)) != NULL) {
        if (((const struct item *)slot->item)->entry.group == it->entry.group)
            return true;
    }
    return false;
}

static bool may_start(const struct drain *d, const struct item *it)
{
    bool same_wave = d->next > 0 && it[-1].depth == it->depth;

    if (d->renames.n == 0)
        return d->n_changed == 0 || same_wave;
    return same_wave && window_has_room(&d->renames, it->entry.size) &&
           !shares_file_with_running(d, it);
}

static void rename_some(struct drain *d)
{
    bool pauses = d->phase == PHASE_RENAME && is_heartbeat_due(d);

    d->phase = PHASE_RENAME;
    while (d->err == 0 && !pauses && d->next < d->n_items && may_start(d, &d->items[d->next])) {
        struct item *it = &d->items[d->next++];

        if (it->state != ITEM_DONE && is_in_kept_directory(d, it->entry.key)) {
            it->state = ITEM_DONE;
            d->n_kept++;
        }
        d->err = it->state != ITEM_DONE ? start_rename(d, it) : 0;
    }
    if (d->renames.n > 0)
        return;
    if (d->err < 0) {
        job_finish(&d->job, d->err);
        return;
    }
    d->phase = d->next < d->n_items || d->n_changed > 0 ? PHASE_CHECK_CLAIM : PHASE_LIST;
    job_yield(&d->job);
}

static void resume_renaming(struct drain *d, const struct record *marker, int err,
                            const struct err *why)
{
    d->job.child = NULL;
    if (err == 0 && marker_claim(d->args->from, marker).id != d->claim_id)
        err = CLAIM_LOST;
    if (err < 0 || d->job.ending) {
        job_resume(d, err, why);
        return;
    }
    for (unsigned i = 0; i < d->n_items; i++) {
        if (d->items[i].state == ITEM_CHANGED)
            d->items[i].state = ITEM_CLEARED;
    }
    d->next = d->n_changed = 0;
    op_wake_at(&d->job.op, d->heartbeat_us + KEEPALIVE_AFTER_US);
    rename_some(d);
}

static void on_claim_read(void *arg, struct read_result *res)
{
    resume_renaming(arg, &res->rec.rec, res->err, &res->why);
}

static void on_claim_stored(void *arg, struct write_result *res)
{
    resume_renaming(arg, &res->rec.rec, res->err, &res->why);
}

static int heartbeat_edit(void *ctx, const struct record *cur, struct value cur_value,
                          struct draft *next)
{
    const struct drain *d = ctx;

    (void)cur_value;
    next->same_value = true;
    return marker_claim(d->args->from, cur).id == d->claim_id ? 0 : CLAIM_LOST;
}

static struct op *store_claim(struct drain *d, write_done_fn *done)
{
    struct write_args args = {
        .key = d->args->from, .edit = heartbeat_edit, .ctx = d, .unqueued = true};

    return client_write(d->job.op.c, &args, done, d);
}

static void check_claim(struct drain *d)
{
    struct read_args read = {.key = d->args->from};

    if (is_heartbeat_due(d)) {
        d->heartbeat_us = now_us(d);
        job_await(&d->job, store_claim(d, on_claim_stored));
    } else {
        job_await(&d->job, client_read(d->job.op.c, &read, on_claim_read, d));
    }
}

static void on_kept_alive(void *arg, struct write_result *res)
{
    (void)res; /* no rename starts before the next check */
    ((struct drain *)arg)->keepalive = NULL;
}

/* A mover that cannot reach all keys lets others take over. */
static void keep_claim_alive(struct drain *d)
{
    struct client *c = d->job.op.c;

    if (d->keepalive == NULL && placement_covers(client_layout(c), client_health(c), health_fit))
        d->keepalive = store_claim(d, on_kept_alive);
    op_wake_at(&d->job.op, now_us(d) + HEARTBEAT_US);
}

/* A subdirectory that is part of another move stays whole only if that move ends first. */
static void await_inner_move(struct drain *d)
{
    while (d->next < d->n_items) {
        const struct entry *e = &d->items[d->next++].entry;

        if (key_is_marker(e->key) && !e->no_xattrs) {
            d->inner.key = e->key;
            job_await(&d->job, client_await_move(d->job.op.c, &d->inner, job_resume, d));
            return;
        }
    }
    d->phase = PHASE_CHECK_CLAIM;
    check_claim(d);
}

/* --- listing ---------------------------------------------------------------------------------- */

static void free_items(struct drain *d)
{
    for (unsigned i = 0; i < d->n_items; i++) {
        buf_fini(&d->items[i].to);
        buf_fini(&d->items[i].attrs);
    }
    free(d->items);
    d->items = NULL;
    d->n_items = d->next = 0;
}

static unsigned depth_of(struct span key)
{
    unsigned depth = 0;

    for (size_t i = 0; i + 1 < key.len; i++)
        depth += key.data[i] == '/';
    return depth;
}

static int by_depth(const void *a, const void *b)
{
    const struct item *x = a, *y = b;

    return x->depth != y->depth ? (x->depth > y->depth) - (x->depth < y->depth)
                                : span_cmp(x->entry.key, y->entry.key);
}

static int take_page(struct drain *d)
{
    struct cursor c = cursor_of(buf_span(&d->page.entries));
    size_t from_len = d->args->from.len;
    struct entry e;
    int got;

    d->items = calloc(d->page.n + 1, sizeof(*d->items));
    if (d->items == NULL)
        return -ENOMEM;
    while ((got = entry_next(&c, &e)) > 0) {
        if (e.key.len - from_len + d->args->to.len > KEY_LEN_MAX)
            return -ENAMETOOLONG;
        if (e.key.len > from_len && d->claim_id != 0)
            d->items[d->n_items++] = (struct item){e, .depth = depth_of(e.key)};
    }
    qsort(d->items, d->n_items, sizeof(*d->items), by_depth);
    d->n_seen += d->n_items;
    return got;
}

static void on_listed(void *arg, struct list_result *res)
{
    struct drain *d = arg;
    int err = res->err;

    list_result_fini(&d->page);
    d->page = *res;
    *res = (struct list_result){0};
    if (err == 0)
        err = take_page(d);
    d->phase = d->n_items > 0 ? PHASE_AWAIT_INNER : PHASE_LIST;
    job_resume(d, err, &d->page.why);
}

static void list_on(struct drain *d)
{
    struct list_args args = {
        .prefix = d->args->from, .may_pause = true, .limit = LIST_LIMIT_DEFAULT};

    free_items(d);
    if (d->page.more) {
        args.start_after = buf_span(&d->page.next);
    } else if (d->n_passes > 0 && (d->n_seen == d->n_kept || d->n_passes == PASSES_MAX)) {
        job_finish(&d->job, d->n_kept > 0 ? -ENOTEMPTY : 0);
        return;
    } else {
        d->n_passes++;
        d->n_seen = d->n_kept = 0;
    }
    if (prune_kept_directories(d, args.start_after) < 0)
        job_finish(&d->job, d->err);
    else
        job_await(&d->job, client_list(d->job.op.c, &args, on_listed, d));
}

/* --- the job ---------------------------------------------------------------------------------- */

static void drain_step(struct job *job)
{
    struct drain *d = (struct drain *)job;

    switch (d->phase) {
    case PHASE_LIST:
        list_on(d);
        break;
    case PHASE_AWAIT_INNER:
        await_inner_move(d);
        break;
    case PHASE_CHECK_CLAIM:
        check_claim(d);
        break;
    case PHASE_RENAME: /* otherwise driven by the renames that end */
        keep_claim_alive(d);
        break;
    }
}

static void drain_finish(struct job *job, int err)
{
    struct drain *d = (struct drain *)job;

    (void)err;
    op_end_now(d->keepalive);
    free_items(d);
    buf_fini(&d->kept_dirs);
    list_result_fini(&d->page);
}

struct op *drain_keys(struct client *c, const struct move_args *args, uint64_t claim_id,
                      op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct drain), OP_OF_RING, drain_step,
                                         drain_finish};
    struct drain *d = job_new_untimed(&type, c, args->from, done, arg);

    if (d == NULL)
        return NULL;
    d->job.window = &d->renames;
    window_init(&d->renames, d, WINDOW_KEYS, WINDOW_BYTES);
    d->args = args;
    d->claim_id = claim_id;
    d->heartbeat_us = now_us(d);
    return &d->job.op;
}

struct op *measure_keys(struct client *c, const struct move_args *args, op_done_fn *done, void *arg)
{
    return drain_keys(c, args, 0, done, arg);
}
