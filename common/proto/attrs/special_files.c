/* special_files.c - the names of the types. */
#include "common/proto/attrs/special_files.h"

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
