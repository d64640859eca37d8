/* settings.h - what a full backup keeps beside the keys: quotas, schedule, trash and expiry. */
#ifndef KVFS_CTL_BACKUP_SETTINGS_H
#define KVFS_CTL_BACKUP_SETTINGS_H

#include "common/proto/snapshot/catalog.h"
#include "common/proto/usage/usage_table.h"
#include "ctl/base/connection.h"

/* {0} is none. */
struct settings {
    uint32_t keep[N_TIERS]; /* as in the catalog */
    struct usage_table quotas;
    struct buf policy; /* saved_policy.h */
    struct buf rules;  /* saved_rules.h */
};

void settings_fini(struct settings *s);
/* Appends the value of SETTINGS_XATTR; nothing if there are no settings. 0 or -ENOMEM. */
int settings_encode(struct buf *out, const struct settings *s);
/* Replaces *out. 0, -EBADMSG, -EPROTO or -ENOMEM. */
int settings_decode(struct span text, struct settings *out);

/* Reads the cluster's settings with any token. Blocks. The caller finishes *out in any case. */
int settings_read(struct cluster *c, enum read_from from, struct settings *out, struct err *why);
/* Prints each setting to stderr, as left out for this reason. */
void settings_warn(const struct settings *s, const char *reason);

struct settings_outcome {
    size_t n_quotas;              /* applied */
    bool schedule, policy, rules; /* applied */
    size_t n_skipped;
};

static inline size_t settings_n_applied(const struct settings_outcome *o)
{
    return o->n_quotas + o->schedule + o->policy + o->rules;
}

/*
 * Applies the quotas if the cluster has never had any, and likewise each other setting: an old
 * limit could stop writers, and the others delete snapshots or files, or empty the trash.
 * Names on stderr what still differs. Blocks until the nodes apply them.
 */
struct settings_outcome settings_restore(struct ctl *ctl, struct settings *saved);

#endif
