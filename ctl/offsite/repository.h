/*
 * repository.h - one repository of restic. Unless noted, calls block, and return 0 or -errno with a
 * text in err.
 */
#ifndef KVFS_CTL_OFFSITE_REPOSITORY_H
#define KVFS_CTL_OFFSITE_REPOSITORY_H

#include "ctl/base/command.h"
#include "ctl/offsite/restic.h"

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
    bool has_piped_password; /* which lasts only as long as this process */
};

/*
 * These set restic's variables, so no other thread may exist yet. They may also return EXIT_USAGE.
 * The first takes the repository from the command's operand. The second sets what
 * REPOSITORY_OPTIONS name, of which either may be NULL. The third does both for the command line.
 */
int repository_locate(struct repository *r, const struct ctl *ctl, struct err *err);
int repository_set_access(struct repository *r, const char *password_file, const char *options,
                          struct err *err);
int repository_configure(struct repository *r, const struct ctl *ctl, struct err *err);
void repository_fini(struct repository *r);
/* True if restic's variables give it a password. Does not block. */
bool repository_has_password(void);

int repository_open(struct repository *r, struct err *err);
int repository_open_or_create(struct repository *r, struct err *err);

/* Repeats attempt() for up to an hour while it returns RESTIC_LOCKED. Returns its last result. */
int repository_await_lock(const struct repository *r, int (*attempt)(void *ctx, struct err *err),
                          void *ctx, struct err *err);
/* The same for restic_run(). */
int repository_run(const struct repository *r, const struct command_line *c,
                   struct restic_listener l, struct err *err);

#endif
