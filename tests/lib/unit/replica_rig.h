/*
 * replica_rig.h - what tests of a replica share: a replica in a ring of three nodes, over the
 * in-memory store, and functions that send it messages.
 */
#ifndef KVFS_TESTS_LIB_UNIT_REPLICA_RIG_H
#define KVFS_TESTS_LIB_UNIT_REPLICA_RIG_H

#include "node/replica/replica.h"

struct rig {
    struct clock clock; /* stands still unless a test moves it */
    uint64_t now_us;
    struct config *cfg;
    struct store *store;
    struct replica *r;
    uint64_t tick; /* added to now_us each time the clock is read */
    /* For the next opening: as in replica_opts; whether a new store stays recovering. */
    bool distrusted, lets_it_recover;
    unsigned n_damage_told, n_store_damage_told;
    struct buf damaged; /* the key that was reported last */
};

/* A decoded answer, and the bytes it borrows. */
struct got {
    unsigned status;
    struct buf bytes;
    struct answer a;
    struct span value; /* what follows the head */
};
void got_fini(struct got *g);

/* For cmocka. *state: node 0 of rig_three_nodes, which votes. */
int rig_setup(void **state);
int rig_teardown(void **state);
extern const char rig_three_nodes[], rig_no_copies[]; /* cluster.json */
void rig_open_replica(struct rig *f);
void rig_open_cluster(struct rig *f, const char *json);
void rig_restart(struct rig *f);
void rig_new_store(struct rig *f); /* loses the disk, and opens the replica again */

struct message rig_message(struct rig *f, enum message_kind kind, const char *key);
/* Sends the bytes in pieces of this size, and decodes the answer. */
void rig_send_bytes(struct rig *f, struct span bytes, size_t piece, struct span key, struct got *g);
void rig_send_in_pieces(struct rig *f, const struct message *m, struct span value, size_t piece,
                        struct got *g);
void rig_send(struct rig *f, const struct message *m, struct span value, struct got *g);
/* Reads the whole answer in small, odd pieces, as a server does. */
int64_t rig_read_reply(struct reply *reply, struct buf *out);

struct ballot rig_ballot(uint64_t counter);
enum answer_kind rig_prepare(struct rig *f, const char *key, uint64_t counter, struct got *g);
/* Makes a record for an ACCEPT. The caller finishes sums. */
struct record rig_record_for(uint64_t counter, struct span value, struct buf *sums);
enum answer_kind rig_accept_in_pieces(struct rig *f, const char *key, uint64_t counter,
                                      struct span value, size_t piece, struct got *g);
enum answer_kind rig_accept_value(struct rig *f, const char *key, uint64_t counter,
                                  const char *value, struct got *g);
enum answer_kind rig_accept_tombstone(struct rig *f, const char *key, uint64_t counter,
                                      struct got *g);
/* An ACCEPT with MSG_RESTORE. */
enum answer_kind rig_restore(struct rig *f, const char *key, uint64_t counter, const char *value,
                             struct got *g);
enum answer_kind rig_read_range(struct rig *f, const char *key, uint64_t offset, uint64_t length,
                                struct got *g);
enum answer_kind rig_read_value(struct rig *f, const char *key, struct got *g);
void rig_hello(struct rig *f, uint32_t node, uint64_t incarnation, struct got *g);
void rig_assert_value(const struct got *g, const char *text);

/* Stores bytes under the key that are no record of it. */
void rig_damage(struct rig *f, const char *key);
/* Stores a value of this size and version, whose byte `at` is not as its record says. */
void rig_damage_value(struct rig *f, const char *key, uint64_t counter, size_t size, size_t at);

/* For a copy of a store's operations. Both return -EIO. */
int failing_put(struct store *s, struct span key, struct span record, struct span value,
                struct store_file *file, bool keep);
int failing_probe(struct store *s);

/* Returns bytes in which no two chunks are alike. rig_span_free() frees them. */
struct span rig_pattern(size_t len);
void rig_span_free(struct span s);

#endif
