/* tracker.c - a table of the keys that are pending, were reported lately, or have hard links. */
#include "ctl/watch/tracker.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/base/hash_table.h"
#include "common/base/window.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/rename_note.h"

#define N_READS 64u
#define BYTES_MAX (64u << 20)
#define READ_TIMEOUT_MS 3000u
#define FIRST_READ_US 20000u /* an earlier read would compete with the write that it is about */
#define RETRY_US 500000u
#define GIVE_UP_US 30000000u

enum { STATE_UNKNOWN, STATE_DELETED }; /* any other state is a hash of the file */

/* The oldest and newest versions that were notified and are not confirmed yet. {0}: none. */
struct awaited {
    struct ballot first, last;
};

struct tracked {
    struct hash_link by_key, by_group;
    struct list link;
    struct awaited name; /* of the key's own record */
    struct awaited file; /* of the record that holds its file, if that has hard links */
    uint64_t group;      /* of that file, or 0 */
    uint64_t state;      /* as last confirmed */
    uint64_t stable_us;  /* when that state may be reported; 0: it is not held back */
    uint64_t due_us, give_up_us;
    size_t key_len;
    uint8_t key[];
};

struct key_read {
    struct read_args args;
    struct read_result res;
    struct window_slot *slot;
};

struct tracker {
    struct tracker_opts opts;
    struct hash_table keys, groups;
    /* Each key is in one of these, oldest first, except while it is read. */
    struct list fresh, retried, held_back, idle;
    size_t n_bytes;
    bool knows_links; /* every key of the prefix that has hard links is in the table */
    bool has_missed;
    struct list_result scan; /* its last page; `more` is set while a scan is under way */
    uint64_t batch_us;       /* when the current reads began */
    struct window window;
    struct key_read reads[N_READS];
};

/* --- the table -------------------------------------------------------------------------------- */

static struct span key_of(const struct tracked *k)
{
    return span_of(k->key, k->key_len);
}

static struct tracked *oldest(const struct list *queue)
{
    return list_empty(queue) ? NULL : container_of(queue->next, struct tracked, link);
}

static void set_group(struct tracker *t, struct tracked *k, uint64_t group)
{
    if (k->group == group)
        return;
    if (k->group != 0)
        hash_table_remove(&t->groups, &k->by_group);
    if (group != 0)
        hash_table_add(&t->groups, &k->by_group, group);
    k->group = group;
    k->file = (struct awaited){0};
}

/* Drops idle keys until the table has at most so many bytes. False: too many keys are pending. */
static bool shrink(struct tracker *t, size_t n_bytes)
{
    for (struct list *at = t->idle.next; at != &t->idle && t->n_bytes > n_bytes;) {
        struct tracked *k = container_of(at, struct tracked, link);

        at = at->next;
        if (k->group != 0)
            t->knows_links = false;
        set_group(t, k, 0);
        hash_table_remove(&t->keys, &k->by_key);
        list_remove(&k->link);
        t->n_bytes -= sizeof(*k) + k->key_len;
        free(k);
    }
    return t->n_bytes <= n_bytes;
}

/* Finds or adds a key. NULL: there is no room, which counts as a miss. */
static struct tracked *track(struct tracker *t, struct span key)
{
    uint64_t hash = hash_xxh3(key);
    struct tracked *k;

    for (struct hash_link *at = NULL; (at = hash_table_find(&t->keys, hash, at)) != NULL;) {
        k = container_of(at, struct tracked, by_key);
        if (span_eq(key_of(k), key))
            return k;
    }
    k = shrink(t, BYTES_MAX) ? calloc(1, sizeof(*k) + key.len) : NULL;
    if (k == NULL) {
        t->has_missed = true;
        return NULL;
    }
    k->key_len = key.len;
    memcpy(k->key, key.data, key.len);
    hash_table_add(&t->keys, &k->by_key, hash);
    list_insert(&t->idle, &k->link);
    t->n_bytes += sizeof(*k) + key.len;
    return k;
}

struct tracker *tracker_new(struct tracker_opts opts)
{
    struct tracker *t = malloc(sizeof(*t));

    if (t == NULL)
        return NULL;
    *t = (struct tracker){.opts = opts};
    list_init(&t->fresh);
    list_init(&t->retried);
    list_init(&t->held_back);
    list_init(&t->idle);
    window_init(&t->window, NULL, N_READS, 0);
    return t;
}

void tracker_free(struct tracker *t)
{
    list_splice(&t->idle, &t->fresh);
    list_splice(&t->idle, &t->retried);
    list_splice(&t->idle, &t->held_back);
    (void)shrink(t, 0);
    list_result_fini(&t->scan);
    free(t);
}

bool tracker_has_missed(const struct tracker *t)
{
    return t->has_missed;
}

void tracker_note_gap(struct tracker *t)
{
    (void)shrink(t, 0);
    for (struct hash_link *at = NULL; (at = hash_table_next(&t->keys, at)) != NULL;)
        container_of(at, struct tracked, by_key)->state = STATE_UNKNOWN;
    t->knows_links = t->has_missed = false;
    list_result_fini(&t->scan);
    t->scan = (struct list_result){.more = t->opts.scans};
}

/* --- notifications ---------------------------------------------------------------------------- */

static bool is_pending(const struct tracked *k)
{
    return !ballot_is_none(k->name.last) || !ballot_is_none(k->file.last);
}

static void await(struct tracker *t, struct tracked *k, struct awaited *a, struct ballot version)
{
    uint64_t now_us = clock_now_us();

    if (!is_pending(k) || k->due_us > now_us + FIRST_READ_US) {
        k->due_us = now_us + FIRST_READ_US;
        list_move(&t->fresh, &k->link);
    }
    k->give_up_us = now_us + GIVE_UP_US;
    if (ballot_is_none(a->first) || ballot_cmp(version, a->first) < 0)
        a->first = version;
    a->last = ballot_max(a->last, version);
}

void tracker_note_key(struct tracker *t, struct span key, struct ballot version)
{
    struct tracked *k = track(t, key);

    if (k != NULL)
        await(t, k, &k->name, version);
}

static void track_links(struct tracker *t, struct span entries)
{
    struct cursor c = cursor_of(entries);
    struct tracked *k;
    struct entry e;

    while (entry_next(&c, &e) == 1)
        if (e.group != 0 && (k = track(t, e.key)) != NULL && k->group == 0)
            set_group(t, k, e.group);
}

/* A file does not record its names, so only a listing finds those that predate the watch. */
static void find_links(struct tracker *t)
{
    struct list_args args = {.prefix = t->opts.prefix, .limit = LIST_LIMIT_MAX, .may_pause = true};
    struct list_result page = {.more = true};

    t->knows_links = true;
    while (page.more && t->knows_links) {
        struct list_result next = {0};

        args.start_after = buf_span(&page.next);
        if (cluster_list(t->opts.cluster, &args, NULL, &next) == 0)
            track_links(t, buf_span(&next.entries));
        else
            t->knows_links = false;
        list_result_fini(&page);
        page = next;
    }
    list_result_fini(&page);
    t->has_missed |= !t->knows_links;
}

void tracker_note_link(struct tracker *t, uint64_t group, struct ballot version)
{
    if (!t->knows_links && !t->has_missed)
        find_links(t);
    for (struct hash_link *at = NULL; (at = hash_table_find(&t->groups, group, at)) != NULL;) {
        struct tracked *k = container_of(at, struct tracked, by_group);

        await(t, k, &k->file, version);
    }
}

/* An entry has the version of its file, which is the key's own unless that has hard links. */
static void await_entries(struct tracker *t, struct span entries)
{
    struct cursor c = cursor_of(entries);
    struct tracked *k;
    struct entry e;

    track_links(t, entries);
    while (entry_next(&c, &e) == 1)
        if (!(e.flags & ENTRY_DAMAGED) && (k = track(t, e.key)) != NULL)
            await(t, k, &k->file, e.version);
}

void tracker_scan(struct tracker *t)
{
    struct list_args args = {.prefix = t->opts.prefix,
                             .start_after = buf_span(&t->scan.next),
                             .limit = LIST_LIMIT_DEFAULT,
                             .may_pause = true,
                             .as_keys = true};
    struct list_result page = {0};

    /* A scan must not fill the table, because that would cause the next gap. */
    if (!t->scan.more || !shrink(t, BYTES_MAX / 2))
        return;
    if (cluster_list(t->opts.cluster, &args, NULL, &page) < 0) {
        list_result_fini(&page);
        return;
    }
    await_entries(t, buf_span(&page.entries));
    list_result_fini(&t->scan);
    t->scan = page;
}

/* --- confirming ------------------------------------------------------------------------------- */

/* True if a quorum's version confirms at least one of those awaited. */
static bool confirm(struct awaited *a, struct ballot version)
{
    if (ballot_is_none(a->first) || ballot_cmp(version, a->first) < 0)
        return false;
    if (ballot_cmp(version, a->last) >= 0)
        *a = (struct awaited){0};
    return true;
}

static void hold_back(const struct tracker *t, struct tracked *k)
{
    k->stable_us = clock_now_us() + t->opts.settle_us;
}

static void report_if_stable(struct tracker *t, struct tracked *k, const struct record *rec)
{
    uint64_t state = hash_fmix64(record_generation(rec)) ^ record_value_id(rec);

    if (key_is_marker(key_of(k)) || (rec->mode != 0 && !S_ISREG(rec->mode))) {
        k->stable_us = 0;
    } else if (state != k->state) {
        hold_back(t, k);
    } else if (k->stable_us != 0 && k->stable_us <= t->batch_us) {
        k->stable_us = 0;
        t->opts.report(t->opts.arg, key_of(k), rec);
    }
    k->state = state;
}

static void report(struct tracker *t, struct tracked *k, const struct record *rec)
{
    struct record shown = key_is_soft_deleted(key_of(k), rec->mode) ? record_tombstone(rec) : *rec;
    uint64_t state;

    if (t->opts.settle_us > 0 && record_is_live(&shown)) {
        report_if_stable(t, k, &shown);
        return;
    }
    k->stable_us = 0;
    if (key_is_marker(key_of(k))) /* mounts touch a directory whenever its entries change */
        shown.mtime_ns = shown.ctime_ns = 0;
    state = record_is_live(&shown) ? record_state_id(&shown) : STATE_DELETED;
    if (state != k->state)
        t->opts.report(t->opts.arg, key_of(k), &shown);
    k->state = state;
}

/* name: the key's record as it is stored. file: the same after following an alias. */
static void take_records(struct tracker *t, struct tracked *k, const struct record *name,
                         const struct record *file)
{
    bool changed = confirm(&k->name, name->version);

    changed |= confirm(&k->file, file->version);
    changed |= k->group != 0 && k->group != file->links.group;
    set_group(t, k, file->links.group);
    if (changed || k->stable_us != 0)
        report(t, k, file);
}

static void take_stored(struct tracker *t, struct tracked *k, const struct record *stored)
{
    struct read_args args = {.key = key_of(k), .timeout_ms = READ_TIMEOUT_MS};
    struct read_result res = {0};
    struct note intent;
    bool is_leaving = record_intent(stored, &intent);

    if (!is_leaving && !record_is_alias(stored)) {
        take_records(t, k, stored, stored);
        return;
    }
    /* The source of a rename stays pending until that is decided. */
    if (cluster_read(t->opts.cluster, &args, NULL, &res) == 0 &&
        !(is_leaving && record_is_live(&res.rec.rec)))
        take_records(t, k, stored, &res.rec.rec);
    else if (res.err == -EACCES && !is_leaving) /* a link to a file beyond the token's prefix */
        take_records(t, k, stored, stored);
    read_result_fini(&res);
}

static void on_read(void *arg, struct read_result *res)
{
    struct key_read *r = arg;

    r->res = *res;
    *res = (struct read_result){0};
    window_post(r->slot);
}

static void start_reads(struct tracker *t, struct list *queue, unsigned n_max)
{
    struct tracked *k;

    while (t->window.n < n_max && (k = oldest(queue)) != NULL && k->due_us <= t->batch_us) {
        struct window_slot *slot = window_enter(&t->window, k, 0);
        struct key_read *r = &t->reads[slot->index];
        int rc;

        list_remove(&k->link);
        r->slot = slot;
        r->args = (struct read_args){.key = key_of(k), .raw = true, .timeout_ms = READ_TIMEOUT_MS};
        rc = cluster_read_async(t->opts.cluster, &r->args, on_read, r);
        if (rc < 0)
            on_read(r, &(struct read_result){.err = rc});
    }
}

static void requeue(struct tracker *t, struct tracked *k)
{
    /* The read failed. An outage stalls the writer too, so it does not count as quiet time. */
    if (k->stable_us != 0 && k->stable_us <= t->batch_us)
        hold_back(t, k);
    if (is_pending(k)) {
        k->due_us = clock_now_us() + RETRY_US;
        list_insert(&t->retried, &k->link);
    } else {
        k->due_us = k->stable_us;
        list_insert(k->stable_us != 0 ? &t->held_back : &t->idle, &k->link);
    }
}

static void finish_read(struct tracker *t)
{
    struct key_read *r = &t->reads[window_await(&t->window)];
    struct tracked *k = r->slot->item;

    if (r->res.err == 0)
        take_stored(t, k, &r->res.rec.rec);
    read_result_fini(&r->res);
    if (is_pending(k) && k->due_us > k->give_up_us) {
        k->name = k->file = (struct awaited){0};
        t->has_missed = true;
    }
    requeue(t, k);
}

bool tracker_confirm(struct tracker *t)
{
    bool is_busy;

    t->batch_us = clock_now_us();
    start_reads(t, &t->retried, N_READS / 2);
    start_reads(t, &t->held_back, N_READS * 3 / 4);
    start_reads(t, &t->fresh, N_READS);
    is_busy = t->window.n >= N_READS / 2;
    while (t->window.n > 0)
        finish_read(t);
    return is_busy;
}
