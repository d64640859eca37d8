/*
 * seals.h - the keys that an exclusive mount has *sealed*: nothing that its predecessor has sent
 * can change them any more (docs/internals/exclusive.md). Any thread; nothing blocks.
 *
 * The set is exact and bounded. A key that it forgets is only sealed again.
 */
#ifndef KVFS_COMMON_CLIENT_REGISTER_SEALS_H
#define KVFS_COMMON_CLIENT_REGISTER_SEALS_H

#include "common/proto/message.h"

#define SEALS_BYTES_DEFAULT (16U << 20U)

struct seals;

struct seals *seals_new(size_t bytes_max); /* NULL: out of memory */

/* The rest accepts NULL, which stands for a client that needs no seals. */

void seals_free(struct seals *s);
/* True if the key, or those with this prefix, must be sealed before they are used. */
bool seals_apply_to(const struct seals *s, struct span key);
/*
 * Call once no older ballot can replace the record. One with an intent seals nothing, since its
 * rename may still commit.
 */
void seals_add(struct seals *s, struct span key, const struct record *rec, uint64_t now_us);
/* True if the result of a request that was sent at that time may be used. */
bool seals_cover(struct seals *s, struct span key, uint64_t sent_us);
bool seals_cover_entry(struct seals *s, const struct entry *e, uint64_t sent_us);

/* Notes that no predecessor can have sent anything below this marker, which is sealed. */
void seals_add_new_directory(struct seals *s, struct span marker);
bool seals_is_in_new_directory(struct seals *s, struct span key);
/*
 * True if no late creation can occupy the key: it was absent when it was sealed or later, or it is
 * below a new directory.
 */
bool seals_found_absent(struct seals *s, struct span key);
/* The same for a file's key and for the marker of its name, which would hide the file. */
bool seals_found_name_absent(struct seals *s, struct span key);

#endif
