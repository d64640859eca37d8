/* listings.c - a listing agrees with the chosen record of each key that rested meanwhile. */
#include "tests/whole/invariants/mirror.h"

#include <stdlib.h>

#include "common/client/listing/listing.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/rename_note.h"
#include "tests/whole/sched/replaces.h"

struct observer {
    struct buf prefix, start_after;
    uint64_t begun_us;
    list_done_fn *done;
    void *arg;
};

/* False also if other keys decide whether this one counts. */
static bool is_decided(const struct stored_key *k, uint64_t since_us)
{
    const struct version *v = k->chosen;

    for (const struct key_copy *c = k->copies; c < k->copies + NODES_MAX; c++)
        if (is_older(v, c->held))
            return false;
    return v != NULL && k->changed_us < since_us && !is_transient(k) && !record_is_alias(&v->rec) &&
           notes_count(v->rec.notes, NOTE_INTENT) == 0 &&
           !key_is_soft_deleted(k->name, v->rec.mode);
}

static bool is_directory_of(struct span name, struct span key)
{
    return key.len > name.len && span_has_prefix(key, name) && key.data[name.len] == '/';
}

/* A name is listed only once, even if it is both a key and a directory. */
static bool is_listed(const struct list_result *res, struct span key)
{
    struct entry e;

    for (struct cursor c = cursor_of(buf_span(&res->entries)); entry_next(&c, &e) > 0;) {
        struct span name = span_of(e.key.data, e.prefix_len > 0 ? e.prefix_len - 1 : e.key.len);

        if (span_eq(name, key) || is_directory_of(name, key))
            return true;
    }
    return false;
}

static bool is_on_page(const struct observer *o, const struct list_result *res, struct span key)
{
    struct span after = buf_span(&o->start_after);

    return span_has_prefix(key, buf_span(&o->prefix)) &&
           key_is_internal(key) == key_is_internal(buf_span(&o->prefix)) &&
           (after.len == 0 || (span_cmp(key, after) > 0 && !span_has_prefix(key, after))) &&
           (!res->more || span_cmp(key, buf_span(&res->next)) <= 0);
}

static void check_page(const struct observer *o, const struct list_result *res)
{
    struct entry e;

    for (struct cursor c = cursor_of(buf_span(&res->entries)); entry_next(&c, &e) > 0;) {
        const struct stored_key *k = key_named(e.key);

        if (e.prefix_len == 0 && !(e.flags & ENTRY_DAMAGED) && is_decided(k, o->begun_us))
            REQUIRE(CONSISTENT, is_live(k->chosen) && e.size == k->chosen->rec.size,
                    "a listing shows %s of %s", show_ballot(e.version), show_key(k));
    }
    for (const struct stored_key *k = mirror.keys; k != NULL; k = k->next)
        if (is_live(k->chosen) && is_on_page(o, res, k->name) && is_decided(k, o->begun_us))
            REQUIRE(CONSISTENT, is_listed(res, k->name), "a listing lacks %s", show_key(k));
}

static void on_listed(void *arg, struct list_result *res)
{
    struct observer o = *(struct observer *)arg;

    free(arg);
    if (res->err == 0)
        check_page(&o, res);
    buf_fini(&o.prefix);
    buf_fini(&o.start_after);
    o.done(o.arg, res);
}

REPLACES(listing_begin);
struct op *__wrap_listing_begin(struct client *c, const struct list_args *args, list_done_fn *done,
                                void *arg)
{
    struct observer *o;

    if (args->without_quorum || args->seeks_any_record || args->probes)
        return __real_listing_begin(c, args, done, arg);
    o = malloc(sizeof(*o));
    assert(o != NULL);
    *o = (struct observer){.begun_us = vt_now(), .done = done, .arg = arg};
    buf_add_span(&o->prefix, args->prefix);
    buf_add_span(&o->start_after, args->start_after);
    return __real_listing_begin(c, args, on_listed, o);
}
