/* found.h - what a read, a listing or a write has found under a key. Pure. */
#ifndef KVFS_FS_BASE_FOUND_H
#define KVFS_FS_BASE_FOUND_H

#include "common/proto/attrs/marker.h"
#include "fs/base/attr.h"

enum inode_kind { INODE_FILE, INODE_DIR };

/* How far a result can be trusted. */
enum found_source {
    SOURCE_QUORUM,   /* true at some moment during the call */
    SOURCE_FEED,     /* the same, and the change feed will report any later change */
    SOURCE_WRITE,    /* stored by this mount */
    SOURCE_UNSTORED, /* a new file that this mount will store */
    SOURCE_ONE,      /* from a single replica: may be old, and decides nothing */
};

enum found_facts {
    FOUND_MARKER = 1,     /* a directory that outlives the last key in it */
    FOUND_HIDES_FILE = 2, /* a directory that hides a key of the same name */
    FOUND_NO_XATTRS = 4,
    FOUND_NAMED_HERE = 8, /* by this mount, and no other client is known to have written it since */
    FOUND_SOFT_DELETED = 16, /* a directory that has its own rights, but goes with its last key */
    FOUND_NAME_ONLY = 32,    /* listed without its record, so `meta` is void: it gets no inode */
};

struct found {
    enum inode_kind kind;
    enum found_source source;
    unsigned facts;        /* enum found_facts */
    struct meta meta;      /* mode 0: the key is not live */
    struct ballot version; /* none: not stored yet, or a directory without a marker */
    uint64_t group;        /* of a file that has, or has had, several names (links.h); else 0 */
    unsigned key_serial;   /* set by inode_update(): versions of two keys are not comparable */
    /* Identify the latest rename to and from the key. 0: none, or not known. */
    uint64_t arrival, departure;
};

/* Describes the record of a file, which need not be live, or the live one of a marker. */
struct found found_of_record(const struct attr_defaults *d, const struct record *r,
                             enum inode_kind kind, enum found_source source);
struct found found_of_file_entry(const struct attr_defaults *d, const struct entry *e);
/* Describes the directory that a listed key proves to exist. marker: that key is its marker. */
struct found found_of_dir_entry(const struct attr_defaults *d, const struct entry *e, bool marker);
enum found_source found_source_of(bool followed, bool lone);

/*
 * True if `later`, found under the file's key or at the end of its forwards, is that file. A key
 * that an older node has stored has no number, and stays the same file until a rename involves it.
 * A directory without a number adopts the first that it sees.
 */
bool found_is_same_file(const struct found *file, const struct found *later);
/* Orders two results for one inode. */
bool found_is_newer(const struct found *a, const struct found *than);
uint64_t found_file_id(const struct found *f);    /* as record_file_id() */
uint64_t found_content_id(const struct found *f); /* identifies the bytes; 0: not known */

/* For the state table. The version is left out, so every later result counts as newer. */
void found_encode(struct buf *out, const struct found *f);
struct found found_decode(struct cursor *c);

#endif
