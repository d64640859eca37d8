/*
 * workload.h - random operations of several clients on a few keys, and the verdict on what they
 * saw: can every key's history be explained?
 *
 * A write puts its id into the record's rdev, which even a listing shows. Values are lists of such
 * ids (see history.h).
 */
#ifndef KVFS_TESTS_LIB_SIM_WORKLOAD_H
#define KVFS_TESTS_LIB_SIM_WORKLOAD_H

#include "tests/lib/models/history.h"
#include "tests/lib/sim/sim.h"

#define WORKLOAD_ALL_KINDS 127u

struct workload_opts {
    /* An actor does one operation after another. Several actors may share a client. */
    unsigned n_clients, n_actors;
    unsigned n_keys, n_ops; /* n_ops: of each actor */
    unsigned kinds;         /* 1u << enum history_kind, those to draw from */
    uint32_t timeout_ms;
    uint64_t think_us;       /* longest pause before an operation */
    size_t padding;          /* bytes after the ids in each value */
    uint64_t ttl_ms;         /* writes with an odd id set this expiry; the others clear it */
    const char *const *keys; /* n_keys names; NULL: "key-0" and so on */
};

struct workload_actor;

struct workload {
    struct workload_opts opts;
    struct sim *sim;
    struct history *histories; /* n_keys */
    struct workload_actor *actors;
    unsigned n_running; /* actors that have not finished */
    uint32_t last_id;
    unsigned n_outcomes[4]; /* by enum history_outcome, of writes */
    unsigned n_reads, n_reads_failed;
    unsigned n_over_quota;
    unsigned n_while_moving; /* operations that succeeded in LAYOUT_MOVING */
    char complaint[256]; /* the first thing found wrong before the verdict */
};

/* Starts the clients, which belong to the sim, and the actors. */
void workload_start(struct workload *w, struct sim *s, const struct workload_opts *opts);
/* For scripts, whose n_ops is 0: has an idle actor start one operation on key 0. */
void workload_begin(struct workload *w, unsigned actor, enum history_kind kind);
bool workload_is_busy(const struct workload *w, unsigned actor);
/* Cuts some of the actors' pauses short. */
void workload_hurry(struct workload *w, uint64_t within_us);
/* Steps the sim until every actor has finished. */
void workload_finish(struct workload *w);
/* This client was killed: what its actors were doing has an unknown outcome. */
void workload_killed(struct workload *w, const struct sim_client *cl);
/*
 * Reads every key through a new client, and adds that to the histories. The cluster must be whole,
 * and each read must succeed.
 */
void workload_read_all(struct workload *w);
/*
 * Returns true if all is well. Otherwise prints to `out` what is wrong. *n_broken: how many keys
 * have a history that cannot be explained.
 */
bool workload_judge(const struct workload *w, FILE *out, unsigned *n_broken);
void workload_fini(struct workload *w);

/* Returns the name of a key. Borrowed, until the fourth call after this one. */
struct span workload_key(const struct workload *w, unsigned key);
void workload_complain(struct workload *w, const char *fmt, ...)
    __attribute__((format(printf, 2, 3)));

#endif
