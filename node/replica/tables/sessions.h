/*
 * sessions.h - extends the leases that a sleeping mount may depend on.
 *
 * Requests do not name their sender, and a mount does not report a value until it renews its lease.
 * So the node notes when any client used a value, and when each mount was last heard. A mount that
 * falls silent may hold whatever was in use shortly before. Those leases last until it has had the
 * time to renew its own, or has unmounted, or SLEEP_MAX_S have passed.
 *
 * In memory only. Any thread; nothing blocks or fails. What cannot be recorded is not extended.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_SESSIONS_H
#define KVFS_NODE_REPLICA_TABLES_SESSIONS_H

#include "common/base/clock.h"

#define SLEEP_MAX_S (72U * 3600) /* a weekend */

struct sessions;

int sessions_new(struct clock *clock, uint64_t lease_us, struct sessions **out); /* or -ENOMEM */
void sessions_free(struct sessions *s);                                          /* accepts NULL */

/* Notes a client's HELLO; see session_tag.h. */
void sessions_hear(struct sessions *s, uint64_t tag);
/* Notes that a client has read, written, staged or renewed the value with this id (not 0). */
void sessions_note_use(struct sessions *s, uint64_t value);
/* Finds out who is asleep by now, and forgets what concerns nobody. Call before leases expire. */
void sessions_review(struct sessions *s);
/* True if, as of the last review, a mount that sleeps or has just woken may hold the value. */
bool sessions_may_hold(struct sessions *s, uint64_t value);
unsigned sessions_n_asleep(struct sessions *s); /* as of the last review */

#endif
