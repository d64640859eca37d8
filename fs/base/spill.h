/*
 * spill.h - the bytes of an open file that is too large for memory. They are in an unnamed
 * temporary file, holes included, in $TMPDIR or else in /var/tmp. Not locked: the file's lock
 * guards them. Calls block on the disk at most.
 */
#ifndef KVFS_FS_BASE_SPILL_H
#define KVFS_FS_BASE_SPILL_H

#include "common/base/buf.h"

struct spill;

/* Creates an empty one. 0, -ENOSPC, -EDQUOT, -EMFILE, -ENFILE, -ENOMEM; -EIO: the log has the
 * reason. */
int spill_new(struct spill **out);
/* What was lent stays valid. Accepts NULL. */
void spill_free(struct spill *s);

/* The range must lie within the size. 0, -EIO. */
int spill_read(const struct spill *s, uint64_t off, size_t len, uint8_t *to);
/* Writing behind the end leaves a hole. 0, -ENOSPC, -EFBIG, -EIO; the size is unchanged after an
 * error. */
int spill_write(struct spill *s, uint64_t off, struct span data);
int spill_truncate(struct spill *s, uint64_t size);
/* Turns a range within the size into a hole. */
int spill_punch(struct spill *s, uint64_t off, uint64_t len);
/* Finds the next byte from off on that is in a hole, or is in none; off lies within the size. 0, or
 * -ENXIO if only a hole is left. The end counts as a hole. */
int spill_seek(const struct spill *s, uint64_t off, bool hole, uint64_t *out);
/* Creates a second file with the same bytes and holes. */
int spill_copy(const struct spill *s, struct spill **out);

/* *out: all bytes, mapped, for a store. Until the value is released, by whichever thread, nothing
 * below spill_lent() may change. */
int spill_lend(struct spill *s, struct value *out);
/* The end of the bytes that are lent at present; 0: none are. */
uint64_t spill_lent(const struct spill *s);

/* The loans of one spill. Outlives it. */
struct loans;
/* The caller gets a reference. */
struct loans *spill_loans(const struct spill *s);
void loans_unref(struct loans *l);
/* Waits until something is returned, for limit_ms at most. Returns at once if nothing is lent. Any
 * thread. */
void loans_wait(struct loans *l, unsigned limit_ms);

#endif
