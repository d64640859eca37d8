/*
 * key_class.h - the classes of stored keys, and what follows from a key's class. Pure.
 *
 * An internal key begins with a NUL byte, so no URL or file name can reach it. Replicas store and
 * repair it like any other. A listing or change feed includes it only if its prefix is internal,
 * too.
 *
 * A *derived* key is its class's prefix, a number in 16 hex digits, '/', and a user's key: its
 * *subject*. It is placed on the ring as the subject is, so the two can share blocks, and a token
 * may read it if it may read the subject.
 */
#ifndef KVFS_COMMON_PROTO_KEY_CLASS_H
#define KVFS_COMMON_PROTO_KEY_CLASS_H

#include "common/base/buf.h"
#include "common/base/limits.h"

enum key_class {
    KEY_USER,
    KEY_LOCK,     /* the lock table of a file */
    KEY_LEASE,    /* the lease of a process that holds locks */
    KEY_HOME,     /* derived: a file with several names, by its group number (links.h) */
    KEY_SNAPSHOT, /* derived: a key as it was in a snapshot, by the snapshot's number */
    KEY_PART, /* derived: an S3 multipart upload, or one of its parts (node/s3/core/multipart.h) */
    KEY_CATALOG, /* the list of snapshots, which every token may read */
    KEY_JOURNAL, /* the batch of a write-behind mount that is being stored (journal.h) */
    KEY_TENANCY, /* the exclusive mount that holds a tree (tenancy.h) */
    KEY_RESTORE, /* an unfinished restore into a tree */
    KEY_TRASH,   /* an entry of the trash; its name is its subject (trash/entry.h) */
    KEY_SYSTEM,  /* any other internal key, such as the layout and the tokens */
};

/* The number of a KEY_PART is upload id << PART_BITS | part; that of the upload's record is 0. */
#define PART_BITS 16

/* Which tokens other than an admin's may write the keys of a class. */
enum key_writers {
    KEY_WRITERS_NONE,
    KEY_WRITERS_OF_SUBJECT,
    KEY_WRITERS_ALL, /* whoever knows the key's random id, read-only tokens included */
};

/* How the change feed reports the keys of a class. */
enum key_feed { KEY_FEED_NEVER, KEY_FEED_BATCHED, KEY_FEED_AT_ONCE };

struct key_rules {
    struct span prefix;
    bool derived;
    enum key_writers writers;
    enum key_feed feed;
    bool expires; /* nodes delete its keys at their expires_ns; other classes only carry that */
    bool of_tree; /* it is about all keys of key_tree(), and takes the same rights */
};

static inline bool key_is_internal(struct span key)
{
    return key.len > 0 && key.data[0] == 0;
}

/* These also take the prefix of a listing, which has a class once it has the class's prefix. */
enum key_class key_class_of(struct span key);
const struct key_rules *key_rules(enum key_class class);
/*
 * Finds the user's key that decides who has access: the key itself, or the subject of a derived
 * one, which is empty in the prefix of a whole number. False: there is none.
 */
bool key_subject(struct span key, struct span *out);
/* Returns the bytes whose hash places the key on the ring. */
struct span key_placed_as(struct span key);
/* Returns the number of a derived key; 0 for any other. */
uint64_t key_number(struct span key);

/* Appends a derived key, or with a prefix as the subject, the prefix of such keys. */
void key_derive(struct buf *out, enum key_class class, uint64_t number, struct span subject);

/*
 * Appends the key of the journal that a mount keeps for its tree. writer: the mount's id, or 0 for
 * an exclusive mount. The key does not end in '/', or it would pass for a marker.
 */
void key_of_journal(struct buf *out, struct span tree, uint64_t writer);
uint64_t key_journal_writer(struct span key);
/* The same for the tree's tenancy. */
#define TENANCY_TREE_LEN_MAX 4000U
void key_of_tenancy(struct buf *out, struct span tree);
/* Returns the tree of a key or prefix of those classes: the rest of it, up to the last '/'. */
struct span key_tree(struct span key);

#define TRASH_POLICY_KEY span_of("\0trash", 6)  /* trash/policy.h */
#define EXPIRY_RULES_KEY span_of("\0expiry", 7) /* expiry_rules.h */

/* Which removal an entry is of. Entries sort by name and group, and then newest first. */
struct trash_place {
    struct span name; /* a user's key */
    uint64_t group;   /* not 0: it is of the internal home that derives from the name */
    uint64_t stamp;   /* removal.h */
};
void key_of_trash(struct buf *out, struct trash_place place); /* appends it */
/* *out borrows from the key. False: it is no entry's. */
bool key_trash_place(struct span key, struct trash_place *out);
/* Appends the key that has had the removal: the name, or its internal home. */
void trash_place_key(struct buf *out, struct trash_place place);

/* Like key_check(), but also accepts internal keys, of up to STORED_KEY_LEN_MAX bytes. */
int key_check_stored(struct span key);

/* Returns the key's longest proper prefix that ends in '/'. Empty: none, or the key is internal. */
struct span key_parent(struct span key);

#endif
