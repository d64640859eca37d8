/*
 * setup.h - the changes that a command makes to this machine. All are planned before the first
 * is made, so a refusal changes nothing. Functions block, and return 0 or -errno.
 */
#ifndef KVFS_CTL_DEPLOY_SETUP_H
#define KVFS_CTL_DEPLOY_SETUP_H

#include "ctl/base/new_file.h"

#define SETUP_STEPS_MAX 256U

enum setup_action {
    SETUP_MKDIR,
    SETUP_PROTECT, /* makes a directory immutable */
    SETUP_UNPROTECT,
    SETUP_WRITE,
    SETUP_REMOVE,
    SETUP_REMOVE_DROP_IN, /* and its directory, if that becomes empty */
    SETUP_RELOAD,         /* of systemd's configuration */
    SETUP_ENABLE,
    SETUP_DISABLE,
    SETUP_START,
    SETUP_STOP,
    SETUP_RESTART,
};

/* {0} is an empty plan. The fields are private. */
struct setup {
    unsigned n_steps;
    enum setup_action actions[SETUP_STEPS_MAX];
    struct new_file targets[SETUP_STEPS_MAX]; /* only SETUP_WRITE uses more than the path */
};

/* Plans a step for a path or unit, which it copies. -ENOMEM also if the plan is full. */
int setup_add(struct setup *s, enum setup_action action, const char *target);
/* Plans to write a file of root's, unless it is as wanted. Mode 0 keeps its mode and owners. */
int setup_add_file(struct setup *s, const char *path, const struct buf *text, mode_t mode,
                   gid_t group, struct err *err);
bool setup_is_empty(const struct setup *s);
/* Prints each step and, unless it is a dry run, takes it. Stops at the first failure. */
int setup_run(struct setup *s, bool dry_run, bool json, struct err *err);
/* Tells the user if there was nothing to change. */
void setup_print_if_empty(const struct setup *s);
void setup_fini(struct setup *s);

#endif
