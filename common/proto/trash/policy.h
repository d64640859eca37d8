/*
 * policy.h - what an admin has decided about the trash: the value of TRASH_POLICY_KEY
 * (docs/internals/formats.md). Pure.
 */
#ifndef KVFS_COMMON_PROTO_TRASH_POLICY_H
#define KVFS_COMMON_PROTO_TRASH_POLICY_H

#include "common/proto/key_class.h"

#define TRASH_KEEP_DEFAULT_US (86400 * UINT64_C(1000000))
#define TRASH_KEEP_MIN_US UINT64_C(1000000)
#define TRASH_KEEP_MAX_US (3650 * TRASH_KEEP_DEFAULT_US)
#define TRASH_RULES_MAX 256U
#define TRASH_RULES_LEN_MAX (32U << 10)
#define TRASH_FOR_EVER UINT64_MAX
/* A date that is further ahead than this comes from wrong clocks. */
#define TRASH_LEAD_MAX_US UINT64_C(5000000)

/* A new cluster has this policy, which is never stored under the key. */
#define TRASH_SERIAL_OF_NEW 1U
#define TRASH_POLICY_OF_NEW                                                                        \
    ((struct trash_policy){TRASH_SERIAL_OF_NEW, TRASH_ON, TRASH_KEEP_DEFAULT_US, .horizon_us = 1})

/* The numbers are stored. */
enum trash_mode : uint8_t {
    TRASH_UNDECIDED, /* an upgraded cluster, which stores no entries */
    TRASH_ON,
    TRASH_OFF, /* entries have no contents */
};

/* {0}: undecided. */
struct trash_policy {
    uint64_t serial;
    enum trash_mode mode;
    uint64_t keep_us;
    uint64_t horizon_us; /* a node's own may be later */
    struct span rules;   /* for trash_rule_next(); borrowed */
};

/* The entries of this name, and of all below it, are dead if they are older than until_us. */
struct trash_rule {
    struct span path; /* empty: all names */
    uint64_t until_us;
};

/* c starts as a cursor of the rules, from which *out borrows. False after the last. */
bool trash_rule_next(struct cursor *c, struct trash_rule *out);
bool trash_rule_covers(struct span path, struct span name);
void trash_rule_add(struct buf *rules, struct trash_rule rule);
/* Returns the latest until_us of the rules that cover the name; 0: there is none. */
uint64_t trash_rules_until_us(struct span rules, struct span name);
/* Appends the rules that still matter: those after the horizon that no wrong clock has dated. */
void trash_rules_prune(struct buf *out, const struct trash_policy *p, uint64_t latest_us);
bool trash_rules_fit(struct span rules);

void trash_policy_encode(struct buf *out, const struct trash_policy *p); /* not an undecided one */
/* *out borrows from the bytes. No bytes are the undecided policy. 0 or -EBADMSG. */
int trash_policy_decode(struct span bytes, struct trash_policy *out);

/* Returns the horizon that age alone gives. It moves in steps, so that all nodes agree on it. */
uint64_t trash_aged_horizon_us(uint64_t keep_us, uint64_t now_us);
const char *trash_mode_name(enum trash_mode mode);

#endif
