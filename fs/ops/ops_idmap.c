/*
 * ops_idmap.c - reads what the kernel says about a caller in place of its ids, once ID-mapped
 * mounts are allowed. libfuse passes none of these flags on, so they come from the raw request.
 */
#include "fs/ops/pump.h"

#include <string.h>

bool idmap_keeps_setid(const struct request_cell *request)
{
    union {
        struct fuse_write_in write;
        struct fuse_setattr_in setattr;
        struct fuse_open_in open;
        struct fuse_setxattr_in setxattr;
    } args;

    memcpy(&args, request->body, sizeof(args));
    switch (request->head.opcode) {
    case FUSE_WRITE:
        return !(args.write.write_flags & FUSE_WRITE_KILL_SUIDGID);
    case FUSE_SETATTR:
        return !(args.setattr.valid & FATTR_KILL_SUIDGID);
    case FUSE_OPEN:
        return !(args.open.open_flags & FUSE_OPEN_KILL_SUIDGID);
    case FUSE_SETXATTR:
        return !(args.setxattr.setxattr_flags & FUSE_SETXATTR_ACL_KILL_SGID);
    default: /* FALLOCATE and COPY_FILE_RANGE have no such flag */
        return false;
    }
}

void idmap_shorten_setxattr(struct fuse_in_header *request)
{
    const size_t long_len = sizeof(struct fuse_setxattr_in);
    char *args = (char *)(request + 1);

    memmove(args + FUSE_COMPAT_SETXATTR_IN_SIZE, args + long_len,
            request->len - sizeof(*request) - long_len);
    request->len -= long_len - FUSE_COMPAT_SETXATTR_IN_SIZE;
}
