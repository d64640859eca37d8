/*
 * merged_log.c - the entries of one key and write id are one event. Its actor is the one that a
 * door names, or else the sender of the lowest ballot: higher ones come from whoever has settled
 * the key.
 */
#include "common/activity/merged_log.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/date.h"
#include "common/base/hash.h"
#include "common/base/id_map.h"
#include "common/base/list.h"
#include "common/base/minmax.h"
#include "common/base/text.h"

struct known_actor {
    struct hash_link link;
    struct actor actor;
    struct peer peer;
};

struct logged_write {
    struct hash_link link;
    struct deletion_event event;
    enum deletion_source source; /* of event.actor, as is the next */
    struct ballot version;
    unsigned n_replicas, last_replica;
    bool is_acknowledged; /* to a door */
    bool is_claim;
    bool is_disputed; /* two clients have sent that version, and it has no signature */
    struct buf to;
    uint8_t key[];
};

/* --- entries ---------------------------------------------------------------------------------- */

static const struct actor *intern_actor(struct merged_log *m, const struct actor *a)
{
    uint64_t id = actor_id(a);
    struct hash_link *link = hash_table_find(&m->actors, id, NULL);
    struct known_actor *k;

    if (link != NULL)
        return &container_of(link, struct known_actor, link)->actor;
    k = malloc(sizeof(*k));
    if (k == NULL)
        return NULL;
    *k = (struct known_actor){.actor = *a, .peer = *a->peer};
    k->actor.peer = &k->peer;
    if (a->kind == CLIENT_NODE) /* they count as one */
        k->actor = *actor_self();
    hash_table_add(&m->actors, &k->link, id);
    return &k->actor;
}

static struct logged_write *find_write(struct merged_log *m, const struct deletion_entry *e)
{
    uint64_t hash = hash_xxh3(e->key) ^ e->id;
    struct logged_write *w;

    for (struct hash_link *at = NULL; (at = hash_table_find(&m->writes, hash, at)) != NULL;) {
        w = container_of(at, struct logged_write, link);
        if (span_eq(w->event.key, e->key))
            return w;
    }
    w = malloc(sizeof(*w) + e->key.len);
    if (w == NULL)
        return NULL;
    *w = (struct logged_write){.event = {.time_us = UINT64_MAX, .key = {w->key, e->key.len}}};
    memcpy(w->key, e->key.data, e->key.len);
    hash_table_add(&m->writes, &w->link, hash);
    return w;
}

static bool is_door(enum deletion_source source)
{
    return source == SOURCE_DOOR || source == SOURCE_DOOR_DOUBT;
}

static unsigned credit_of(enum deletion_source source)
{
    return is_door(source) ? 2 : source != SOURCE_PASSED_ON;
}

static bool knows_actor_better(const struct deletion_entry *e, const struct logged_write *w)
{
    if (w->event.actor == NULL || credit_of(e->source) != credit_of(w->source))
        return w->event.actor == NULL || credit_of(e->source) > credit_of(w->source);
    if ((e->kind == DELETION_UNSEEN) != (w->event.kind == DELETION_UNSEEN) &&
        ballot_cmp(e->version, w->version) == 0)
        return e->kind != DELETION_UNSEEN; /* only that replica can recognize an expiry */
    return ballot_cmp(e->version, w->version) < 0;
}

static int add_entry(struct merged_log *m, unsigned node, const struct deletion_entry *e)
{
    const struct actor *actor = intern_actor(m, &e->actor);
    struct logged_write *w = actor != NULL ? find_write(m, e) : NULL;

    if (w == NULL)
        return -ENOMEM;
    if (w->event.actor != NULL && w->event.actor != actor && e->source == SOURCE_REPLICA &&
        w->source == SOURCE_REPLICA && ballot_cmp(e->version, w->version) == 0 &&
        actor->kind != CLIENT_EXPIRY && w->event.actor->kind != CLIENT_EXPIRY)
        w->is_disputed |= strcmp(actor_name(actor).text, actor_name(w->event.actor).text) != 0;
    if (knows_actor_better(e, w)) {
        w->event.actor = actor;
        w->event.process = e->process;
        w->source = e->source;
        w->version = e->version;
    }
    w->event.time_us = min_u64(w->event.time_us, e->time_us);
    w->event.latest_us =
        max_u64(w->event.latest_us, e->source != SOURCE_PASSED_ON ? e->time_us : w->event.time_us);
    w->is_claim |= e->source == SOURCE_CLAIM;
    w->is_acknowledged |= e->source == SOURCE_DOOR;
    if (!is_door(e->source) && (w->n_replicas == 0 || w->last_replica != node)) {
        w->n_replicas++;
        w->last_replica = node;
    }
    if (e->kind <= w->event.kind)
        return 0;
    w->event.kind = e->kind;
    return buf_set(&w->to, e->to);
}

int merged_log_add(struct merged_log *m, unsigned node, struct span response, struct log_page *page)
{
    struct deletion_memory memory = {0};
    int err = 0;

    if (!log_page_decode(text_until(&response, '\n'), page))
        return -EBADMSG;
    m->begins_us = max_u64(m->begins_us, page->begins_us);
    m->n_lost += page->n_lost;
    while (err == 0 && response.len > 0) {
        struct deletion_entry e;

        err = deletion_decode(text_until(&response, '\n'), &memory, &e);
        if (err == 0 && e.kind == DELETION_LOSS)
            m->n_lost += e.id;
        else if (err == 0)
            err = add_entry(m, node, &e);
    }
    deletion_memory_fini(&memory);
    return err;
}

/* --- events ----------------------------------------------------------------------------------- */

static int compare_times(const struct deletion_event *a, const struct deletion_event *b)
{
    if (a->time_us != b->time_us)
        return a->time_us < b->time_us ? -1 : 1;
    return span_cmp(a->key, b->key);
}

static int by_time(const void *a, const void *b)
{
    return compare_times(a, b);
}

static int by_key(const void *a, const void *b)
{
    const struct deletion_event *x = &(*(struct logged_write *const *)a)->event;
    const struct deletion_event *y = &(*(struct logged_write *const *)b)->event;
    int order = span_cmp(x->key, y->key);

    return order != 0 ? order : compare_times(x, y);
}

/*
 * A door logs the write that decides: that of a linked file's home, or of a rename's target. The
 * replicas log a later one, which clears the name. True if these are two such halves.
 */
static bool completes(const struct logged_write *removal, const struct logged_write *door)
{
    return door->is_acknowledged && door->n_replicas == 0 && !is_door(removal->source) &&
           removal->event.kind == door->event.kind &&
           span_eq(removal->event.key, door->event.key) &&
           (removal->event.actor->kind == CLIENT_NODE || removal->source == SOURCE_PASSED_ON);
}

static void drop_second_halves(struct logged_write **writes, size_t n)
{
    for (size_t i = 0; i + 1 < n; i++) {
        bool is_first = completes(writes[i], writes[i + 1]);

        if (!is_first && !completes(writes[i + 1], writes[i]))
            continue;
        writes[is_first ? i : i + 1]->event.kind = DELETION_UNSEEN;
        i++;
    }
}

/* A claim takes the place of the readers' tombstones before it. Returns how many writes remain. */
static size_t drop_claimed(struct logged_write **writes, size_t n)
{
    size_t n_kept = 0;

    for (size_t i = 0; i < n; i++) {
        while (writes[i]->is_claim && n_kept > 0 &&
               writes[n_kept - 1]->source == SOURCE_PASSED_ON &&
               span_eq(writes[n_kept - 1]->event.key, writes[i]->event.key))
            n_kept--;
        writes[n_kept++] = writes[i];
    }
    return n_kept;
}

static int make_events(struct merged_log *m, const struct layout *l, uint64_t since_us)
{
    struct logged_write **writes = calloc(m->writes.n + 1, sizeof(struct logged_write *));
    unsigned majority = ring_n_replicas(l->ring) / 2 + 1;
    size_t n = 0;

    m->events = calloc(m->writes.n + 1, sizeof(*m->events));
    if (writes == NULL || m->events == NULL) {
        free((void *)writes);
        return -ENOMEM;
    }
    for (struct hash_link *at = NULL; (at = hash_table_next(&m->writes, at)) != NULL;)
        writes[n++] = container_of(at, struct logged_write, link);
    qsort((void *)writes, n, sizeof(struct logged_write *), by_key);
    n = drop_claimed(writes, n);
    drop_second_halves(writes, n);
    for (size_t i = 0; i < n; i++) {
        struct logged_write *w = writes[i];

        if (w->event.kind == DELETION_UNSEEN || w->event.latest_us < since_us ||
            (w->n_replicas == 0 && !w->is_acknowledged))
            continue;
        w->event.to = buf_span(&w->to);
        w->event.is_doubtful = w->source == SOURCE_PASSED_ON ||
                               (w->is_disputed && !is_door(w->source)) ||
                               (!w->is_acknowledged && w->n_replicas < majority);
        m->events[m->n_events++] = w->event;
    }
    free((void *)writes);
    qsort(m->events, m->n_events, sizeof(*m->events), by_time);
    return 0;
}

/* --- runs ------------------------------------------------------------------------------------- */

static uint64_t process_id(const struct deletion_event *e)
{
    uint64_t process = (uint64_t)e->process.uid << 32 | e->process.pid;

    return hash_fmix64(hash_fmix64(actor_id(e->actor) + e->kind) ^ process);
}

uint64_t deletion_tag(const struct deletion_event *e)
{
    return process_id(e) >> 16;
}

static struct span shared_directory(struct span a, struct span b)
{
    size_t len = 0;

    for (size_t i = 0; i < a.len && i < b.len && a.data[i] == b.data[i]; i++)
        if (a.data[i] == '/')
            len = i + 1;
    return span_of(a.data, len);
}

static int make_runs(struct merged_log *m)
{
    struct id_map numbers = {0}; /* of the runs, from 1, by their tags */
    int err = 0;

    m->runs = calloc(m->n_events + 1, sizeof(*m->runs));
    if (m->runs == NULL)
        return -ENOMEM;
    for (const struct deletion_event *e = m->events; err == 0 && e < m->events + m->n_events; e++) {
        uint64_t tag = deletion_tag(e), number = id_map_get(&numbers, tag + 1);
        struct deletion_run *run = &m->runs[number != 0 ? number - 1 : m->n_runs++];

        if (number == 0) {
            *run = (struct deletion_run){.first = e, .shared = e->key};
            err = id_map_set(&numbers, tag + 1, m->n_runs);
        } else if (!span_eq(run->shared, e->key)) {
            run->shared = shared_directory(run->shared, e->key);
        }
        run->last_us = max_u64(run->last_us, e->latest_us);
        run->n_keys++;
        run->n_doubtful += e->is_doubtful;
    }
    id_map_fini(&numbers);
    return err;
}

int merged_log_finish(struct merged_log *m, const struct layout *l, uint64_t since_us)
{
    int err = make_events(m, l, since_us);

    return err < 0 ? err : make_runs(m);
}

static void free_write(struct hash_link *link)
{
    struct logged_write *w = container_of(link, struct logged_write, link);

    buf_fini(&w->to);
    free(w);
}

static void free_actor(struct hash_link *link)
{
    free(container_of(link, struct known_actor, link));
}

static void free_all(struct hash_table *t, void (*free_one)(struct hash_link *link))
{
    for (struct hash_link *at = hash_table_next(t, NULL), *next; at != NULL; at = next) {
        next = hash_table_next(t, at);
        free_one(at);
    }
    hash_table_fini(t);
}

void merged_log_fini(struct merged_log *m)
{
    free_all(&m->writes, free_write);
    free_all(&m->actors, free_actor);
    free(m->events);
    free(m->runs);
    *m = (struct merged_log){0};
}

/* --- text ------------------------------------------------------------------------------------- */

struct run_text run_id_text(const struct deletion_run *run)
{
    struct run_text t;

    (void)snprintf(t.text, sizeof(t.text), "%012" PRIx64 "-%" PRIu64 "-%" PRIu64,
                   deletion_tag(run->first), run->first->time_us,
                   run->last_us - run->first->time_us);
    return t;
}

bool run_id_parse(const char *text, struct run_id *out)
{
    struct span rest = span_str(text);
    uint8_t tag[6];
    uint64_t length_us;

    *out = (struct run_id){0};
    if (!text_unhex(text_until(&rest, '-'), tag, sizeof(tag)) ||
        !text_number(text_until(&rest, '-'), BALLOT_TIME_MAX_US, &out->first_us) ||
        !text_number(rest, BALLOT_TIME_MAX_US, &length_us))
        return false;
    for (size_t i = 0; i < sizeof(tag); i++)
        out->tag = out->tag << 8 | tag[i];
    out->last_us = out->first_us + length_us;
    return true;
}

const char *deletion_verb(enum deletion_kind kind)
{
    return kind == DELETION_RENAMED    ? "renamed"
           : kind == DELETION_REPLACED ? "replaced"
                                       : "deleted";
}

static void field_time(struct json *j, const char *name, uint64_t time_us)
{
    char text[LIST_DATE_LEN];

    list_date((int64_t)time_us * 1000, text);
    field_text(j, name, text);
}

void merged_log_json(struct json *j, const struct merged_log *m)
{
    if (m->begins_us != 0) {
        field_time(j, "logs_begin", m->begins_us);
    } else {
        json_key(j, "logs_begin");
        json_none(j);
    }
    field_number(j, "lost_entries", m->n_lost);
}

static void begin_object(struct json *j, const struct deletion_event *e)
{
    json_begin(j, '{');
    field_time(j, "time", e->time_us);
    field_text(j, "action", deletion_verb(e->kind));
    actor_json(j, e->actor);
    field_number_if(j, "uid", e->process.pid != 0 && e->process.uid != UINT32_MAX, e->process.uid);
    field_number_if(j, "pid", e->process.pid != 0, e->process.pid);
}

void deletion_event_json(struct json *j, const struct deletion_event *e)
{
    begin_object(j, e);
    json_field_key(j, "key", e->key);
    if (e->to.len > 0)
        json_field_key(j, "to", e->to);
    field_flag(j, "doubtful", e->is_doubtful);
    json_end(j, '}');
}

void deletion_run_json(struct json *j, const struct deletion_run *run, const char *undo)
{
    begin_object(j, run->first);
    field_time(j, "last_time", run->last_us);
    field_text(j, "run", run_id_text(run).text);
    json_field_key(j, "path", run->shared);
    field_number(j, "keys", run->n_keys);
    field_number(j, "doubtful_keys", run->n_doubtful);
    if (undo != NULL)
        field_text(j, "restore", undo);
    json_end(j, '}');
}
