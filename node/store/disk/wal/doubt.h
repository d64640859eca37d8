/*
 * doubt.h - DIR/in-doubt: the log had a flaw that may have cost acknowledged writes (wal_check.h).
 *
 * Opening the database drops the flaw, so the mark must be durable first. It stays until the
 * replica has recorded that it must recover. All calls block, and return 0 or -errno.
 */
#ifndef KVFS_NODE_STORE_DISK_WAL_DOUBT_H
#define KVFS_NODE_STORE_DISK_WAL_DOUBT_H

#include "common/base/err.h"
#include "node/store/disk/wal/wal_check.h"

/* Marks the store, and copies the flawed log and all later ones to DIR/doubtful-NUMBER.log. */
int doubt_raise(const char *dir, const char *db, const struct wal_report *flaw);
/* Sets why to the reason for the mark, or to "" if there is none. */
int doubt_read(const char *dir, struct err *why);
/* Removes the mark, if there is one. The copies stay. */
int doubt_clear(const char *dir);

#endif
