/*
 * sums.h - puts correct checksums into bytes that should look like a record, a message or a
 * listing. Otherwise nothing that a fuzzer changes would get past the first check.
 *
 * These functions skip what makes no sense, and believe the lengths in the bytes only if they fit.
 * They move nothing.
 */
#ifndef KVFS_TESTS_FUZZ_SUMS_H
#define KVFS_TESTS_FUZZ_SUMS_H

#include "common/base/buf.h"

void sums_record(uint8_t *data, size_t len, struct span key);
/*
 * For a message whose head is at the start of data. Sets the head's length to len if it is
 * impossible, then the checksums of what the head contains (record, peek), and its own.
 */
void sums_request(uint8_t *data, size_t len);
void sums_answer(uint8_t *data, size_t len, struct span key);
/* For entries, as far as they can be told apart. */
void sums_entries(uint8_t *data, size_t len);

#endif
