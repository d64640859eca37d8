/*
 * impl.h - the inside of the key cache.
 *
 * The cache is a trie of keys (trie.c). A node has the record that the cluster stores, and above
 * that a chain of *changes*, one for each unstored batch that concerns the key.
 *
 * The normal path of a write with write-behind, in a directory that is delegated (delegations.h):
 *
 *   1. If the key is not cached, load it (call.c, load.c).
 *   2. Run the caller's edit on the record that shows. That makes a *revision* (change.c, value.c).
 *   3. Fold the revision into the key's change in the open batch (batches.c), and return. Reads
 *      and listings see it from now on (view.c).
 *   4. Once the batch is old, full or awaited, make it immutable and hand it to the journal
 *      (store.c). Batches are stored one at a time, so the cluster has a prefix of the changes.
 *   5. What each change has stored becomes the base of the next one in its chain (outcome.c).
 *
 * What can go wrong:
 *
 *   - No delegation covers a call, memory cannot answer it, or a change is too large. The call
 *     waits for the batches before it, and goes to the cluster (call.c).
 *   - Too much is unstored. Changes wait for the oldest batch.
 *   - A batch cannot be stored, for lack of a quorum or of disk space. It is kept and retried. The
 *     calls that wait for it fail, and so do further changes.
 *   - The journal has made a conflict copy after the loss of a delegation, or dropped a file whose
 *     data is gone. Later changes then rest on a state that the cluster never had, and the cache
 *     *resynchronizes*: it takes no changes until those are stored (outcome.c).
 *   - The feed fails. The cache forgets what is stored, but keeps the bases of its changes.
 *
 * One mutex guards everything. It is never held during a callback to a caller, except an edit.
 */
#ifndef KVFS_COMMON_KEYCACHE_IMPL_H
#define KVFS_COMMON_KEYCACHE_IMPL_H

#include <assert.h>
#include <pthread.h>

#include "common/base/hash_table.h"
#include "common/base/id_map.h"
#include "common/client/blocks/extents.h"
#include "common/client/journal/journal.h"
#include "common/keycache/delegations.h"
#include "common/keycache/keycache.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"

#define CACHED_VALUE_MAX CHUNK_SIZE
#define DELETIONS_KEPT 1024U
#define BATCH_KEYS_READY 256U /* enough to be worth a journal, if nothing else is being stored */

/* A live record in the cluster. */
struct stored {
    struct record_copy rec;
    struct pinned *value; /* all of it, in memory; NULL: not loaded, or empty */
    struct pinned *tree;  /* its blocks, while changes build on them; see value_lease_base() */
};

/* What the feed vouches for. */
enum knowledge { KNOWN_NOTHING, KNOWN_ABSENT, KNOWN_ENTRY, KNOWN_RECORD };

/* One component of a key. That of a directory ends in '/', and stands for its marker too. */
struct trie_node {
    struct hash_link link; /* by parent and name */
    struct trie_node *parent;
    struct list sibling, children;
    struct list lru;

    enum knowledge known;
    bool is_own;           /* a write through the cache has set `known`, and touched the node */
    struct entry *entry;   /* with KNOWN_ENTRY; has no key */
    struct stored *stored; /* with KNOWN_RECORD; under changes it is their base in any case */
    struct change *change; /* the newest one that is not stored; or NULL */
    struct ballot heard;   /* the newest version that is known or reported */
    uint64_t touched;   /* when the cluster last changed it or a key below, by the cache's clock */
    uint64_t listed;    /* when the last page that has shown it was asked for, likewise */
    unsigned n_changes; /* of it and the keys below */
    unsigned n_loads;   /* under way; they keep it and its children from being freed */

    /* Of a directory: */
    bool complete;          /* nothing is live below a name that has no node */
    bool sorted;            /* the children are in key order */
    unsigned n_misses;      /* loads of its children, which decide on reading ahead */
    struct paging {         /* the consecutive pages that have been loaded, from the first on */
        uint64_t begun;     /* when the first was asked for; 0: there are none */
        uint64_t next_hash; /* of the next one's start_after */
    } paging;

    uint8_t *name;
    size_t name_len;
};

/* What unstored changes amount to. */
struct volume {
    size_t n_keys, n_bytes;
    size_t memory_bytes; /* the part of n_bytes that is not staged */
};

/* Where a change is stored, which depends on the fate of the one before it. */
enum destination {
    TO_ITS_KEY,
    TO_COPY,            /* the conflict copy of that one */
    TO_INCOMPLETE_COPY, /* likewise, but that lacks the old bytes of the file */
    TO_NOWHERE,         /* it patches a value that was lost */
};

/* The net change of one key in one batch. */
struct change {
    struct list link;
    struct change_batch *batch;
    struct trie_node *node;
    struct change *earlier; /* of the node, in an older batch; or NULL */
    struct buf key;         /* a later move gives the node another */
    struct record_copy rec; /* has a provisional version, and for a tree a made-up root */
    /* The value: extents over so many bytes of the one before. A small one is whole or the same. */
    uint64_t keep;
    struct extents extents;
    struct volume volume;
    struct removal removal; /* of what the key had before this batch, as in a mutation */
    bool is_new_file;       /* nothing of its present file is in an older batch, or stored */

    /* outcome.c */
    enum destination destination;
    struct buf copy_key;
    struct record sent;   /* `rec` as the journal gets it, perhaps with a new inode number */
    struct buf shown_key; /* the node's present key, if the mount must hear of the outcome */
    struct ballot heard;  /* and the version to report */
    bool was_last;        /* of its node */
};

/* The move of a directory. It outlives its batch, for as long as reports of old keys may come. */
struct dir_rename {
    struct list link;
    struct buf from, to;
    struct move_args args;
    struct await_args awaited;
    uint64_t serial;    /* of its batch */
    uint64_t stored_us; /* 0: not yet */
};

struct change_batch {
    struct list link;
    uint64_t serial, born_us;
    struct list changes;
    struct dir_rename *move; /* instead of changes; or NULL */
    struct volume volume;
    uint64_t begun; /* the first try to store it, by the cache's clock; 0: none, or without feed */
    uint64_t begun_us;
    struct journal_batch journal; /* from that try on */
};

struct keycache {
    struct keycache_opts opts;
    pthread_mutex_t lock;

    /* trie.c */
    struct trie_node root;
    struct hash_table nodes;
    struct list full,
        bare; /* unchanged nodes with and without a record; least recently used first */
    size_t full_bytes, bare_bytes;
    bool live;      /* the feed is */
    uint64_t clock; /* orders loads and changes of the cluster */
    uint64_t reset; /* no load that began before this is cached */

    /* change.c */
    uint64_t n_revisions;
    struct list moves; /* oldest first */
    bool is_abandoned; /* see keycache_abandon() */
    int refusal;
    struct err refusal_why;

    /* batches.c, store.c */
    struct list batches;       /* oldest first */
    struct change_batch *open; /* the last of them, if it takes changes */
    uint64_t last_serial, stored_serial, awaited_serial;
    uint64_t cleared_serial; /* the journal is done with this batch too */
    size_t bytes_per_second; /* that batches have been seen to take from memory */
    struct change_batch
        *storing; /* the one that `op` is about; it leaves `batches` once it is applied */
    struct op *op;
    struct timer timer;
    uint64_t retry_us; /* after a failure; monotonic */
    bool woken, stopped;
    bool is_uncleared; /* the journal may still have an applied batch */
    bool has_doubts;   /* others may have replaced the base of a change that has no lease yet */
    struct keycache_status status;

    /* outcome.c */
    uint64_t deletions[DELETIONS_KEPT]; /* their ids, by key hash: see mutation.last_write */
    uint64_t resync_serial;             /* no change is taken until this batch is stored */
    uint64_t loss_serial;               /* the last batch that was made before data was lost */
    struct id_map numbers;              /* until then: the new inode numbers, by the old ones */
    struct list conflicts;
    uint64_t acknowledged_serial; /* of the newest batch at keycache_acknowledge() */
    int unreported;               /* the error that the next barrier returns; or 0 */

    /* call.c */
    struct list waiting, bypassing;

    struct delegations delegations;
};

/* What a call lacks to be answered from memory. */
struct need {
    enum need_kind {
        NEED_NOTHING, /* it has its result */
        NEED_KEY,
        NEED_LISTING,
        NEED_PROGRESS, /* the oldest batch must be stored first */
        NEED_CLUSTER,
    } kind;
    struct span key; /* to be read or listed; borrowed from the call's arguments */
};

#define NEED(what) ((struct need){.kind = NEED_##what})
#define NEED_OF(what, of) ((struct need){NEED_##what, (of)})

/* All of these need the mutex, except those that take a client. */

/* --- trie.c --- */

void trie_init(struct keycache *kc);
void trie_fini(struct keycache *kc);
void trie_unlock(struct keycache *kc); /* evicts first; no pointer to a node may be kept */
/* Returns the node of a key, or NULL. *known: what is known of the stored key in either case. */
struct trie_node *trie_find(struct keycache *kc, struct span key, enum knowledge *known);
struct trie_node *trie_child(struct keycache *kc, struct trie_node *dir, struct span name);
/* These two add nodes as needed. NULL: out of memory. */
struct trie_node *trie_make(struct keycache *kc, struct span key);
struct trie_node *trie_make_child(struct keycache *kc, struct trie_node *dir, struct span name);
/* Frees the node, and those above it, if they say nothing that their parents do not. */
void trie_prune(struct keycache *kc, struct trie_node *n);
/* Gives the node, with all below it, the place of `to`, which has no changes or loads. */
void trie_move(struct keycache *kc, struct trie_node *n, struct trie_node *to);
int trie_sort(struct trie_node *dir); /* 0 or -ENOMEM */
/* Notes that the cluster has changed the key, to this version; none: it is not known. */
void trie_doubt(struct keycache *kc, struct span key, struct ballot version);
/* The same for all keys of a directory. */
void trie_doubt_all(struct keycache *kc, struct span prefix);
/* Forgets what is stored at and below a node, or with KNOWN_ABSENT knows that nothing is. */
void trie_clear(struct keycache *kc, struct trie_node *n, enum knowledge known);

void node_key(const struct trie_node *n, struct buf *out); /* appends it */
void node_use(struct keycache *kc, struct trie_node *n);
void node_touch(struct keycache *kc, struct trie_node *n);
void node_count_changes(struct keycache *kc, struct trie_node *n, int delta);
/* These take over their last argument. */
void node_set_entry(struct keycache *kc, struct trie_node *n, struct entry *e);
void node_set_stored(struct keycache *kc, struct trie_node *n, enum knowledge known,
                     struct stored *s);
void node_set_absent(struct keycache *kc, struct trie_node *n); /* in an unknown version */
void node_forget(struct keycache *kc, struct trie_node *n);
/* Returns the record that shows under the node's key; NULL: it is not known. */
const struct record *node_record(const struct trie_node *n, enum knowledge known);

static inline struct span node_name(const struct trie_node *n)
{
    return span_of(n->name, n->name_len);
}

static inline bool node_is_dir(const struct trie_node *n)
{
    return n->parent == NULL || key_is_marker(node_name(n));
}

/* Keeps a reference to `value`, which may be NULL. NULL: out of memory. */
struct stored *stored_new(const struct record *rec, struct pinned *value);
void stored_free(struct stored *s);
/* False for a record that only the client can interpret, or whose changes the feed would miss. */
bool record_is_cacheable(struct span key, const struct record *rec);

/* --- value.c --- */

/* Maps the value that shows after a change (NULL: before all). -ENODATA: it is not in memory. */
int value_map(const struct trie_node *n, const struct change *c, struct extents *out);
/* Returns it in one piece; *out is NULL if it is empty. -ENODATA: also if it is too long. */
int value_join(const struct trie_node *n, const struct change *c, struct pinned **out);
/* Returns it as a pinned_of_patch(). -ENODATA: its base is neither in memory nor leased. */
int value_pin(const struct trie_node *n, const struct change *c, struct pinned **out);
/* On the loop: keeps the blocks that the node's changes patch, even if others replace the key. */
void value_lease_base(struct keycache *kc, struct trie_node *n);

/* The next state of a key. Its value is relative to the one that shows. */
struct revision {
    struct span key;
    struct trie_node *node;
    struct record_copy rec;
    uint64_t keep;
    struct extents extents;
    struct removal removal;         /* that it makes: kind, who and stamp; or {0} */
    const struct trie_node *origin; /* that has had its file; NULL: it has a new one, or none */
    bool is_new_file;               /* as in a change; batches_revise() sets it */
};
/* Fills in the value and record, for a patch of the present value. -ENODATA, -ENOMEM. */
int revision_patch(struct keycache *kc, struct revision *r, struct record rec,
                   const struct patch *patch);
struct volume revision_volume(const struct revision *r);
void revision_fini(struct revision *r);
/* Prepares to merge a revision into a change, so that change_merge() cannot fail. 0 or -ENOMEM. */
int change_reserve(struct change *c, const struct revision *r);
void change_merge(struct change *c, struct revision *r);

/* --- view.c, change.c --- */

bool view_may_answer(const struct keycache *kc, const struct read_args *args); /* no mutex */
struct need view_read(struct keycache *kc, const struct read_args *args, struct read_result *out);
struct need view_list(struct keycache *kc, const struct list_args *args, struct list_result *out);
struct need change_write(struct keycache *kc, const struct write_args *args,
                         struct write_result *out);
struct need change_rename(struct keycache *kc, const struct rename_args *args,
                          struct write_result *out);
struct need change_link(struct keycache *kc, const struct link_args *args,
                        struct write_result *out);
struct need change_move(struct keycache *kc, const struct move_args *args);

uint64_t keycache_random(struct keycache *kc);       /* never 0 */
uint64_t keycache_writer(const struct keycache *kc); /* for key_of_journal() */
bool keycache_covers(const struct keycache *kc, struct span key);
bool keycache_has_changes(struct keycache *kc, struct span key, bool or_below);
/* Returns the serial of the last unstored move that concerns the key or a key below it; or 0. */
uint64_t moves_in_the_way(const struct keycache *kc, struct span key);

/* --- load.c --- */

/* As client_read() and client_list(). */
struct op *load_key(struct keycache *kc, struct client *c, const struct read_args *args,
                    read_done_fn *done, void *arg);
struct op *load_listing(struct keycache *kc, struct client *c, const struct list_args *args,
                        list_done_fn *done, void *arg);
/* Begins to load what is likely to be asked for after this key. */
void load_ahead(struct keycache *kc, struct client *c, const struct read_args *args);
/* Takes in a write that went to the cluster directly. begun: as load_begin() returned before it. */
uint64_t load_begin(struct keycache *kc);
void load_written(struct keycache *kc, struct span key, const struct write_result *res,
                  uint64_t begun);

/* The move of a directory that goes to the cluster directly. {0}: the cache forgets its keys. */
struct direct_move {
    struct trie_node *from, *to;
    uint64_t begun;
};
/* If delegations cover both ends, the cache keeps the keys. It must then be its client's move. */
struct direct_move load_begin_move(struct keycache *kc, const struct move_args *args);
void load_moved(struct keycache *kc, const struct move_args *args, struct direct_move m, int err);

/* --- batches.c --- */

void batches_init(struct keycache *kc);
void batches_fini(struct keycache *kc);
bool batches_has_room(struct keycache *kc);
/*
 * Makes the revisions part of the open batch, all or none. 0, -ENOMEM, -ENOBUFS (there is no room
 * now) or -E2BIG (there never will be).
 */
int batches_revise(struct keycache *kc, struct revision *r, unsigned n);
/* Adds a batch that moves so many keys. 0 or -ENOMEM. */
int batches_move(struct keycache *kc, struct dir_rename *move, size_t n_keys);
struct change_batch *batches_oldest(const struct keycache *kc);   /* or NULL */
void batches_retire(struct keycache *kc, struct change_batch *b); /* the oldest is stored */
void change_batch_free(struct change_batch *b);
void change_detach(struct keycache *kc, struct change *c); /* takes it off its node */
void dir_rename_free(struct dir_rename *m);

/* --- store.c --- */

void batches_wake(struct keycache *kc);                   /* causes a keycache_run() */
void batches_hurry(struct keycache *kc, uint64_t serial); /* somebody waits for that batch */
uint64_t batches_now_us(const struct keycache *kc);

/* --- outcome.c --- */

/* Describes the oldest change of a node to the journal. *m starts zeroed, and borrows from c. */
void outcome_prepare(struct keycache *kc, struct change *c, struct mutation *m);
/* Takes the change off its node, and leaves the base for the next one. */
void outcome_take(struct keycache *kc, struct change *c, const struct mutation *m);
/* Without the mutex: tells the mount if the outcome differs from what the cache has shown. */
void outcome_report(struct keycache *kc, const struct change *c, const struct mutation *m);
/* Logs and counts a conflict. The second also fails the next barrier: our change has given way. */
void conflicts_list(struct keycache *kc, struct span key, struct span copy_key);
void conflicts_add(struct keycache *kc, struct span key, struct span copy_key);
void conflicts_each(const struct keycache *kc, conflict_fn *visit, void *arg);
void conflicts_fini(struct keycache *kc);

static inline bool is_resynchronizing(const struct keycache *kc)
{
    return kc->stored_serial < kc->resync_serial;
}

/* --- call.c --- */

/* True if a call that concerns the key is going to the cluster, so that no change may be kept. */
bool calls_are_bypassing(const struct keycache *kc, struct span key);
/*
 * True if a move that bypasses the cache changes this key, or the listing of this prefix. The cache
 * learns of that only at the end, but a mount may acknowledge a long move before.
 */
bool calls_are_moving(const struct keycache *kc, struct span key, bool is_listed);
/* On the loop, after a try to store a batch. All waiting calls go on, or fail with err if set. */
void calls_resume(struct keycache *kc, int err, const struct err *why);
/* On the loop: data was lost. Fails the waiting calls that may remove what that was to replace. */
void calls_fail_removals(struct keycache *kc);

#endif
