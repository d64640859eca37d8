/*
 * id_map.h - a hash table of 64-bit ids to 64-bit values, 16 bytes a slot. Absent ids have the
 * value 0, and assigning 0 removes an id. Not thread-safe.
 */
#ifndef KVFS_COMMON_BASE_ID_MAP_H
#define KVFS_COMMON_BASE_ID_MAP_H

#include <stddef.h>
#include <stdint.h>

struct id_slot {
    uint64_t id, value;
};

/* {0} is empty. Callers may iterate over the slots, and change the values that are not 0. */
struct id_map {
    struct id_slot *slots;
    size_t cap;
    size_t n_used; /* including removed ids */
};

void id_map_fini(struct id_map *m); /* leaves it empty */
uint64_t id_map_get(const struct id_map *m, uint64_t id);
/* id must not be 0. 0 or -ENOMEM; changing or removing an id cannot fail. */
int id_map_set(struct id_map *m, uint64_t id, uint64_t value);
/* Returns the most bytes that the table may take once another id is added. */
size_t id_map_len_after_add(const struct id_map *m);
/* Resizes the table for the ids that remain. 0, or -ENOMEM with the table unchanged. */
int id_map_rehash(struct id_map *m);

#endif
