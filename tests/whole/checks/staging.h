/* staging.h - which mount has uploaded blocks of which file ahead of a flush, and their expiry. */
#ifndef KVFS_TESTS_WHOLE_CHECKS_STAGING_H
#define KVFS_TESTS_WHOLE_CHECKS_STAGING_H

#include "tests/whole/checks/identities.h"

/* A mount, or with NULL another process, sends blocks for this key. */
void staging_note_upload(const struct session *by, struct span key);
/* A short lease has ended on a block that was staged for this key, but never committed. */
void staging_note_expiry(struct span key);

/* True if the mount has uploaded blocks of the file. */
bool has_uploaded(const struct session *s, struct file_ref file);
/* True if blocks of such an upload have expired since file.since_us. */
bool has_upload_expired(const struct session *s, struct file_ref file);

#endif
