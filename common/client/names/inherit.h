/*
 * inherit.h - finds the directory from which a new key inherits a default ACL or a group
 * (docs/internals/names.md, "Inheritance"). Mounts do that for themselves.
 *
 * The same search finds a symlink that the key would hide: as a directory wins over a file of its
 * name, one key below the link would take away every path that leads through it.
 */
#ifndef KVFS_COMMON_CLIENT_NAMES_INHERIT_H
#define KVFS_COMMON_CLIENT_NAMES_INHERIT_H

#include "common/client/names/names.h"

struct write_op;

/* What a process remembers of directories that pass nothing on, and are no symlinks. Any thread. */
struct inheritance {
    struct known_dirs *plain;
    /* An entry holds while this returns what it did before the read: RELIANCE_US at most. */
    uint64_t (*generation)(struct inheritance *in);
    struct known_dirs *unmarked; /* those with no marker at or above them; may be NULL */
};

/* True if the key is known to inherit nothing, and to hide no symlink. */
bool inherit_is_needless(struct inheritance *in, struct span key);
/* True if a recent search has found no marker at or above the directory. */
bool inherit_is_unmarked(struct inheritance *in, struct span dir);
/*
 * Sets *dir to the marker of the key's directory if that has inheritable rights, and else leaves it
 * {0}. Below such a directory it stores the missing markers, as mkdir -p would. Ends with 0, an
 * error of a read or write, or HIDES_SYMLINK, before which it has stored nothing.
 */
struct op *inherit_find(struct op *parent, struct inheritance *in, struct record_copy *dir,
                        op_done_fn *done, void *arg);
/* The same search for this key, which only looks for a symlink, and stores nothing. */
struct op *inherit_check(struct client *c, struct inheritance *in, struct span key,
                         op_done_fn *done, void *arg);
/*
 * rights_of_new_key() for a request without a user. rec->attrs then borrows from *attrs, where the
 * present ones come last. ceilings may be NULL. 0, -E2BIG, -EBADMSG or -ENOMEM.
 */
int inherit_apply(const struct record *dir, struct span key, const struct buf *ceilings,
                  unsigned level, struct record *rec, struct buf *attrs);
bool inherit_is_link(const struct record *rec);
/* Explains that a key below `dir` would hide the symlink of that name. Returns HIDES_SYMLINK. */
int inherit_refuse_link(struct span dir, struct err *why);
/* A register hook that completes a draft that `inherits`. It may fail with -E2BIG or -ENOMEM. */
int write_inherit(struct write_op *w);

#endif
