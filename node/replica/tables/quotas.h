/*
 * quotas.h - the quotas as this replica enforces them (docs/internals/quota-accounting.md,
 * Counting).
 *
 * The use of a quota is the cluster's. It changes at once with each record that this node stores,
 * and node/upkeep/quota_sync.h adds what the other replica sets hold. Any thread; never blocks.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_QUOTAS_H
#define KVFS_NODE_REPLICA_TABLES_QUOTAS_H

#include "common/base/err.h"
#include "common/proto/usage/usage_table.h"
#include "common/ring/ring.h"

struct quotas;

int quotas_new(unsigned self, struct quotas **out); /* 0 or -ENOMEM */
void quotas_free(struct quotas *q);                 /* accepts NULL */

/* --- the table -------------------------------------------------------------------------------- */

/* Takes the sorted *table. True: its prefixes are new, so the store must be counted again. */
bool quotas_install(struct quotas *q, struct usage_table *table);
uint64_t quotas_serial(const struct quotas *q);
bool quotas_exist(const struct quotas *q);
/*
 * Adds the quotas that apply to any key of the prefix to the empty *out, sorted. Returns false if
 * the use of some has not been counted yet.
 */
bool quotas_get(struct quotas *q, struct span prefix, struct usage_table *out);

/* --- hard links ------------------------------------------------------------------------------- */

/* True if the record is an alias whose file is charged to other quotas than those of its key. */
bool quotas_is_crossing(struct quotas *q, struct span key, const struct record *rec);
/* True if such a record was stored or counted since the last call. */
bool quotas_take_crossing(struct quotas *q);

/* --- counting --------------------------------------------------------------------------------- */

/* Call under the key's lock, for each change of the store. ring: the installed one. */
void quotas_note_change(struct quotas *q, const struct ring *ring, struct span key,
                        const struct record *from, const struct record *to);
/* A walk over a view of the store. It begins and ends while no change is under way. 0, -ENOMEM. */
int quotas_begin_count(struct quotas *q, const struct ring *ring);
void quotas_count(struct quotas *q, struct span key, const struct record *rec);
void quotas_end_count(struct quotas *q, bool is_whole);

bool quotas_has_count(struct quotas *q, const struct ring *ring);
/*
 * Adds this node's share of each quota to the empty *out; see ledger_sum(). False: it has no count
 * for that table and ring.
 */
bool quotas_get_share(struct quotas *q, uint64_t serial, const struct ring *ring,
                      struct span earlier, struct usage_table *out);

struct quota_census {
    const struct usage_table *others; /* the shares of other nodes */
    const struct ring *own;           /* if not NULL, this node counts all its sets of that ring */
    bool is_whole;                    /* otherwise the sum can only raise the use */
};
void quotas_set_use(struct quotas *q, struct quota_census census);

/* --- admission: 0, or -EDQUOT with the quota in `why` ----------------------------------------- */

int quotas_admit(struct quotas *q, struct span subject, const struct demand *d, struct err *why);
/* Ends the charge of the key's earlier upload. */
void quotas_begin_upload(struct quotas *q, struct span subject);
/* Charges blocks to the key's upload, which has `credit` bytes for free from now on. */
int quotas_admit_blocks(struct quotas *q, struct span subject, int64_t n_bytes, int64_t credit,
                        uint64_t now_us, struct err *why);

#endif
