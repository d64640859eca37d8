/* command.h - what a kvctl command declares, and what it is called with. */
#ifndef KVFS_CTL_BASE_COMMAND_H
#define KVFS_CTL_BASE_COMMAND_H

#include "common/base/buf.h"
#include "common/base/err.h"
#include "common/cli/option.h"

enum exit_code {
    EXIT_OK,
    EXIT_FAILED,
    EXIT_USAGE,
    EXIT_UNAVAILABLE, /* no quorum: trying again may help */
    EXIT_DENIED,      /* the cluster refused the token, or a file is not permitted */
    EXIT_ATTENTION,   /* the command ran to its end, and has reported problems */
};

#define COMMAND_OPTIONS_MAX 12u
#define OPTION_REPEATS 1U /* in the `bits` of an option with a value: see ctl_option_next() */

struct ctl;

struct command {
    const char *name; /* one word or two: "token create" */
    /* For the help and the reference, as in a cli_option. All but the summary may be NULL. */
    const char *operands, *summary, *details;
    const char *example; /* the arguments that follow the name */
    const char *notes;   /* follows the details in the man page */
    const char *manual;  /* where the manual explains it: a link from docs/operations/kvctl.md */
    const char *choices; /* what completion offers as operands; NULL: files */
    unsigned n_operands_min, n_operands_max;
    struct cli_option options[COMMAND_OPTIONS_MAX + 1]; /* without set(): see ctl_option() */
    bool only_inspects; /* it reads the nodes' state, so the machine's own token may stand in */
    /*
     * Returns an exit code or -errno, and main() prints *err unless that is EXIT_OK or *err is
     * empty. -EHOSTDOWN becomes EXIT_UNAVAILABLE, and -EACCES EXIT_DENIED.
     */
    int (*run)(struct ctl *ctl, struct err *err);
};

#define COMMAND_GROUP_MAX 8u

/* Commands that the help lists under one heading. An array of groups ends with a NULL title. */
struct command_group {
    const char *title;
    const struct command *commands[COMMAND_GROUP_MAX + 1]; /* ends with NULL */
};

/* The options that every command takes. */
extern const struct cli_section kvctl_options[];

/* One invocation. The strings are those of argv. */
struct ctl {
    const struct command *command;
    char **operands;
    unsigned n_operands;
    const char *values[COMMAND_OPTIONS_MAX]; /* see ctl_option() */
    struct buf repeated;                     /* a struct cli_arg for each use of such an option */
    const char *config_path;
    bool is_config_given;
    const char *token_file; /* NULL: the one that cluster.json names */
    bool json;
    bool moves_nodes; /* it gives nodes new addresses, so displaced ones count as they are */

    /* NULL until connection.h opens them */
    struct config *cfg;
    char *mount_token_file;
    struct membership *membership;
    struct credentials *credentials;
    struct workers *workers;
    struct cluster *cluster;

    struct buf paths;    /* path.c: the struct buf of each of its results */
    uint64_t cluster_id; /* path.c: 0 until it has had to know */
    struct buf silent;   /* survey.c: u64 hashes of the addresses that last timed out */
};

/*
 * Fills in *ctl from the command line. Returns EXIT_OK or EXIT_USAGE.
 * After --help and --version, which it answers itself, ctl->command is NULL.
 */
int command_parse(const struct command_group *groups, int argc, char **argv, struct ctl *ctl,
                  struct err *err);
/* Returns the value of one of the command's options: "" for a flag, NULL if it was not given. */
const char *ctl_option(const struct ctl *ctl, const char *name);
/* Steps through the values of an option with OPTION_REPEATS; *at starts as 0. NULL: the end. */
const char *ctl_option_next(const struct ctl *ctl, const char *name, size_t *at);
/* Reads an option from 1 to max into *out, if it was given. Returns EXIT_OK or EXIT_USAGE. */
int ctl_option_number(const struct ctl *ctl, const char *name, unsigned max, unsigned *out,
                      struct err *err);
bool ctl_can_confirm(const struct ctl *ctl); /* true on a terminal, and without --json */
/* Asks whether to proceed, if it can and --yes is not given. 0 or -ECANCELED. */
int ctl_confirm(const struct ctl *ctl, struct err *err);

#endif
