/*
 * versions.h - the history of a name, of a file's contents or of its attributes, and which part of
 * it a reader may see. A history is a pointer to its newest version. Nothing here blocks.
 */
#ifndef KVFS_TESTS_WHOLE_TREES_VERSIONS_H
#define KVFS_TESTS_WHOLE_TREES_VERSIONS_H

#include "tests/whole/trees/contents.h"
#include "tests/whole/world.h"

#define N_XATTRS 3U
#define BY_MOUNT UINT32_MAX /* a mode or owner that follows each mount's options */

/* Those who see each other's changes at once. */
struct party {
    const struct session *session; /* NULL: an HTTP or S3 client */
    bool is_apart; /* it may miss its mount's changes, like a reader after an upload */
};

struct attributes {
    uint32_t mode, uid, gid, n_links;
    int64_t atime_ns; /* 0: it was never set */
    struct xattr_value {
        bool exists;
        struct contents bytes;
    } xattrs[N_XATTRS];
};

struct version {
    struct version *older;
    struct party by;
    unsigned call;        /* the number of its call in the tree */
    uint64_t shown_us;    /* other parties may see it from then on; VT_NEVER: it is withheld */
    uint64_t withheld_us; /* the start of that overwrite */
    uint64_t stored_us;   /* the cluster is known to have it, or a later one; or VT_NEVER */
    bool is_doubtful;     /* its call has failed, so it may take effect at any time, or never */
    bool may_be_lost;     /* its file was closed, but its mount may have failed to flush */
    bool is_whole;        /* it owes nothing to the older ones */
    union {
        struct item *item; /* that the name has; NULL: none */
        struct attributes attrs;
        struct {
            struct contents bytes;
            int64_t mtime_min_ns, mtime_max_ns;
            bool is_append, is_atomic;
            bool is_upload; /* which readers take for a rename */
        };
    };
};

struct observer {
    struct party party;
    uint64_t horizon_us; /* it must see what was stored by then */
    uint64_t ended_us;   /* of its read */
};

/* The versions that a read may return. */
struct choice {
    const struct version *newest, *oldest;
    struct observer of;
};

#define FOR_EACH_VERSION(v, w)                                                                     \
    for (const struct version *(v) = next_version(w, NULL); (v) != NULL; (v) = next_version(w, v))

bool is_same_party(struct party a, struct party b);
bool is_stored(const struct version *v);
/* Notes that the cluster has all of the history but its doubtful end. */
void versions_confirm(struct version *newest);

struct choice choice_of(const struct version *newest, struct observer o);
/* Returns the next older version, or the first after NULL. NULL at the end. */
const struct version *next_version(const struct choice *w, const struct version *v);
/* True if the observer must see the newest version. */
bool is_current(const struct version *newest, struct observer o);

/* For histories of contents: */

size_t choice_size_min(const struct choice *w);
bool choice_has_size(const struct choice *w, size_t size);
/* True if a read of len bytes through a mount's caches may return these. */
bool choice_has_bytes(const struct choice *w, size_t offset, size_t len, struct span bytes);
/* True if the cluster may have held exactly this value. */
bool choice_has_value(const struct choice *w, struct span bytes);
/* Traces how the bytes compare with the latest versions. */
void choice_explain(const struct choice *w, size_t offset, struct span bytes);

#endif
