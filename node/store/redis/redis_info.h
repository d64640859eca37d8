/*
 * redis_info.h - what a Redis says of itself, and whether a node can keep its data in it.
 */
#ifndef KVFS_NODE_STORE_REDIS_REDIS_INFO_H
#define KVFS_NODE_STORE_REDIS_REDIS_INFO_H

#include <limits.h>

#include "node/store/redis/redis_link.h"
#include "node/store/store.h"

#define REDIS_RUN_ID_LEN 64

/* total 0: unknown */
struct redis_memory {
    uint64_t used, total;
};

struct redis_info {
    char run_id[REDIS_RUN_ID_LEN]; /* of its process; "": unknown */
    char policy[32], role[16];
    int major; /* of its version; 0: unknown */
    bool clustered, aof_off;
    bool rewriting;                  /* its log is being rewritten, or will be soon */
    bool has_config;                 /* else it refuses to report these: */
    bool aof, always, everysec, lax; /* lax: no fsync during a rewrite of its log */
    bool dumps, is_dumping;          /* it saves snapshots periodically; right now */
    struct redis_memory memory;
    bool is_local;
    bool has_no_port; /* it is known not to listen on TCP */
    char dir[PATH_MAX], log_name[NAME_MAX + 1]; /* where its log is, on its machine; "": unknown */
    char dump_name[NAME_MAX + 1];
    uint64_t log_len;
};

/* Copies s as a string, cut to the capacity of out. */
void redis_copy_text(char *out, size_t cap, struct span s);
/*
 * Asks Redis about itself; a user who lacks the right to (ACL) learns less. 0; -EAGAIN: it is
 * loading its data; -EHOSTDOWN. err says why.
 */
int redis_info_ask(struct redis_link *l, struct redis_info *out, struct err *err);
/*
 * Checks that Redis keeps what the fsync mode promises. -EINVAL, -EROFS: it does not; err says what
 * to set. What Redis refuses to report is taken for granted, and logged once: *told is then set.
 */
int redis_info_check(const struct redis_info *s, enum store_fsync mode, bool *told,
                     struct err *err);

#endif
