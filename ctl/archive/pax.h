/*
 * pax.h - reads a member's raw headers, for what libarchive drops or gets wrong. No I/O. Results
 * borrow from the input, which begins with the member's first header.
 */
#ifndef KVFS_CTL_ARCHIVE_PAX_H
#define KVFS_CTL_ARCHIVE_PAX_H

#include "common/base/buf.h"

/*
 * Looks for the record that begins with `keyword`, which ends in '='. 1: *value is set. 0: there is
 * none, and *type is that of the member's own header. -EBADMSG: the headers are malformed.
 */
int pax_find(struct span headers, const char *keyword, struct span *value, uint8_t *type);

#endif
