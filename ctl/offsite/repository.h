/*
 * repository.h - runs restic on one repository. For the main thread. Unless noted, calls block, and
 * return 0 or -errno with a text in err.
 */
#ifndef KVFS_CTL_OFFSITE_REPOSITORY_H
#define KVFS_CTL_OFFSITE_REPOSITORY_H

#include "ctl/base/command.h"
#include "ctl/base/program.h"

/* The options of each command that opens a repository. */
/* clang-format off */
#define REPOSITORY_OPTIONS \
    {.name = "password-file", .value = "FILE", .fallback = "`$RESTIC_PASSWORD_FILE`", \
     .help = "Read the repository's password from this file."}, \
    {.name = "restic-options", .value = "WORDS", \
     .help = "Pass these global options to restic.", \
     .details = "Separate them by spaces, and use absolute paths. Example: `--limit-upload=4000`."}
/* clang-format on */

/* Starts as {0}, and is finished even after an error. */
struct repository {
    char *location;             /* for people and the cluster: absolute, and without a password */
    struct command_line restic; /* with the user's options; each command adds to a copy */
    uint64_t id;                /* the hash of restic's id, after repository_open() */
    char *options;
};

/*
 * These take the repository from the command's operand, and its password and options from
 * REPOSITORY_OPTIONS. They set restic's variables, so no other thread may exist yet. They may also
 * return EXIT_USAGE.
 */
int repository_locate(struct repository *r, const struct ctl *ctl, struct err *err);
int repository_configure(struct repository *r, const struct ctl *ctl, struct err *err);
void repository_fini(struct repository *r);

int repository_open(struct repository *r, struct err *err);
int repository_open_or_create(struct repository *r, struct err *err);

#define RESTIC_INCOMPLETE 3 /* its exit status if some files could not be read */

/* The message is borrowed. */
typedef void restic_message_fn(void *ctx, struct span json);
/*
 * Runs a command, and passes it each line of JSON; on_message may be NULL. Waits up to an hour for
 * another program's lock. May also return RESTIC_INCOMPLETE.
 */
int repository_run(const struct repository *r, const struct command_line *c,
                   restic_message_fn *on_message, void *ctx, struct err *err);

#endif
