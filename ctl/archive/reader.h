/*
 * reader.h - reads a backup, or any other tar archive, as keys. Calls block as the file does.
 * -EBADMSG: the archive is truncated or corrupt, or has a member that cannot be a key.
 */
#ifndef KVFS_CTL_ARCHIVE_READER_H
#define KVFS_CTL_ARCHIVE_READER_H

#include <errno.h>

#include "common/base/err.h"
#include "common/base/private_errors.h"
#include "ctl/archive/member.h"

struct reader;

/* `fd` and `err`, which explains the failure of any call, must outlive the reader. */
int reader_new(int fd, struct err *err, struct reader **out);
void reader_free(struct reader *r);
/*
 * 1: *out is valid until the next member. 0: the archive has ended. Or -errno. READER_DAMAGED comes
 * once for each damaged part, whose keys `err` names. A substitute for each lost directory precedes
 * the keys in it. MEMBER_RESERVED: `err` names a member that is left out, and more may follow.
 */
int reader_next(struct reader *r, struct tar_member *out);
/*
 * 1: the next bytes of the value, valid until the next call; offsets ascend, and gaps are holes.
 * 0: the value is complete. Or -errno. After READER_DAMAGED, discard the bytes; reader_next() will
 * report the key.
 */
int reader_data(struct reader *r, uint64_t *offset, struct span *bytes);
/* Returns how many bytes of the file have been read. */
uint64_t reader_position(const struct reader *r);
/* True if each member has checksums. Otherwise wrong data shows only at the end, if at all. */
bool reader_checks_members(const struct reader *r);
uint64_t reader_n_damaged(const struct reader *r); /* keys, so far */
/*
 * At the end, returns how many keys the backup could not read. *keys borrows the first of them,
 * each as by buf_bytes16(). An empty one stands for any number of unknown keys.
 */
uint64_t reader_gaps(const struct reader *r, struct span *keys);

#endif
