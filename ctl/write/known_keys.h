/*
 * known_keys.h - what a restore knows of the keys in its target: what listings have shown, and what
 * it has done since. One thread. Memory: a slot of an id_map for each key and directory seen.
 */
#ifndef KVFS_CTL_WRITE_KNOWN_KEYS_H
#define KVFS_CTL_WRITE_KNOWN_KEYS_H

#include "common/base/id_map.h"
#include "common/cluster/cluster.h"

enum known_flags {
    KNOWN_EXISTS = 1 << 0,
    KNOWN_SYMLINK = 1 << 1,
    KNOWN_HAS_ENTRIES = 1 << 2, /* of a directory, even without a marker */
    KNOWN_MAY_PASS_ON = 1 << 3, /* a marker that is set-group-ID, or may have a default ACL */
    KNOWN_DENIED = 1 << 4,      /* the token may not look */
    /* Only the caller sets these: */
    KNOWN_RESTORED = 1 << 5,         /* this run has made the key or directory */
    KNOWN_SHADOWED_FILE = 1 << 6,    /* the backup has the key beside a directory of its name ... */
    KNOWN_SHADOWED_SYMLINK = 1 << 7, /* ... and it is a symlink there */
    KNOWN_KEEPS_CHANGED = 1 << 8,    /* a file stays in the directory, although it differs ... */
    KNOWN_GETS_FILES = 1 << 9,       /* ... and another is restored there */
    KNOWN_WAITS = 1 << 10,           /* this run has read the file, and may yet store it */
};

/* The caller sets the first three, which are borrowed, and zeroes the others. */
struct known_keys {
    struct cluster *cluster;
    struct span prefix; /* it lists ahead only within this */
    struct err *err;
    struct id_map flags; /* by the hash of a key */
    struct buf ranges;   /* that were listed */
};

/*
 * Sets *flags to those of the key, which it lists first if it must. Blocks. 0, or -errno with a
 * text in err.
 */
int known_keys_find(struct known_keys *k, struct span key, unsigned *flags);
/* Returns the flags that are known already. */
unsigned known_keys_peek(const struct known_keys *k, struct span key);
/* Notes the saved size and mtime of a file that stays. 0 or -ENOMEM. */
int known_keys_note_saved(struct known_keys *k, struct span key, const struct record *saved);
/* True if the file was listed with those. */
bool known_keys_is_as_saved(const struct known_keys *k, struct span key);
/* Clears and then sets flags. KNOWN_EXISTS gives entries to all directories above. 0 or -ENOMEM. */
int known_keys_change(struct known_keys *k, struct span key, unsigned clear, unsigned set);
void known_keys_fini(struct known_keys *k);

#endif
