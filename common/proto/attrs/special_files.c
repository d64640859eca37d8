/* special_files.c - the names of the types, and the values that can be a symlink's target. */
#include "common/proto/attrs/special_files.h"

#include <string.h>
#include <sys/stat.h>

const char *special_type(uint32_t mode)
{
    switch (mode & S_IFMT) {
    case S_IFLNK:
        return "symlink";
    case S_IFIFO:
        return "fifo";
    case S_IFSOCK:
        return "socket";
    case S_IFCHR:
    case S_IFBLK:
        return "device";
    default:
        return NULL;
    }
}

bool special_is(const struct record *rec)
{
    return record_is_live(rec) && special_type(rec->mode) != NULL;
}

bool special_takes_size(const struct record *rec, uint64_t size)
{
    return S_ISLNK(rec->mode) && size > 0 && size <= SYMLINK_LEN_MAX;
}

bool special_takes_bytes(struct span value)
{
    return memchr(value.data, '\0', value.len) == NULL &&
           memchr(value.data, '\n', value.len) == NULL;
}
