/*
 * record.h - what a replica stores of a key besides the value's bytes, and the one encoding of it,
 * which disk and wire share (byte table in docs/internals/formats.md; a sample of each version in
 * tests/golden/).
 */
#ifndef KVFS_COMMON_PROTO_RECORD_H
#define KVFS_COMMON_PROTO_RECORD_H

#include "common/base/buf.h"
#include "common/base/limits.h"
#include "common/proto/ballot.h"
#include "common/proto/block.h"
#include "common/proto/generation.h"

enum record_flags {
    RECORD_TOMBSTONE = 1, /* deleted: no value, no attributes */
    RECORD_TREE = 2,      /* the value is the tree below `root`; otherwise it is flat, with sums */
};

/* The optional fields of format 3, in records and listing entries. Those set follow in order. */
enum record_fields {
    FIELD_LINKS = 1,
    FIELD_EXPIRY = 2,
    FIELDS_KNOWN = FIELD_LINKS | FIELD_EXPIRY,
    FIELD_ENTRY = 4, /* only in records */
};

/* The kinds of attributes in `attrs`. */
enum attr_kind {
    ATTR_CONTENT_TYPE = 1, /* without a name; value: the media type */
    ATTR_XATTR = 2,        /* name: with its namespace ("user.x"); value: any bytes */
};

/* Hidden; from S3. Ends with the record_value_id() that it describes, unless it is empty. */
#define INTEGRITY_ATTR "kvfs.s3"

/* The numbers are stored. */
enum link_role {
    LINK_NONE,          /* the file has this one name */
    LINK_HOME,          /* it has this name, and aliases */
    LINK_INTERNAL_HOME, /* it has only aliases */
    LINK_ALIAS,
    LINK_COPY, /* in a snapshot each name has the whole file; `id` counts the names that it had */
};

/* See links.h. All zero with LINK_NONE; the spans are borrowed like a record's attrs. */
struct links {
    enum link_role role;
    uint64_t group;
    struct span ids;  /* of a home: one u64 for each alias */
    uint64_t id;      /* of an alias ... */
    struct span home; /* ... and the key at which to look for its home first */
};

/*
 * A key that was never written has the version BALLOT_NONE, and no other field is set. attrs and
 * sums are borrowed: from the bytes that the record was decoded from, or from whoever built it.
 */
struct record {
    struct ballot version;
    uint32_t flags;
    uint64_t seq; /* number of writes that led to this record */
    uint8_t n_recent;
    uint64_t recent[RECENT_MAX]; /* ids of the last writes, newest first */
    uint64_t size;               /* bytes of the value */
    /* st_mode with the file type; 0: nobody set file attributes (stored over HTTP) */
    uint32_t mode;
    uint32_t uid, gid;
    /* device nodes: the device number in the high half; other files: their st_ino, 0: none */
    uint64_t rdev;
    int64_t mtime_ns, ctime_ns, atime_ns; /* since the epoch; for people, never for ordering */
    struct span attrs;                    /* encoded list of attributes, see attr_* below */
    /* one u64 per CHUNK_SIZE of the value: the XXH3 of that chunk */
    struct span sums;
    /*
     * See generation.h. New whenever the value does not derive from the one before. 0: the record
     * is of format 1; see record_generation().
     */
    uint64_t generation;
    struct block_ref root; /* with RECORD_TREE; a hole if the whole value is zeros */
    struct span notes;     /* see rename_note.h; borrowed like attrs; needs a generation */
    struct links links;    /* needs a generation, and format 3 */
    /* When nodes delete the file, in the cluster's time (expire.h); 0: never. Needs the same. */
    int64_t expires_ns;
    struct span entry; /* only in the trash (trash/entry.h); borrowed like attrs; needs the same */
};

static inline bool record_is_tree(const struct record *r)
{
    return (r->flags & RECORD_TREE) != 0;
}

/* Returns how many bytes of value are stored, and travel, with the record itself. */
static inline uint64_t record_flat_size(const struct record *r)
{
    return record_is_tree(r) ? 0 : r->size;
}

/*
 * Returns the generation of a live record, never 0. Format 1 stores none: it is derived from the
 * value and the inode number, so that any change of the bytes counts as a replacement.
 */
uint64_t record_generation(const struct record *r);

static inline bool record_is_live(const struct record *r)
{
    return !ballot_is_none(r->version) && !(r->flags & RECORD_TOMBSTONE);
}

/*
 * True if one and the same write made both records. Equal versions would be too strict a test: a
 * client that settles a key stores its record again, unchanged, under a version of its own.
 */
bool record_same_write(const struct record *a, const struct record *b);
/* True if both have the same value in the same form. */
bool record_same_value(const struct record *a, const struct record *b);

/*
 * Returns a number that two live records share if they are of one file in one state. Unlike the
 * version it survives settling, the steps of a rename, and a move of the file's home.
 */
uint64_t record_state_id(const struct record *r);

/* Makes a new inode number of random bits. SQLite and shells can hold only those below 2^63. */
static inline uint64_t inode_number_from(uint64_t bits)
{
    return bits & INT64_MAX;
}

/*
 * Returns the rdev of a copy of the file, by a number that names the copy. It has an inode number
 * of its own, or programs would take it for the original.
 */
uint64_t record_renumbered(const struct record *r, uint64_t number);

/* Returns r as a tombstone, which keeps its version, history, mtime and notes. */
struct record record_tombstone(const struct record *r);

/* True if `dead` is the tombstone that expiring r stores, which is dated by r's expiry. */
static inline bool record_expired_as(const struct record *r, const struct record *dead)
{
    return r->expires_ns != 0 && !record_is_live(dead) && dead->mtime_ns == r->expires_ns;
}

/* Returns the number of chunks of a value of this size; an empty value has none. */
uint64_t record_n_chunks(uint64_t size);

/*
 * Returns a number that two records share if they are of the same value, whatever else differs: a
 * change of attributes, or settling, gives a value a new version. 0: the value is empty.
 */
uint64_t record_value_id(const struct record *r);

/*
 * Appends the encoding, which ends in a checksum over the key and all bytes before it. Asserts that
 * the record is well-formed: the sums fit the size, say.
 */
void record_encode(struct buf *out, struct span key, const struct record *r);
/*
 * Decodes one record that fills `bytes` exactly; its attrs and sums borrow from there. -EBADMSG:
 * truncated, wrong magic, impossible lengths, wrong checksum (also if the record was stored under
 * another key). -EPROTO: a newer format version. Sets *out only on success.
 */
int record_decode(struct span bytes, struct span key, struct record *out);

/* Returns the expires_ns of an encoded record; 0 if it cannot be decoded. Cheap for most. */
int64_t record_expiry_in(struct span bytes, struct span key);

/* Appends the checksums of a whole value to `out`, 8 bytes per chunk. */
void record_sums(struct buf *out, struct span value);
/*
 * Checks that `data` is what r's value has from offset (a multiple of CHUNK_SIZE) on. data.len is
 * whole chunks, or reaches the end of the value. 0, -EBADMSG (damaged), -EINVAL (bad range).
 */
int record_verify(const struct record *r, uint64_t offset, struct span data);

/* A record that owns its memory: all its spans point into `own`. {0} is none. */
struct record_copy {
    struct record rec;
    struct buf own;
};
/* Makes a deep copy; 0 or -ENOMEM. Overwrites *out, which must not own memory. */
int record_copy(const struct record *r, struct record_copy *out);
/* Replaces *c by a deep copy of r, which may borrow from it. 0, or -ENOMEM with *c unchanged. */
int record_replace(struct record_copy *c, const struct record *r);
void record_copy_fini(struct record_copy *c);

/* Appends an attribute to an encoded list. Asserts the limits. */
void attr_add(struct buf *list, enum attr_kind kind, struct span name, struct span value);
/*
 * Steps through an encoded list; *pos starts at 0. 1: an attribute, 0: the end, -EBADMSG. The spans
 * borrow from list.
 */
int attr_next(struct span list, size_t *pos, enum attr_kind *kind, struct span *name,
              struct span *value);
/* Finds an attribute by kind and name. 0, -ENODATA, -EBADMSG. */
int attr_find(struct span list, enum attr_kind kind, struct span name, struct span *value);

#endif
