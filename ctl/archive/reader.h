/*
 * reader.h - reads a backup, or any other tar archive, as keys. Calls block as the file does.
 * -EBADMSG: the archive is truncated or corrupt, or has a member that cannot be a key.
 */
#ifndef KVFS_CTL_ARCHIVE_READER_H
#define KVFS_CTL_ARCHIVE_READER_H

#include "common/base/err.h"
#include "ctl/archive/member.h"

struct reader;

/* `fd` and `err`, which explains the failure of any call, must outlive the reader. */
int reader_new(int fd, struct err *err, struct reader **out);
void reader_free(struct reader *r);
/* 1: *out is valid until the next member. 0: the archive has ended, and was intact. Or -errno. */
int reader_next(struct reader *r, struct tar_member *out);
/*
 * 1: the next bytes of the value, valid until the next call; offsets ascend, and gaps are holes.
 * 0: the value is complete. Or -errno.
 */
int reader_data(struct reader *r, uint64_t *offset, struct span *bytes);
/* Returns how many bytes of the file have been read. */
uint64_t reader_position(const struct reader *r);

#endif
