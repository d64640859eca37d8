/*
 * hash_table.h - an intrusive chained hash table that grows and shrinks by itself. It knows only
 * the hashes of its entries, so the caller compares the keys. Nothing can fail: without memory the
 * chains get longer. Not thread-safe.
 */
#ifndef KVFS_COMMON_BASE_HASH_TABLE_H
#define KVFS_COMMON_BASE_HASH_TABLE_H

#include <stddef.h>
#include <stdint.h>

struct hash_link {
    struct hash_link *next;
    uint64_t hash; /* need not be well mixed: a number may be its own hash */
};

/* {0} is empty. An empty table holds no memory. */
struct hash_table {
    struct hash_link **buckets; /* NULL: `only` is the one chain */
    struct hash_link *only;
    size_t mask, n;
};

void hash_table_add(struct hash_table *t, struct hash_link *link, uint64_t hash);
void hash_table_remove(struct hash_table *t, struct hash_link *link); /* it must be there */
/* Returns the next entry with this hash, newest first, or NULL. after: NULL at first. */
struct hash_link *hash_table_find(struct hash_table *t, uint64_t hash, struct hash_link *after);
/* The same for all entries, in no order. The table must not change during such a walk. */
struct hash_link *hash_table_next(struct hash_table *t, struct hash_link *after);
void hash_table_fini(struct hash_table *t); /* forgets the entries without touching them */

#endif
