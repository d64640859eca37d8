/*
 * discards.h - the data that mounts have discarded. Each discard needs its cause from
 * docs/guide/outages.md, and then excuses errors and losses of its own file only.
 */
#ifndef KVFS_TESTS_WHOLE_CHECKS_DISCARDS_H
#define KVFS_TESTS_WHOLE_CHECKS_DISCARDS_H

#include "tests/whole/checks/identities.h"

/* A request on the file has failed, which may explain a discard. */
void discards_note_failure(const struct session *s, struct file_ref file, const char *request,
                           uint64_t sent_us);
/* True if the mount has discarded data of the file, which a call may report with this error. */
bool discard_explains(const struct session *s, struct file_ref file, int err);
bool has_failed_to_write(const struct session *s); /* to any file */
/* Call when the mount has ended: a discard can precede the failure that explains it. */
void discards_check(const struct session *s);
/* True if the mount has discarded data of any file with this error. */
bool has_discarded_since(const struct session *s, uint64_t since_us, int err);

#endif
