/*
 * plan.h - what a command will do to each name, kept from its count until it is carried out. So it
 * needs no cut meanwhile, for which a node on Redis would keep all that is deleted. One thread.
 * Calls block on a temporary file, which a long plan gets, and return 0 or -errno.
 */
#ifndef KVFS_CTL_WRITE_PLAN_H
#define KVFS_CTL_WRITE_PLAN_H

#include "common/client/cut/cut.h"
#include "common/proto/usage/usage.h"
#include "ctl/write/listed.h"

enum difference {
    DIFF_NONE,
    DIFF_MISSING,
    DIFF_CHANGED,
    DIFF_EXTRA,
    /* These change nothing: */
    DIFF_DENIED,  /* on either side, the name's file is beyond the token's prefix */
    DIFF_KEPT,    /* in place of DIFF_CHANGED, if what is live must stay */
    DIFF_BLOCKED, /* something is in its way, or its record is damaged */
    DIFF_OLD_LOG, /* a database or its log, while the other stays (databases.h) */
    N_DIFFERENCES,
};

static inline bool difference_is_change(enum difference d)
{
    return d > DIFF_NONE && d < DIFF_DENIED;
}

/* All is borrowed. */
struct name_pair {
    enum difference difference;
    struct span name;                   /* the live one */
    const struct cut_row *live, *saved; /* NULL: that side lacks the name */
    bool same_file;                     /* by its inode number, whatever has changed */
    bool is_shadowed;                   /* the saved file has a directory of its name beside it */
    struct span home;                   /* unless empty, of the live file that is written */
    struct span former_name;            /* as in key_change */
    uint8_t tag;                        /* the command's own */
};

/* A pair as the plan has kept it. All is borrowed during the visit. */
struct step {
    /* It lacks `live`. Of a saved file that is not restored, it has only mode, size and mtime. */
    struct name_pair pair;
    uint32_t live_mode;
    uint64_t live_number;
    struct listed_state listed; /* of the live key; {0}: there is none */
    struct usage growth;        /* that the change brings */
    uint64_t n_freed;           /* bytes that go with the live name */
};

/* {0} is empty. The fields are private. */
struct tree_plan {
    struct buf batch; /* the latest steps */
    struct blob *earlier;
    size_t earlier_len;
};

int tree_plan_add(struct tree_plan *p, const struct name_pair *pair, struct usage growth,
                  uint64_t n_freed);

struct plan_visitor {
    /* Gets the steps of a batch, before visit() gets the first of them. May be NULL. */
    void (*announce)(void *ctx, const struct step *s);
    int (*visit)(void *ctx, const struct step *s); /* an error ends the replay */
    void *ctx;
};
int tree_plan_replay(const struct tree_plan *p, const struct plan_visitor *v);
void tree_plan_fini(struct tree_plan *p);

#endif
