/*
 * parity_setting.h - whether a cluster shards its settled data (docs/internals/parity.md). Pure.
 *
 * It fits one number, in which HELLO and a node's state carry it. The higher of two is the newer.
 * PARITY_KEY has that number as a u64.
 */
#ifndef KVFS_COMMON_PROTO_ENCODINGS_PARITY_SETTING_H
#define KVFS_COMMON_PROTO_ENCODINGS_PARITY_SETTING_H

#include "common/base/buf.h"

#define PARITY_KEY span_of("\0parity", 7)
#define PARITY_REPLICAS_MIN 3U
#define PARITY_NUMBERS 256U /* nodes whose numbers are equal modulo this have the same shards */
#define PARITY_AFTER_S_DEFAULT 3600U
#define PARITY_SERIAL_MAX (UINT32_MAX >> 1)

/* Ends the error of a full disk. */
#define PARITY_HELD_UP_TEXT                                                                        \
    "; while a node is down, deleting sharded files frees nothing: start it, even with an empty "  \
    "disk"

/* {0}: it was never set. */
struct parity_setting {
    uint32_t serial; /* rises with each change */
    bool is_on;
    uint32_t after_s; /* for how long a block stays whole */
};

static inline uint64_t parity_setting_number(struct parity_setting s)
{
    return (uint64_t)s.serial << 33 | (uint64_t)s.is_on << 32 | s.after_s;
}

static inline struct parity_setting parity_setting_of(uint64_t number)
{
    return (struct parity_setting){(uint32_t)(number >> 33), number >> 32 & 1, (uint32_t)number};
}

#endif
