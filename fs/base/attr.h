/* attr.h - file attributes: from records and listing entries to struct stat, and changes to them.
 * Pure. */
#ifndef KVFS_FS_BASE_ATTR_H
#define KVFS_FS_BASE_ATTR_H

#include <stdbool.h>
#include <sys/stat.h>

#include "common/proto/attrs/overwrite.h"
#include "common/proto/attrs/dir_times.h"
#include "common/proto/message.h"
#include "common/proto/record.h"
#include "common/proto/usage/usage.h"

/*
 * st_ino. A new file gets a random number, which it keeps through renames and shows on
 * every mount. The number is stored in the record's rdev, which otherwise only devices need: they
 * keep their 32-bit device number in the low half, and st_ino in the high half. Keys that nodes up
 * to 0.3.0 stored, and directories not made by mkdir, have none, and show a hash of their path.
 * After an upload (generation.h), stat shows a hash of the number and the count of uploads.
 */

#define LOCK_ID_ATTR "kvfs.lock" /* hidden; identifies the locks of a file without a number */

/* Attributes shown for keys that have none (stored over HTTP), and for directories that exist only
 * through keys. */
struct attr_defaults {
    uint32_t uid, gid;
    uint32_t umask; /* removed from 0666 and 0777 */
};

/* The attributes of one file or directory, without its name. */
struct meta {
    uint32_t mode, uid, gid; /* mode includes the type */
    uint32_t n_links;        /* 0 counts as 1 */
    uint16_t n_uploads;      /* by which st_ino is shown; normally that of the generation */
    bool has_defaults;       /* the key has no mode and owner, so these are the mount's defaults */
    uint64_t rdev, size;
    uint64_t hole_len; /* at least this many bytes of size take no space */
    uint64_t ino;      /* st_ino, kept through renames; 0: it has that of its path */
    uint64_t value_id; /* record_value_id(); 0: not known */
    uint64_t generation; /* record_generation(); 0: not known */
    int64_t mtime_ns, ctime_ns, atime_ns;
};

/* Returns the size without holes. */
static inline uint64_t meta_data_len(const struct meta *m)
{
    return m->hole_len <= m->size ? m->size - m->hole_len : m->size;
}

/* Returns what comes and goes with one name of the file, for quotas. Mode 0 stands for no file. */
static inline struct usage meta_usage(const struct meta *m)
{
    bool owns_data = m->mode != 0 && m->n_links <= 1;

    return (struct usage){owns_data ? (int64_t)meta_data_len(m) : 0, m->mode != 0};
}

/* A change of attributes: by chmod, chown or utimens, or as the effect of a write. Only fields
 * whose bit is set count, and ctime. Sizes are changed elsewhere. */
enum attr_change_bits {
    CHANGE_MODE = 1,
    CHANGE_UID = 2,
    CHANGE_GID = 4,
    CHANGE_MTIME = 8,
    CHANGE_ATIME = 16,
    CHANGE_DROP_PRIVILEGES = 32, /* see attr_drop_privileges() */
    CHANGE_DROP_SETGID = 64,     /* even if the group may not execute the file */
};
struct attr_change {
    unsigned set; /* enum attr_change_bits */
    uint32_t mode, uid, gid;
    int64_t mtime_ns, atime_ns, ctime_ns;
};

/* Attributes of a live record or entry. dir: the key is a directory's marker, whatever its mode
 * says. */
struct meta meta_of_record(const struct attr_defaults *d, const struct record *r, bool dir);
struct meta meta_of_entry(const struct attr_defaults *d, const struct entry *e, bool dir);
/* Attributes of a directory without a marker. when_ns: its times, for example those of the first
 * key in it. */
struct meta meta_of_implicit_dir(const struct attr_defaults *d, int64_t when_ns);
/* Attributes of a new file or directory, with an st_ino of its own. rdev: of a device. */
struct meta meta_new(uint32_t mode, uint64_t rdev, uint32_t uid, uint32_t gid, int64_t now_ns);
/* Writes all attributes but the size into a record, which gets none of the mount's defaults. */
void meta_to_record(const struct meta *m, struct record *r);
/* path_ino: attr_st_ino() of its key, shown if it has no number of its own. */
uint64_t meta_st_ino(const struct meta *m, uint64_t path_ino);
void meta_to_stat(const struct meta *m, uint64_t path_ino, bool has_name, struct stat *out);
/* Applies the change. A new owner or group takes away the privileges of a program. */
void meta_apply(struct meta *m, const struct attr_change *ch);
/* True if the mode grants all of `wanted` (R_OK, W_OK) to a user who is in no other group. */
bool meta_permits(const struct meta *m, uint32_t uid, uint32_t gid, int wanted);
/* For a directory. */
enum mtime_origin meta_mtime_origin(const struct meta *m);
/*
 * Moves the times of a directory on, because a name in it was made or removed at now_ns. seen_ns:
 * its mtime as last seen before that. The times change even where the clocks of two machines
 * disagree, so that programs that compare them notice. But an mtime that somebody has set since
 * stays. Returns false if nothing is to be changed.
 */
bool meta_touch(struct meta *m, int64_t seen_ns, int64_t now_ns);
/* Adds a change that was asked for later to an earlier one. */
void attr_change_add(struct attr_change *ch, const struct attr_change *next);
/* Removes from a change what a later one, which was stored first, has overridden. */
void attr_change_yield(struct attr_change *ch, const struct attr_change *later);

/*
 * Returns the st_ino of a path, for a file or directory without a number of its own. It is the same
 * on every mount and after every remount. key: of the file, or prefix of the directory ("": the
 * root).
 */
uint64_t attr_st_ino(struct span key);
int64_t attr_now_ns(void);
/* Times before 1677 and after 2262, which a record cannot hold, become the nearest that it can. */
int64_t attr_ns_of(struct timespec ts);

#endif
