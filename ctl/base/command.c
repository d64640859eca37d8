/* command.c - parses kvctl's command line, and prints its help. */
#include "ctl/base/command.h"

#include <assert.h>
#include <errno.h>
#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "common/base/limits.h"
#include "common/base/nearest.h"
#include "common/base/text.h"
#include "common/proto/version.h"
#include "ctl/base/output.h"

#define HELP_WIDTH 80
#define HELP_INDENT 29  /* the column of the descriptions */
#define OPTION_BASE 256 /* getopt_long() returns this plus the option's index */

enum { OPT_CONFIG, OPT_TOKEN_FILE, OPT_JSON, OPT_HELP, OPT_VERSION, N_GLOBALS };

static const struct command_option globals[N_GLOBALS] = {
    [OPT_CONFIG] = {"config", "FILE",
                    "The cluster's configuration (default: cluster.json in this directory, or else "
                    "in /etc/kvfs)."},
    [OPT_TOKEN_FILE] =
        {"token-file", "FILE",
         "Read the access token from this file (default: auth.token_file in the configuration)."},
    [OPT_JSON] = {"json", NULL, "Print JSON instead of text."},
    [OPT_HELP] = {"help", NULL, "Print this help, or the help of COMMAND."},
    [OPT_VERSION] = {"version", NULL, "Print the version."},
};

static unsigned n_options(const struct command *command)
{
    unsigned n = 0;

    while (command != NULL && n < COMMAND_OPTIONS_MAX && command->options[n].name != NULL)
        n++;
    return n;
}

int ctl_option_number(const struct ctl *ctl, const char *name, unsigned max, unsigned *out,
                      struct err *err)
{
    const char *text = ctl_option(ctl, name);
    uint64_t n;

    if (text == NULL)
        return EXIT_OK;
    if (!text_number(span_str(text), max, &n) || n < 1)
        return err_set(err, EXIT_USAGE, "--%s: '%s' is not a number from 1 to %u", name, text, max);
    *out = (unsigned)n;
    return EXIT_OK;
}

const char *ctl_option(const struct ctl *ctl, const char *name)
{
    unsigned i = 0, n = n_options(ctl->command);

    while (i < n && strcmp(ctl->command->options[i].name, name) != 0)
        i++;
    assert(i < n);
    return ctl->values[i];
}

int ctl_option_prefix(const struct ctl *ctl, struct span *out, struct err *err)
{
    const char *text = ctl_option(ctl, "prefix");

    *out = span_str(text != NULL ? text : "");
    if (out->len > KEY_LEN_MAX)
        return err_set(err, EXIT_USAGE, "--prefix is longer than %u bytes", KEY_LEN_MAX);
    if (text != NULL)
        output_warn_if_path(text);
    return EXIT_OK;
}

int ctl_confirm(const struct ctl *ctl, struct err *err)
{
    char line[16];

    if (ctl_option(ctl, "yes") != NULL || ctl->json || !isatty(STDIN_FILENO) ||
        !isatty(STDERR_FILENO))
        return 0;
    fputs("Proceed? [y/N] ", stderr);
    fflush(stderr);
    if (fgets(line, sizeof(line), stdin) != NULL &&
        (strcasecmp(line, "y\n") == 0 || strcasecmp(line, "yes\n") == 0))
        return 0;
    return err_set(err, -ECANCELED, "nothing was changed");
}

/* Prints a paragraph whose lines begin at this column, where the cursor must already be. */
static void print_wrapped(const char *text, int column)
{
    size_t width = (size_t)(HELP_WIDTH - column);
    const char *space;

    while (strlen(text) > width && (space = memrchr(text, ' ', width + 1)) != NULL) {
        printf("%.*s\n%*s", (int)(space - text), text, column, "");
        text = space + 1;
    }
    puts(text);
}

static void print_item(const char *dashes, const char *name, const char *value, const char *help)
{
    int width = printf("  %s%s %s", dashes, name, value != NULL ? value : "");

    if (width + 2 > HELP_INDENT) {
        putchar('\n');
        width = 0;
    }
    printf("%*s", HELP_INDENT - width, "");
    print_wrapped(help, HELP_INDENT);
}

static void print_options(const struct command_option *options, unsigned n)
{
    for (unsigned i = 0; i < n; i++)
        print_item("--", options[i].name, options[i].value, options[i].help);
}

static void print_help(const struct command_group *groups)
{
    puts("Usage: kvctl [OPTION...] COMMAND\n\nAdministers a kvfs cluster.\n\n"
         "Examples:\n  $ kvctl status\n  $ kvctl quota set --help");
    for (; groups->title != NULL; groups++) {
        printf("\n%s:\n", groups->title);
        for (const struct command *const *at = groups->commands; *at != NULL; at++)
            print_item("", (*at)->name, (*at)->operands, (*at)->summary);
    }
    puts("\nOptions:");
    print_options(globals, N_GLOBALS);
    puts("\nExit codes: 0 success, 1 failure, 2 invalid usage, 3 cluster unavailable,\n"
         "4 access denied, 5 finished with problems.");
}

static void print_command_help(const struct command *command)
{
    printf("Usage: kvctl %s [OPTION...] %s\n\n%s\n", command->name,
           command->operands != NULL ? command->operands : "", command->summary);
    if (command->details != NULL) {
        putchar('\n');
        print_wrapped(command->details, 0);
    }
    if (command->example != NULL)
        printf("\nExample:\n  $ kvctl %s %s\n", command->name, command->example);
    puts("\nOptions:");
    print_options(command->options, n_options(command));
    print_options(globals, OPT_HELP);
}

/* Takes a result of getopt_long(). Negative: it is no option. */
static int option_index(const struct command *command, int found)
{
    for (int i = 0; command != NULL && command->letters[i] != '\0'; i++)
        if (command->letters[i] == found)
            return N_GLOBALS + i;
    return found == 'h' ? OPT_HELP : found - OPTION_BASE;
}

/* Leaves optind at the first operand. Until the command is known, options end there. */
static int parse_options(int argc, char **argv, struct ctl *ctl, const char *given[N_GLOBALS],
                         struct err *err)
{
    struct option known[N_GLOBALS + COMMAND_OPTIONS_MAX + 1] = {0};
    const struct command *command = ctl->command;
    char letters[sizeof("+:h") + COMMAND_OPTIONS_MAX] = "+:h";
    int found;

    for (unsigned i = 0; i < N_GLOBALS + n_options(command); i++) {
        const struct command_option *o =
            i < N_GLOBALS ? &globals[i] : &command->options[i - N_GLOBALS];

        known[i] = (struct option){o->name, o->value != NULL, NULL, OPTION_BASE + (int)i};
    }
    if (command != NULL)
        snprintf(letters, sizeof(letters), ":h%s", command->letters);
    optind = 0;
    while ((found = getopt_long(argc, argv, letters, known, NULL)) != -1) {
        int i = option_index(command, found);
        const char **value;

        if (found == ':')
            return err_set(err, EXIT_USAGE, "%s needs a value", argv[optind - 1]);
        if (i < 0 && optopt != 0 && optopt < OPTION_BASE)
            return err_set(err, EXIT_USAGE, "unknown option -%c", optopt);
        if (i < 0)
            return err_set(err, EXIT_USAGE, "unknown option %s", argv[optind - 1]);
        value = i < N_GLOBALS ? &given[i] : &ctl->values[i - N_GLOBALS];
        if (*value != NULL && optarg != NULL)
            return err_set(err, EXIT_USAGE, "--%s is given twice", known[i].name);
        *value = optarg != NULL ? optarg : "";
    }
    return EXIT_OK;
}

/* Sets ctl->command by the first one or two words, and returns how many. 0: there is none. */
static int find_command(const struct command_group *groups, char **words, struct ctl *ctl,
                        struct err *err)
{
    size_t len = strlen(words[0]);

    err_set(err, 0, "unknown command '%s'", words[0]);
    for (; groups->title != NULL; groups++) {
        for (const struct command *const *at = groups->commands; *at != NULL; at++) {
            const char *name = (*at)->name;
            bool has_subcommand = strncmp(name, words[0], len) == 0 && name[len] == ' ';
            const char *word = has_subcommand ? words[1] : words[0];

            if (word != NULL && strcmp(has_subcommand ? name + len + 1 : name, word) == 0) {
                ctl->command = *at;
                *err = (struct err){0};
                return has_subcommand ? 2 : 1;
            }
            if (has_subcommand)
                err_set(err, 0, "'%s' needs a subcommand, as in '%s'", words[0], name);
            else if (nearest_distance(name, words[0]) <= 2)
                err_set(err, 0, "unknown command '%s'; did you mean '%s'?", words[0], name);
        }
    }
    return 0;
}

static int check_operands(const struct ctl *ctl, struct err *err)
{
    const struct command *command = ctl->command;

    if (ctl->n_operands < command->n_operands_min)
        return err_set(err, EXIT_USAGE, "%s needs %s", command->name, command->operands);
    if (ctl->n_operands > command->n_operands_max)
        return err_set(err, EXIT_USAGE, "unexpected argument '%s'",
                       ctl->operands[command->n_operands_max]);
    return EXIT_OK;
}

static const char *default_config(void)
{
    return access("cluster.json", F_OK) == 0 ? "cluster.json" : "/etc/kvfs/cluster.json";
}

int command_parse(const struct command_group *groups, int argc, char **argv, struct ctl *ctl,
                  struct err *err)
{
    const char *given[N_GLOBALS] = {0};

    if (parse_options(argc, argv, ctl, given, err) != EXIT_OK)
        return EXIT_USAGE;
    if (optind < argc) {
        int n_words = find_command(groups, argv + optind, ctl, err);
        int last_word = optind + (n_words == 2);

        argc -= last_word;
        argv += last_word;
        if (parse_options(argc, argv, ctl, given, n_words > 0 ? err : NULL) != EXIT_OK ||
            (n_words == 0 && given[OPT_HELP] == NULL))
            return EXIT_USAGE;
    }
    if (given[OPT_VERSION] != NULL || given[OPT_HELP] != NULL) {
        if (given[OPT_VERSION] != NULL)
            puts("kvctl " KVFS_VERSION);
        else if (ctl->command != NULL)
            print_command_help(ctl->command);
        else
            print_help(groups);
        ctl->command = NULL;
        return EXIT_OK;
    }
    if (ctl->command == NULL)
        return err_set(err, EXIT_USAGE, "no command given");
    ctl->operands = argv + optind;
    ctl->n_operands = (unsigned)(argc - optind);
    ctl->config_path = given[OPT_CONFIG] != NULL ? given[OPT_CONFIG] : default_config();
    ctl->token_file = given[OPT_TOKEN_FILE];
    ctl->json = given[OPT_JSON] != NULL;
    return check_operands(ctl, err);
}
