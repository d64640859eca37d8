/*
 * rights.h - the owner, mode and ACLs of a new key, whichever interface makes it
 * (docs/internals/names.md, "Inheritance"). Pure.
 *
 * A copy has *ceilings*: an encoded list of the rights of its source, and of the directories above
 * that. Each is the *model* for some levels of the target's path, where the key itself is level 0
 * and its directory level 1. To the directories below those levels it is a *gate*, which they must
 * keep closed. The lists of several sources can be concatenated.
 */
#ifndef KVFS_COMMON_PROTO_ATTRS_RIGHTS_H
#define KVFS_COMMON_PROTO_ATTRS_RIGHTS_H

#include "common/proto/attrs/acl.h"

#define LEVEL_TOP UINT16_MAX

struct creation {
    const struct record *dir; /* the marker of its directory; {0}: there is none */
    uint32_t mode, umask;     /* as for mknod() */
    bool has_user;            /* HTTP and S3 have none */
    uint32_t uid, gid;        /* of that user */
    struct span ceilings;     /* empty unless it belongs to a copy */
    unsigned level;
};

/*
 * Sets the mode, uid and gid of *out, and adds the key's ACLs to attrs. The mode is 0 if there is
 * no user, ceiling or inheritance. 0, -ENOSPC, -ENOMEM, or -EBADMSG if the ceilings are malformed.
 */
int rights_of_new_key(const struct creation *c, struct record *out, struct buf *attrs);

/* These append a ceiling, unless the record has no stored rights. */
void ceilings_add_source(struct buf *ceilings, const struct record *source, bool is_target_dir);
void ceilings_add_dir(struct buf *ceilings, const struct record *marker, unsigned first_level,
                      unsigned last_level);
/* True if a ceiling concerns a directory above the key. */
bool ceilings_have_dirs(struct span ceilings);
/*
 * Drops the gates for the levels below this one that its directory keeps closed. A marker without
 * a mode is open to all. NULL: the directory was made with these ceilings, and so closes each gate.
 */
void ceilings_pass(struct buf *ceilings, unsigned level, const struct record *marker);

#endif
