/*
 * dirtime.h - the times of directories in which this mount makes and removes names.
 *
 * They show here at once, but are stored a little later, once for all changes until then:
 * DIRTIME_MS after the first change, at fsync of the directory or kvfs --sync, or when the mount
 * ends. So making or removing a name costs no second write. (A mount that is killed loses the
 * directory times of about the last second, never the names.) Other mounts learn of the new time as
 * of any change.
 *
 * The store is a conditional write of the directory's marker. It never creates one, so a directory
 * that anybody removed stays removed; and it leaves an mtime alone that was set since
 * (meta_touch()). Any other write of the marker takes the time along. A directory without a marker
 * (the root, or one that exists only through keys) has its time in this mount alone.
 *
 * Mounts that change one directory at the same time would all write its marker, and each write
 * makes all others read it. So if the feed reports other clients' changes there, a round only reads
 * the marker, and a later round reads it again. If the mtime has advanced in between, that write
 * followed every change from before the first read, and stands for them unless their time is later.
 * Otherwise the mount writes. The feed alone cannot show that order, since it may be late. fsync,
 * kvfs --sync and the end of the mount always write.
 *
 * Not for handlers. `in` is always the inode of a directory, referenced.
 */
#ifndef KVFS_FS_CORE_DIRTIME_H
#define KVFS_FS_CORE_DIRTIME_H

#include "fs/core/core.h"

#define DIRTIME_MS 1000u

int dirtimes_new(struct fs *fs, struct dirtimes **out);
/* No store may be under way. Times that were not stored are lost. Accepts NULL. */
void dirtimes_free(struct dirtimes *d);

/* Call when a name has just been made, removed or moved in the directory. Does not block. */
void dirtime_touch(struct fs *fs, struct inode *in);
/*
 * Call when a file that was created earlier has been stored for the first time. If some write has
 * already taken its directory's time along, other mounts may have seen that before the name, so the
 * time moves on once more.
 */
void dirtime_appeared(struct fs *fs, struct span key);
/* Updates *m, which was read from the record in this version, with a time that the record does not
 * have yet. */
void dirtime_show(struct fs *fs, struct inode *in, struct ballot version, struct meta *m);

/*
 * For a call that writes the directory's record anyway. In its edit, dirtime_join() adds the time
 * that is not stored yet to *m, the attributes of the record that would be replaced; version is
 * that record's. False: *m is unchanged. After the write, pass *joined and the new version to
 * dirtime_joined().
 */
struct dirtime_joined {
    int64_t changed_ns;    /* 0: there was nothing to store */
    struct ballot version; /* of the record that would be replaced */
};
bool dirtime_join(struct fs *fs, struct inode *in, struct ballot version, struct meta *m,
                  struct dirtime_joined *joined);
void dirtime_joined(struct fs *fs, struct inode *in, const struct dirtime_joined *joined,
                    struct ballot version);
/* Call before the mtime is set, which overrides earlier changes. Returns the time that was not
 * stored yet, for dirtime_give_back() if setting the mtime fails. */
int64_t dirtime_clear(struct fs *fs, struct inode *in);
void dirtime_give_back(struct fs *fs, struct inode *in, int64_t changed_ns);

/* Stores the time now if it is not stored yet; blocks. Returns -EINTR or 0: another failure costs
 * only the time. */
int dirtime_store(struct fs *fs, struct caller *who, struct inode *in);
/* Likewise for all directories. After a failure it leaves the rest to the background. */
int dirtimes_sync(struct fs *fs, struct caller *who);
/* Stores all times when the mount ends. Blocks, for a few seconds as a rule. */
void dirtimes_store_all(struct fs *fs, struct caller *who);

#endif
