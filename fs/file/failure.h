/*
 * failure.h - a file's latest failed commit, and the decisions about data that is not stored.
 * Private to this folder. The other files report events here, and never discard data themselves.
 *
 * Functions named _locked need the file's lock, and keep it. Nothing blocks.
 */
#ifndef KVFS_FS_FILE_FAILURE_H
#define KVFS_FS_FILE_FAILURE_H

#include "common/base/private_errors.h"
#include "fs/file/file.h"

enum commit_cause { COMMIT_BACKGROUND, COMMIT_FLUSH };

/* Who has received the error since the last write. */
enum failure_state {
    FAILURE_NONE,
    FAILURE_UNREPORTED,
    FAILURE_SEEN,     /* by a flush whose result does not tell a program about its data */
    FAILURE_REPORTED, /* by a close, fsync, unlock or truncation */
};

/* Belongs to failure.c. */
struct failure {
    enum failure_state state;
    int err;
    struct err why;
    bool is_on_record; /* all dirty data counts as lost already, although the file keeps it */
};

/* --- the latest failure --- */

int failure_error_locked(const struct file *f); /* 0: there is none */
/* The same, but only if a flush has returned it, and nothing was written since. */
int failure_flush_error_locked(const struct file *f);

void failure_note_locked(struct file *f, int err, const struct err *why);
void failure_note_write_locked(struct file *f);
/* Call when the data has been stored, or the error no longer applies to it. */
void failure_clear_locked(struct file *f);
/* Returns the error for a flush of the batches up to this serial, and sets who->why. */
int failure_report_locked(struct caller *who, struct file *f, uint64_t serial);

/* --- events that may queue or discard data --- */

/* A failed commit has ended. False: its batch is gone, so the next commit need not wait. */
bool failure_on_commit_locked(struct file *f, enum commit_cause cause);
/* The last writer has closed the file, and its flush has failed with err. */
void failure_on_last_close_locked(struct file *f, int err);
/* The flush before an unlock has failed with err. No commit may be under way. */
void failure_on_unlock_locked(struct file *f, int err);
/* Discards what was written under locks that the mount has lost. The file is idle. */
void failure_on_revocation_locked(struct file *f);
/* Another client has deleted, replaced or overwritten the file. */
void failure_on_replaced_locked(struct file *f);
/* An atomic overwrite begins, which the old contents must outlast if it fails. */
void failure_on_overwrite_locked(struct file *f);
/* A crash has lost the file's data, or the lock that guarded it. The file fails for good. */
void failure_on_crash_locked(struct file *f, bool lacks_name);
/* Drops the batches of a stored file that is gone, if they have no bytes. That is no loss. */
void failure_drop_blank_locked(struct file *f);

/* Has each open handle report err once. term: of the locks that were lost with it, or 0. */
void failure_tell_handles_locked(struct file *f, int err, uint64_t term, bool of_open_writers);

#endif
