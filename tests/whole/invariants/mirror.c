/* mirror.c - the tables of keys and versions. */
#include "tests/whole/invariants/mirror.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/log.h"

struct mirror mirror;

static struct hash_table keys, versions;

bool is_below(struct ballot a, struct ballot b)
{
    if (a.epoch != b.epoch)
        return a.epoch < b.epoch;
    return a.counter != b.counter ? a.counter < b.counter : a.proposer < b.proposer;
}

bool is_same_ballot(struct ballot a, struct ballot b)
{
    return !is_below(a, b) && !is_below(b, a);
}

unsigned node_on(const struct vt_machine *m)
{
    for (unsigned node = 0; node < NODES_MAX; node++)
        if (world.nodes[node].machine == m)
            return node;
    vt_fail("%s is no node", m->name);
}

struct stored_key *key_named(struct span name)
{
    uint64_t hash = hash_xxh3(name);
    struct stored_key *k;

    for (struct hash_link *at = NULL; (at = hash_table_find(&keys, hash, at)) != NULL;) {
        k = container_of(at, struct stored_key, link);
        if (span_eq(k->name, name))
            return k;
    }
    k = calloc(1, sizeof(*k) + name.len);
    assert(k != NULL);
    if (name.len > 0)
        memcpy(k + 1, name.data, name.len);
    k->name = span_of(k + 1, name.len);
    k->class = key_class_of(name);
    k->next = mirror.keys;
    hash_table_add(&keys, &k->link, hash);
    return mirror.keys = k;
}

struct version *version_at(struct stored_key *k, struct ballot b)
{
    uint64_t hash = k->link.hash ^ b.counter ^ b.proposer;
    struct version *v;

    if (ballot_is_none(b))
        return NULL;
    for (struct hash_link *at = NULL; (at = hash_table_find(&versions, hash, at)) != NULL;) {
        v = container_of(at, struct version, link);
        if (v->key == k && is_same_ballot(v->ballot, b))
            return v;
    }
    v = calloc(1, sizeof(*v));
    assert(v != NULL);
    v->key = k;
    v->ballot = b;
    hash_table_add(&versions, &v->link, hash);
    return v;
}

struct version *version_with(struct stored_key *k, struct span encoded)
{
    struct record rec;
    struct version *v;

    REQUIRE(DURABLE, record_decode(encoded, k->name, &rec) == 0 && !ballot_is_none(rec.version),
            "a malformed record is made for %s", show_key(k));
    v = version_at(k, rec.version);
    if (v->encoded.len == 0) {
        buf_add_span(&v->encoded, encoded);
        (void)record_decode(buf_span(&v->encoded), k->name, &v->rec);
    }
    REQUIRE(CONSISTENT, span_eq(buf_span(&v->encoded), encoded),
            "the ballot %s has two records of %s", show_ballot(v->ballot), show_key(k));
    return v;
}

struct ballot ballot_of(const struct version *v)
{
    return v != NULL ? v->ballot : BALLOT_NONE;
}

bool is_live(const struct version *v)
{
    return v != NULL && !(v->rec.flags & RECORD_TOMBSTONE);
}

bool is_older(const struct version *a, const struct version *b)
{
    return is_below(ballot_of(a), ballot_of(b));
}

/* A right clock makes the counter read like the times of the trace. */
const char *show_ballot(struct ballot b)
{
    struct buf text = {0};

    if (ballot_is_none(b))
        return "nothing";
    buf_addf(&text, "%" PRIu32 "/%.6f/%04" PRIx64, b.epoch,
             (double)(int64_t)(b.counter - VT_EPOCH_US) / 1e6, b.proposer & 0xffff);
    buf_u8(&text, 0);
    return (const char *)text.data;
}

static void add_version(struct buf *text, const struct version *v)
{
    buf_addf(text, "%s%s", v != NULL && !is_live(v) ? "tombstone " : "", show_ballot(ballot_of(v)));
}

const char *show_key(const struct stored_key *k)
{
    struct buf text = {0};

    buf_addf(&text, "%s (chosen: ", log_quote(k->name.data, k->name.len));
    add_version(&text, k->chosen);
    for (unsigned node = 0; node < NODES_MAX; node++) {
        if (k->copies[node].held == NULL && !(owners_in(newest_layout(), k) & NODE_BIT(node)))
            continue;
        buf_addf(&text, "; node%u%s: ", node, mirror.nodes[node].votes ? "" : ", not voting");
        add_version(&text, k->copies[node].held);
    }
    buf_add(&text, ")", 2);
    return (const char *)text.data;
}
