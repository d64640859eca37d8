/* mountinfo.h - the lines of /proc/PID/mountinfo, whose format proc(5) describes. Pure. */
#ifndef KVFS_COMMON_HOST_MOUNTINFO_H
#define KVFS_COMMON_HOST_MOUNTINFO_H

#include <stdint.h>
#include <sys/types.h>

/* Blanks in the strings stay escaped. */
struct mountinfo {
    uint64_t id, parent_id;
    dev_t device;
    const char *root, *path, *type, *source;
};

/* Cuts the line into the strings of *out. 0 or -EBADMSG. */
int mountinfo_parse(char *line, struct mountinfo *out);

#endif
