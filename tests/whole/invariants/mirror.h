/*
 * mirror.h - what the nodes' disks hold, and every version that each key has had. Private to this
 * folder, whose files check the rules of docs/internals/ as soon as that state changes:
 *
 *   layouts.c     quorums, and the steps of a ring change
 *   chosen.c      which versions are chosen, and that no quorum can miss one
 *   stores.c      changes of records and of a node's own state
 *   blocks.c      changes of blocks
 *   replicas.c    what a replica responds
 *   clients.c     what a client proposes, and reports to its caller
 *   listings.c    what a listing shows
 *   phases.c      what a node holds when it reports its part of a ring change as done
 *   delegations.c what must be over before a grant or a phase, and who commits to a journal
 *   waits.c       what a node holds when kvctl has waited for its repair
 *   expiries.c    that no key expires before its time
 *   entries.c     that each removal is stated, and what its entry of the trash holds
 *   successions.c how a key's record may follow from the one before
 *
 * The checks use the product's codecs and its hash ring, but order ballots and count quorums by
 * themselves. Only waits.c waits or draws from the seed, and nothing here is ever freed.
 */
#ifndef KVFS_TESTS_WHOLE_INVARIANTS_MIRROR_H
#define KVFS_TESTS_WHOLE_INVARIANTS_MIRROR_H

#include "common/base/hash_table.h"
#include "common/proto/key_class.h"
#include "common/proto/message.h"
#include "common/ring/layout.h"
#include "tests/whole/checks/verdict.h"
#include "tests/whole/world.h"

/* Nodes are known by their index in world.nodes, and a set of them is a bit mask. */
#define NODE_BIT(node) (1U << (node))

/* One ballot of one key, and the record that was proposed under it, if any. */
struct version {
    struct hash_link link;
    struct stored_key *key;
    struct ballot ballot;

    unsigned promisers;
    struct ballot reported[NODES_MAX]; /* the version that came with each promise */
    uint64_t promised_us;              /* first */

    struct buf encoded;
    struct record rec;
    struct value value;            /* only of the catalog */
    struct version *parent;        /* on which its proposer has built; NULL: on no record */
    struct version *chosen_before; /* the key's `chosen`, when this one took its place */
    const struct vt_process *proposer;
    uint64_t proposed_us;
    uint64_t write_id;                /* 0: it only settles its parent */
    struct version *previous_attempt; /* of the same operation */

    bool is_sent;

    struct {
        uint32_t epoch;
        bool restores;
    } requests[NODES_MAX]; /* that each node has last tried to store it for */
    unsigned acceptors;    /* that have ever stored it */
    uint64_t deleted_us;   /* when it last replaced a live record on a voting node */
    enum {
        EFFECT_OPEN,
        EFFECT_TAKEN,  /* it is chosen, or a chosen version derives from it */
        EFFECT_DENIED, /* its writer was told that this will never be so */
    } effect;
};

struct unfinished_put {
    const struct vt_process *process; /* of the node; NULL: there is none */
    uint64_t begun_us;
    uint64_t holder; /* the ACCEPT's EXT_HOLDER, or 0 */
};

/* A key on one node. */
struct key_copy {
    struct version *held; /* NULL: no record */
    struct ballot promised;
    bool is_unreadable, is_image_unreadable; /* the record is damaged */
    struct version *imaged;                  /* what the disk's image holds */
    struct unfinished_put put;
};

struct stored_key {
    struct hash_link link;
    struct stored_key *next;
    struct span name;
    enum key_class class;
    unsigned damaged;              /* the nodes on which its record has ever been */
    struct version *chosen;        /* the newest that is known to be; or NULL */
    struct version *purged;        /* the newest tombstone that a replica has dropped; or NULL */
    const struct version *awaited; /* `chosen`, when kvctl began to wait */
    uint64_t changed_us;           /* on any disk, or in `chosen` */
    const struct version *renewal; /* of a tenancy: its holder's last write; NULL: no holder */

    const struct vt_process *committer; /* of a journal, unless that is an exclusive mount's */
    struct key_copy copies[NODES_MAX];
};

/* The state of a node's present disk. */
struct stored_node {
    bool votes, was_reverted;
    unsigned n_unreadable;        /* records */
    uint32_t epoch, served_epoch; /* stored, and the highest of its responses */
    uint32_t done_epoch;          /* the last whose phase it has reported as done */
    uint64_t floor, highest_promise;
    uint64_t incarnation;
    uint64_t installed_us, changed_us, audited_us;
    struct {
        uint64_t cut; /* 0: it has resumed */
        uint32_t epoch;
        uint64_t broken_us; /* when it first stored a file after that; or VT_NEVER */
    } pause;
};

/* What outlives a node's disks. */
struct node_past {
    uint64_t incarnation;       /* the last that has voted */
    struct ballot used_promise; /* the highest that a proposal has relied on */
    struct ballot lost_promise; /* the same, when it lost its disk */
    uint64_t recovered_us;      /* when it last voted again after that */
};

extern struct mirror {
    struct stored_key *keys;
    struct stored_node nodes[NODES_MAX], images[NODES_MAX];
    struct node_past pasts[NODES_MAX];
} mirror;

/* --- mirror.c --- */

bool is_below(struct ballot a, struct ballot b);
bool is_same_ballot(struct ballot a, struct ballot b);
unsigned node_on(const struct vt_machine *m);
/* These two add what is not there yet. The ballot "none" has the version NULL. */
struct stored_key *key_named(struct span name);
struct version *version_at(struct stored_key *k, struct ballot b);
/* Returns the version of an encoded record, and requires that its ballot has no other record. */
struct version *version_with(struct stored_key *k, struct span encoded);

/* These three take NULL for the absence of a record. */
struct ballot ballot_of(const struct version *v);
bool is_live(const struct version *v);
bool is_older(const struct version *a, const struct version *b);

/* Texts for the message of a failure. */
const char *show_ballot(struct ballot b);
const char *show_key(const struct stored_key *k); /* with what each node holds */

/* --- layouts.c --- */

const struct layout *layout_at(uint32_t epoch);
const struct layout *newest_layout(void);
uint64_t epoch_begun_us(uint32_t epoch);
unsigned members_of(const struct layout *l);
unsigned replicas_in(const struct layout *l, const struct ring *ring, const struct stored_key *k);
unsigned owners_in(const struct layout *l, const struct stored_key *k); /* in either ring */
bool is_majority(unsigned nodes, unsigned of);
bool is_quorum(unsigned nodes, const struct layout *l, const struct stored_key *k);
void layouts_note_stored(unsigned node, struct span encoded);

/* --- chosen.c --- */

/* True for a key whose records may vanish: the layout, the trash, and deleted snapshots. */
bool is_transient(const struct stored_key *k);
/* Somebody acts on v as a chosen version. `how` says in which way, as in "a read returns". */
void rely_on(struct version *v, const char *how);
/* Call these after a change of the key's copies, and of the voters or their epochs. */
void review_key(struct stored_key *k);
void review_all_keys(void);

/* --- successions.c --- */

void check_proposal(const struct version *v);
void check_effect(const struct version *v); /* it has just become EFFECT_TAKEN */
void check_dispensable(const struct version *tombstone);

/* --- entries.c --- */

void check_statement(struct version *v); /* it has just been proposed */
/* As version_with(), for an entry that the node stores. */
struct version *entry_with(unsigned node, struct stored_key *k, struct span encoded);

/* --- phases.c and expiries.c --- */

/* The nodes that hold v, or what has replaced it. */
unsigned holders_of(const struct stored_key *k, const struct version *v);
void check_phase_done(unsigned node, uint32_t epoch);
void check_expiry(const struct version *v); /* it has just been proposed */

/* --- delegations.c --- */

struct replica_request;

void note_put_begun(unsigned node, const struct message *m);
void note_put_ended(unsigned node, const struct message *m);
/* The node responds to a DELEGATE with these states. */
void check_grant(unsigned node, const struct message *m, struct span states, uint64_t arrived_us);
void check_no_older_delegation(const struct replica_request *rq); /* it reports a phase as done */
void check_journal_owner(const struct version *v);                /* it has just been proposed */

/* --- blocks.c --- */

/* A record on the node names the root `to` in place of `from`. Either may be a hole. */
void blocks_note_root(unsigned node, const struct stored_key *k, struct block_ref from,
                      struct block_ref to);
void blocks_note_lease(unsigned node, struct block_ref ref, uint64_t since_us);
/* The lease of a staged block ends when an index block or an ACCEPT names it. */
void blocks_note_staged(unsigned node, const struct stored_key *k, struct block_ref ref,
                        uint64_t since_us);
void blocks_end_lease(unsigned node, struct block_ref ref);
bool block_is_synced(unsigned node, struct block_ref ref);
void blocks_forget(unsigned node);
void blocks_take_image(unsigned node);
void blocks_revert(unsigned node);

#endif
