/*
 * lapses.h - when a write-behind mount may have kept closed files from others.
 *
 * writebehind.md: if it is "paused, cut off or unable to flush", others may miss what it has
 * deferred, and a crash loses that. At all other times it is held to an ordinary mount's model.
 */
#ifndef KVFS_TESTS_WHOLE_CHECKS_LAPSES_H
#define KVFS_TESTS_WHOLE_CHECKS_LAPSES_H

#include "tests/whole/world.h"

/* True if others may miss, or may have missed, a change that the mount had made by then. */
bool may_have_lapsed(const struct session *s, uint64_t changed_us); /* accepts NULL */
bool may_any_have_lapsed(uint64_t changed_us);
/* True if the mount has held any delegation since then. */
bool has_held_delegation(const struct session *s, uint64_t since_us);
/* True if it holds one for the key now. */
bool is_delegated_to(const struct session *s, const char *key);
/* When a recall may have had to wait for a fault. */
const struct timeline *lapses_stalled_recalls(void);

void lapses_sample(uint64_t previous_us);
void lapses_note_end(struct session *s); /* of its process */

#endif
