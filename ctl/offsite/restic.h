/*
 * restic.h - runs a command of restic, and tells from its messages why it has failed. Before 0.17,
 * restic has one exit status for all failures. Any thread. Unless noted, calls block, and return 0
 * or -errno with a text in err.
 */
#ifndef KVFS_CTL_OFFSITE_RESTIC_H
#define KVFS_CTL_OFFSITE_RESTIC_H

#include <errno.h>

#include "common/base/private_errors.h"
#include "ctl/base/program.h"

#define RESTIC_INCOMPLETE 3 /* its exit status if some files could not be read */

/* restic's failures are these errnos, and the RESTIC_ codes of private_errors.h. */
#define RESTIC_FAILED (-EIO) /* for none of the other reasons */
#define RESTIC_FULL (-ENOSPC)
#define RESTIC_DISCONNECTED (-ECONNRESET)

/* Any member may be 0. Messages are borrowed. An error from a function ends the command. */
struct restic_listener {
    int (*on_message)(void *ctx, struct span json);
    int (*on_output)(void *ctx, struct span bytes); /* gets stdout in place of on_message() */
    int (*on_error)(void *ctx, struct span line);   /* gets stderr, which is then not shown */
    void *ctx;
    unsigned idle_limit_s; /* as in program_listener */
};

/* Runs the command once. May also return RESTIC_INCOMPLETE. */
int restic_run(const struct command_line *c, struct restic_listener l, struct err *err);
/* An on_output() or on_message() that appends to the struct buf at ctx. */
int restic_collect(void *buf, struct span bytes);

/* What a message of restic, without the names of files, says about the stored data. */
enum damage {
    DAMAGE_NONE,    /* nothing: the connection may have failed */
    DAMAGE_EXACT,   /* all the data that restic has asked for is lost */
    DAMAGE_PARTIAL, /* some of it is: a pack is truncated, or has a bad sector */
};
/* These do not block. The second ignores a line that is not about a backup's data. */
enum damage restic_damage(struct span message);
enum damage restic_damage_in_line(struct span line);
/* True if restic says in this line that it will repeat a request. */
bool restic_is_retrying(struct span line);

/* True if the line has this text. */
bool restic_says(struct span line, const char *text);

/* Appends the part of a pattern that matches just these bytes. */
void restic_add_literal(struct buf *out, struct span path);
/* Appends "OPTION=PATTERN" and a NUL. It matches the absolute path, or all that begin so. */
void restic_add_pattern(struct buf *out, const char *option, struct span path, bool is_prefix);

/* The failed attempts since a command that only reads has last made progress. Starts as {0}. */
struct retries {
    unsigned n, n_idle;
};
unsigned retries_idle_limit_s(const struct retries *r); /* for the next attempt */
/* After an attempt has failed with rc: waits and returns 0, or returns the final error. */
int retries_wait(struct retries *r, int rc, struct err *err);

#endif
