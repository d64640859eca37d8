/*
 * spool.h - blobs too large for memory (MEMORY_BLOB_MAX), each in a mapped temporary file without a
 * name.
 *
 * The disk space is reserved before the blob exists, so that a full disk is an error here and never
 * kills a process that touches the mapping. Code that goes through such bytes once calls
 * spool_pass(): their pages then count as the kernel's cache, not as memory of the process.
 *
 * The files are in the directory set with spool_set_dir(), else in $TMPDIR, else in /var/tmp.
 */
#ifndef KVFS_COMMON_IO_SPOOL_H
#define KVFS_COMMON_IO_SPOOL_H

#include "common/base/buf.h"
#include "common/io/workers.h"

/* Call it once, before any thread starts. dir is borrowed for ever; NULL: the default. */
void spool_set_dir(const char *dir);
/* Where the files are. Borrowed from the environment, or as spool_set_dir() says. */
const char *spool_get_dir(void);
/*
 * Freeing a large file takes the file system long. The workers do it, rather than the thread that
 * happens to drop the last reference. They are borrowed until this is called with NULL, at which
 * time no thread may be dropping blobs. As the workers themselves drop blobs, end them first.
 */
void spool_set_workers(struct workers *w);
/* Runs a job that blocks on temporary files: on those workers, or at once if there are none. */
void spool_post(struct loop_job *job);
/* Logs a warning if there can be no temporary file, which small values do not need. */
void spool_check(void);
/* False if the files would take memory, as on tmpfs, or if their directory is missing. */
bool spool_is_on_disk(void);

/*
 * Makes room for cap bytes in *b, which is NULL or has no other user. Keeps the first `used` bytes,
 * and sets len to cap. 0, -ENOMEM, -ENOSPC, ...: *b is unchanged. Blocks on the disk.
 */
int spool_reserve(struct blob **b, size_t used, size_t cap);
/*
 * Makes a blob of cap > 0 bytes in a temporary file, however small. If there can be none, it uses
 * memory, within a bound for the whole process. Errors as above.
 */
int spool_new_file(size_t cap, struct blob **out);
/* Closes the blob's file descriptor, if it has one. It cannot be written or grown afterwards. */
void spool_seal(struct blob *b);
/*
 * Returns the disk space of the whole pages from..to of a mapped blob, if its file system can.
 * Nobody may use those bytes again. Blocks on the disk.
 */
void spool_discard(struct blob *b, size_t from, size_t to);
/* Returns the bytes in the temporary files of all blobs. Any thread. */
uint64_t spool_bytes(void);
/* Writes bytes at off, within len. 0, -EIO, ... May block on the disk, for a large blob only. */
int spool_write(struct blob *b, size_t off, struct span part);
/*
 * The bytes from..to of v will not be needed soon: takes their pages out of the process. Any thread
 * may still read them at any time. v may be part of any mapped blob; other values are left alone.
 */
void spool_pass(struct value v, size_t from, size_t to);

#endif
