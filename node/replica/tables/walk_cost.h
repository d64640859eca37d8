/*
 * walk_cost.h - when a background task may walk over the whole store. A small store is walked
 * whenever there is work; a large one when the likely gain justifies it, and otherwise daily. Pure.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_WALK_COST_H
#define KVFS_NODE_REPLICA_TABLES_WALK_COST_H

#include <stdint.h>

#define WALK_CHEAP_LEN (32u << 20)
#define WALK_REST_MAX_US (86400 * UINT64_C(1000000))
#define WALK_RECORD_LEN 128u
#define WALK_INDEX_PART 400u /* of the stored bytes */
#define WALK_BYTES_GAIN 4u   /* a walk over the blocks should concern so many times what it reads */

/* Estimates the bytes that are read for so many records, and the index of so many stored bytes. */
static inline uint64_t walk_cost(uint64_t n_keys, uint64_t n_bytes)
{
    return n_keys * WALK_RECORD_LEN + n_bytes / WALK_INDEX_PART;
}

/* worth: the cost that the pending work justifies. last_us: when the last walk was; 0: never. */
static inline bool walk_is_due(uint64_t cost, uint64_t worth, uint64_t last_us, uint64_t now_us)
{
    return cost <= WALK_CHEAP_LEN || worth >= cost || last_us == 0 ||
           now_us - last_us >= WALK_REST_MAX_US;
}

#endif
