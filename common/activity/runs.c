/* runs.c - keeps each author's runs in order of time, and joins two that a removal bridges. */
#include "common/activity/runs.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/date.h"
#include "common/base/hash.h"
#include "common/base/list.h"
#include "common/base/minmax.h"

struct author {
    struct run_author shown; /* comes first, since a run leads back here by it */
    struct hash_link link;   /* by `stated` alone */
    struct remover stated;
    struct buf runs;      /* of struct run, oldest first */
    struct author *known; /* that has taken its runs; or NULL */
    size_t *places;       /* after runs_finish(): of each run in runs.all */
};

void run_author_of(const struct trash_event *e, struct run_author *out)
{
    bool has_expired = e->removal.kind == REMOVAL_EXPIRED;
    const struct label *label = &out->peer.label;

    out->who = has_expired ? (struct remover){0} : e->removal.who;
    out->is_known =
        actor_decode(has_expired ? (struct span){0} : e->author, &out->peer, &out->actor);
    if (has_expired) {
        out->actor.kind = CLIENT_EXPIRY;
        out->is_known = true;
    } else if (out->actor.kind == CLIENT_KVCTL && out->who.pid == 0) {
        out->who = (struct remover){out->who.client, label->uid, label->pid, "kvctl"};
    }
}

/* --- authors ---------------------------------------------------------------------------------- */

static struct remover stated_by(const struct trash_event *e)
{
    return e->removal.kind == REMOVAL_EXPIRED ? (struct remover){0} : e->removal.who;
}

static uint64_t hash_of(const struct remover *who)
{
    return hash_fmix64(who->client ^ hash_fmix64(who->uid)) ^ hash_xxh3(span_str(who->program));
}

/* Steps through the authors that have stated this. */
static struct author *next_author(const struct runs *r, const struct remover *stated,
                                  struct author *after)
{
    struct hash_link *at = after != NULL ? &after->link : NULL;
    struct hash_table authors = r->authors; /* a search changes nothing */

    while ((at = hash_table_find(&authors, hash_of(stated), at)) != NULL)
        if (remover_is_same(&container_of(at, struct author, link)->stated, stated))
            return container_of(at, struct author, link);
    return NULL;
}

static struct author *find_author(const struct runs *r, const struct remover *stated,
                                  const struct run_author *shown)
{
    struct author *a = NULL;

    while ((a = next_author(r, stated, a)) != NULL)
        if (a->shown.is_known == shown->is_known &&
            actor_id(&a->shown.actor) == actor_id(&shown->actor))
            break;
    return a;
}

static struct author *add_author(struct runs *r, const struct remover *stated,
                                 const struct run_author *shown)
{
    struct author *a = malloc(sizeof(*a));

    if (a == NULL)
        return NULL;
    *a = (struct author){.shown = *shown, .stated = *stated};
    a->shown.actor.peer = &a->shown.peer;
    hash_table_add(&r->authors, &a->link, hash_of(stated));
    return a;
}

static struct run *runs_of(const struct author *a)
{
    return (struct run *)(void *)a->runs.data;
}

static size_t n_runs_of(const struct author *a)
{
    return a->runs.len / sizeof(struct run);
}

/* Returns the first of its runs that ends at most a pause before this time, or their number. */
static size_t place_of(const struct author *a, uint64_t time_us)
{
    size_t low = 0, high = n_runs_of(a);

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (runs_of(a)[middle].last_us + RUN_PAUSE_US < time_us)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* --- joining ---------------------------------------------------------------------------------- */

static void run_fini(struct run *run)
{
    for (struct run_part *p = run->parts; p < run->parts + N_REMOVAL_KINDS; p++) {
        buf_fini(&p->shared);
        buf_fini(&p->to);
    }
}

static void narrow(struct buf *shared, struct span other)
{
    size_t len = 0;

    if (span_eq(buf_span(shared), other))
        return;
    for (size_t i = 0; i < shared->len && i < other.len && shared->data[i] == other.data[i]; i++)
        if (other.data[i] == '/')
            len = i + 1;
    shared->len = len;
}

static void join_part(struct run_part *to, struct run_part *from)
{
    if (to->n_keys == 0) {
        *to = *from;
        *from = (struct run_part){0};
    } else if (from->n_keys > 0) {
        to->n_keys += from->n_keys;
        to->n_kept += from->n_kept;
        to->n_bytes += from->n_bytes;
        to->n_doubtful += from->n_doubtful;
        to->n_linked += from->n_linked;
        to->first_us = min_u64(to->first_us, from->first_us);
        to->last_us = max_u64(to->last_us, from->last_us);
        narrow(&to->shared, buf_span(&from->shared));
        narrow(&to->to, buf_span(&from->to));
    }
}

/* Takes what `from` owns. */
static void join(struct run *to, struct run *from)
{
    to->has_many_pids |= from->has_many_pids || from->pid != to->pid;
    if (from->first_us < to->first_us)
        to->pid = from->pid;
    to->first_us = min_u64(to->first_us, from->first_us);
    to->last_us = max_u64(to->last_us, from->last_us);
    for (unsigned kind = 0; kind < N_REMOVAL_KINDS; kind++)
        join_part(&to->parts[kind], &from->parts[kind]);
    run_fini(from);
}

/* Takes what the run owns, also after an error. 0 or -ENOMEM. */
static int insert(struct author *a, struct run *run)
{
    size_t at = place_of(a, run->first_us), end = at, n = n_runs_of(a);

    if (buf_reserve(&a->runs, sizeof(*run)) == NULL) {
        run_fini(run);
        return -ENOMEM;
    }
    while (end < n && runs_of(a)[end].first_us <= run->last_us + RUN_PAUSE_US)
        join(run, &runs_of(a)[end++]);
    memmove(runs_of(a) + at + 1, runs_of(a) + end, (n - end) * sizeof(*run));
    run->author = &a->shown;
    runs_of(a)[at] = *run;
    a->runs.len = (at + 1 + n - end) * sizeof(*run);
    return 0;
}

bool removal_is_in_doubt(const struct trash_event *e, const struct run_author *author)
{
    return e->is_doubtful || e->fate == TRASH_UNPROVEN || !author->is_known;
}

int runs_add(struct runs *r, const struct trash_event *e)
{
    struct remover stated = stated_by(e);
    struct run run = {.first_us = e->time_us, .last_us = e->time_us};
    struct run_part *part = &run.parts[e->removal.kind];
    struct run_author shown;
    struct author *a;

    run_author_of(e, &shown);
    a = find_author(r, &stated, &shown);
    if (a == NULL && (a = add_author(r, &stated, &shown)) == NULL)
        return -ENOMEM;
    run.pid = shown.who.pid;
    *part = (struct run_part){.n_keys = 1,
                              .n_kept = e->fate == TRASH_KEPT,
                              .n_bytes = e->fate == TRASH_KEPT ? e->entry->size : 0,
                              .n_doubtful = removal_is_in_doubt(e, &shown),
                              .n_linked = e->group != 0,
                              .first_us = e->time_us,
                              .last_us = e->time_us};
    if (buf_set(&part->shared, e->name) == 0 &&
        (e->entry == NULL || buf_set(&part->to, e->entry->to) == 0))
        return insert(a, &run);
    run_fini(&run);
    return -ENOMEM;
}

/* --- the end ---------------------------------------------------------------------------------- */

static struct author *author_at(struct hash_link *at)
{
    return container_of(at, struct author, link);
}

static int adopt(struct runs *r, struct author *unknown)
{
    struct author *a = NULL, *known = NULL;
    int err = 0;

    while (unknown->stated.client != 0 && (a = next_author(r, &unknown->stated, a)) != NULL) {
        if (a->shown.is_known && known != NULL)
            return 0;
        known = a->shown.is_known ? a : known;
    }
    unknown->known = known;
    while (known != NULL && err == 0 && unknown->runs.len > 0) {
        unknown->runs.len -= sizeof(struct run);
        err = insert(known, &runs_of(unknown)[n_runs_of(unknown)]);
    }
    return err;
}

static int by_time(const void *a, const void *b)
{
    const struct run *x = a, *y = b;

    return x->first_us != y->first_us ? (x->first_us < y->first_us ? -1 : 1)
                                      : (x->last_us > y->last_us) - (x->last_us < y->last_us);
}

int runs_finish(struct runs *r)
{
    struct hash_link *at = NULL;
    size_t n = 0;
    int err = 0;

    while (err == 0 && (at = hash_table_next(&r->authors, at)) != NULL)
        err = author_at(at)->shown.is_known ? 0 : adopt(r, author_at(at));
    while (err == 0 && (at = hash_table_next(&r->authors, at)) != NULL) {
        n += n_runs_of(author_at(at));
        author_at(at)->places = calloc(n_runs_of(author_at(at)) + 1, sizeof(size_t));
        err = author_at(at)->places != NULL ? 0 : -ENOMEM;
    }
    if (err < 0 || (r->all = calloc(n + 1, sizeof(*r->all))) == NULL)
        return -ENOMEM;
    while ((at = hash_table_next(&r->authors, at)) != NULL) /* the copies borrow their names */
        for (size_t i = 0; i < n_runs_of(author_at(at)); i++)
            r->all[r->n++] = runs_of(author_at(at))[i];
    qsort(r->all, r->n, sizeof(*r->all), by_time);
    for (size_t i = 0; i < r->n; i++) {
        const struct author *a = (const void *)r->all[i].author;

        a->places[place_of(a, r->all[i].first_us)] = i;
    }
    return 0;
}

const struct run *runs_find(const struct runs *r, const struct trash_event *e)
{
    struct remover stated = stated_by(e);
    struct run_author shown;
    const struct author *a;
    size_t at;

    run_author_of(e, &shown);
    a = find_author(r, &stated, &shown);
    if (a == NULL && !shown.is_known) /* a later scan may lack the copy that has the author */
        a = next_author(r, &stated, NULL);
    if (a != NULL && a->known != NULL)
        a = a->known;
    if (a == NULL || (at = place_of(a, e->time_us)) == n_runs_of(a) ||
        e->time_us < runs_of(a)[at].first_us || e->time_us > runs_of(a)[at].last_us)
        return NULL;
    return &r->all[a->places[at]];
}

void runs_fini(struct runs *r)
{
    for (struct hash_link *at = hash_table_next(&r->authors, NULL), *next; at != NULL; at = next) {
        struct author *a = author_at(at);

        next = hash_table_next(&r->authors, at);
        for (size_t i = 0; i < n_runs_of(a); i++)
            run_fini(&runs_of(a)[i]);
        buf_fini(&a->runs);
        free(a->places);
        free(a);
    }
    hash_table_fini(&r->authors);
    free(r->all);
    *r = (struct runs){0};
}

/* --- showing them ----------------------------------------------------------------------------- */

bool removal_is_shown(const struct trash_event *e, const struct trash_reach *reach)
{
    return e->removal.kind != REMOVAL_NONE && e->time_us >= reach->begins_us &&
           e->fate != TRASH_REPEATED && (e->group == 0 || e->removal.kind != REMOVAL_DELETED);
}

static void field_time(struct json *j, const char *name, uint64_t time_us)
{
    char text[LIST_DATE_LEN];

    list_date((int64_t)min_u64(time_us, INT64_MAX / 1000) * 1000, text);
    field_text(j, name, text);
}

void reach_json(struct json *j, const struct trash_reach *reach)
{
    field_time(j, "logs_begin", reach->begins_us);
    field_number(j, "lost_entries", reach->n_damaged);
}

static void begin_object(struct json *j, uint64_t time_us, enum removal_kind kind,
                         const struct run_author *author, uint32_t pid)
{
    const struct remover *who = &author->who;

    json_begin(j, '{');
    field_time(j, "time", time_us);
    field_text(j, "action", removal_verb(kind));
    actor_json(j, &author->actor);
    field_number_if(j, "uid", pid != 0 && who->uid != UINT32_MAX, who->uid);
    field_number_if(j, "pid", pid != 0, pid);
    field_text_if(j, "program", who->program[0] != '\0', who->program);
}

void removal_json(struct json *j, const struct trash_event *e, const struct run_author *author)
{
    struct run_author own;

    run_author_of(e, &own);
    begin_object(j, e->time_us, e->removal.kind, author, own.who.pid);
    json_field_key(j, "key", e->name);
    if (e->entry != NULL && e->entry->to.len > 0)
        json_field_key(j, "to", key_placed_as(e->entry->to));
    field_flag(j, "linked", e->group != 0);
    field_flag(j, "doubtful", removal_is_in_doubt(e, &own));
    json_end(j, '}');
}

void run_json(struct json *j, const struct run *run, enum removal_kind kind, const char *undo)
{
    const struct run_part *part = &run->parts[kind];
    uint64_t tag = hash_fmix64(actor_id(&run->author->actor) + kind) ^ hash_of(&run->author->who);
    char id[64];

    (void)snprintf(id, sizeof(id), "%012" PRIx64 "-%" PRIu64 "-%" PRIu64, tag >> 16, part->first_us,
                   part->last_us - part->first_us);
    begin_object(j, part->first_us, kind, run->author, run->pid);
    field_time(j, "last_time", part->last_us);
    field_text(j, "run", id);
    json_field_key(j, "path", buf_span(&part->shared));
    if (part->to.len > 0)
        json_field_key(j, "to", key_placed_as(buf_span(&part->to)));
    field_number(j, "keys", part->n_keys);
    field_number(j, "kept_keys", part->n_kept);
    field_number(j, "doubtful_keys", part->n_doubtful);
    field_number(j, "linked_keys", part->n_linked);
    if (undo != NULL)
        field_text(j, "restore", undo);
    json_end(j, '}');
}
