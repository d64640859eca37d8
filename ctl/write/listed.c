/*
 * listed.c - the condition is not the version, which also changes when a reader settles the key, or
 * when another name of its file is deleted. The latter changes the ctime too, so that counts only
 * for a file with one name. A directory's times change with its entries, and do not count at all.
 */
#include "ctl/write/listed.h"

#include "common/base/hash.h"
#include "common/proto/attrs/marker.h"

static uint64_t digest(struct span key, const struct record *r, bool is_linked)
{
    bool is_file = !key_is_marker(key);
    const uint64_t state[] = {is_file || r->size > 0 ? r->generation : 0,
                              r->size,
                              r->mode,
                              r->uid,
                              r->gid,
                              r->rdev,
                              is_file ? (uint64_t)r->mtime_ns : 0,
                              is_file && !is_linked ? (uint64_t)r->ctime_ns : 0,
                              (uint64_t)r->expires_ns};

    return hash_xxh3(span_of(state, sizeof(state))) | 1;
}

struct listed_state listed_state_of(const struct entry *e)
{
    struct record shown = {.generation = e->generation,
                           .size = e->size,
                           .mode = e->mode,
                           .uid = e->uid,
                           .gid = e->gid,
                           .rdev = e->rdev,
                           .mtime_ns = e->mtime_ns,
                           .ctime_ns = e->ctime_ns,
                           .expires_ns = e->expires_ns};

    return (struct listed_state){digest(e->key, &shown, e->group != 0), e->group != 0};
}

struct listed_state listed_state_of_record(struct span key, const struct record *rec)
{
    bool is_linked = rec->links.group != 0;

    return (struct listed_state){digest(key, rec, is_linked), is_linked};
}

struct listed_state listed_state_of_file(struct span key, const struct record *rec)
{
    return (struct listed_state){digest(key, rec, true), true};
}

bool listed_state_holds(struct listed_state state, struct span key, const struct record *rec)
{
    return state.digest == 0 || state.digest == digest(key, rec, state.is_linked);
}
