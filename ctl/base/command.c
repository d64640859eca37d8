/* command.c - parses kvctl's command line, and prints its help. */
#include "ctl/base/command.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "common/base/limits.h"
#include "common/base/nearest.h"
#include "common/base/text.h"
#include "common/cli/help.h"
#include "common/cli/parser.h"
#include "common/proto/version.h"
#include "ctl/base/output.h"

enum { OPT_CONFIG, OPT_TOKEN_FILE, OPT_JSON, OPT_HELP, OPT_VERSION, N_GLOBALS };

static const struct cli_option globals[N_GLOBALS + 1] = {
    [OPT_CONFIG] = {.name = "config",
                    .value = "FILE",
                    .fallback = "`cluster.json` in the current directory, or else in `/etc/kvfs`",
                    .help = "The cluster's configuration."},
    [OPT_TOKEN_FILE] = {.name = "token-file",
                        .value = "FILE",
                        .fallback = "`auth.token_file` in the configuration",
                        .help = "Read the access token from this file.",
                        .details = "Where the default cannot be read, `status`, `wait`, `config` "
                                   "and `ring status` use the node's token or `mount.token`."},
    [OPT_JSON] = {.name = "json", .help = "Print JSON instead of text."},
    [OPT_HELP] = {.name = "help", .letter = 'h', .help = "Print the help of kvctl, or of COMMAND."},
    [OPT_VERSION] = {.name = "version", .help = "Print the version."},
};

const struct cli_section kvctl_options[] = {{"Options", CLI_DASHED, globals}, {0}};

/* Returns the position of the option with this name, or -1. */
static int find_option(const struct cli_option *options, const char *name)
{
    for (int i = 0; !cli_is_end(&options[i]); i++)
        if (strcmp(options[i].name, name) == 0)
            return i;
    return -1;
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
    int i = find_option(ctl->command->options, name);

    assert(i >= 0);
    return ctl->values[i];
}

const char *ctl_option_next(const struct ctl *ctl, const char *name, size_t *at)
{
    const struct cli_arg *uses = (const struct cli_arg *)(const void *)ctl->repeated.data;

    while (*at < ctl->repeated.len / sizeof(*uses))
        if (strcmp(uses[(*at)++].name, name) == 0)
            return uses[*at - 1].value;
    return NULL;
}

bool ctl_can_confirm(const struct ctl *ctl)
{
    return !ctl->json && isatty(STDIN_FILENO) && isatty(STDERR_FILENO);
}

int ctl_confirm(const struct ctl *ctl, struct err *err)
{
    char line[16];

    if (ctl_option(ctl, "yes") != NULL || !ctl_can_confirm(ctl))
        return 0;
    fputs("Proceed? [y/N] ", stderr);
    fflush(stderr);
    if (fgets(line, sizeof(line), stdin) != NULL &&
        (strcasecmp(line, "y\n") == 0 || strcasecmp(line, "yes\n") == 0))
        return 0;
    return err_set(err, -ECANCELED, "nothing was changed");
}

static void print_help(const struct command_group *groups)
{
    puts("Usage: kvctl [OPTION...] COMMAND\n\nAdministers a kvfs cluster.\n\n"
         "Examples:\n  $ kvctl status\n  $ kvctl quota set --help");
    for (; groups->title != NULL; groups++) {
        printf("\n%s:\n", groups->title);
        for (const struct command *const *at = groups->commands; *at != NULL; at++)
            help_print_item((*at)->name, (*at)->operands, (*at)->summary);
    }
    help_print_table(kvctl_options);
    puts("\nExit codes: 0 success, 1 failure, 2 invalid usage, 3 cluster unavailable,\n"
         "4 access denied, 5 finished with problems.");
}

static void print_command_help(const struct command *command)
{
    printf("Usage: kvctl %s [OPTION...] %s\n\n%s\n", command->name,
           command->operands != NULL ? command->operands : "", command->summary);
    if (command->details != NULL) {
        putchar('\n');
        help_print_paragraph(command->details);
    }
    if (command->example != NULL)
        printf("\nExample:\n  $ kvctl %s %s\n", command->name, command->example);
    puts("\nOptions:");
    for (const struct cli_option *o = command->options; !cli_is_end(o); o++)
        help_print_option(o, CLI_DASHED);
    for (unsigned i = 0; i < OPT_HELP; i++)
        help_print_option(&globals[i], CLI_DASHED);
}

/* Sets ctl->operands too. Until the command is known, options end at the first operand. */
static int parse_options(int argc, char **argv, struct ctl *ctl, const char *given[N_GLOBALS],
                         struct err *err)
{
    const struct command *command = ctl->command;
    struct cli_section table[] = {kvctl_options[0], {0}, {0}};
    struct cli_parser parser;
    enum cli_result result;
    struct cli_arg arg;

    if (command != NULL) {
        assert(cli_is_end(&command->options[COMMAND_OPTIONS_MAX]));
        table[1] = (struct cli_section){command->name, CLI_DASHED, command->options};
    }
    cli_parser_init(&parser, table, command != NULL ? CLI_GNU : CLI_LEADING, argc, argv);
    while ((result = cli_parser_next(&parser, &arg)) == CLI_FOUND) {
        int own = command != NULL ? find_option(command->options, arg.name) : -1;
        const char **value = own >= 0 ? &ctl->values[own] : &given[arg.option - globals];

        if (arg.option->bits & OPTION_REPEATS)
            buf_add(&ctl->repeated, &arg, sizeof(arg));
        else if (*value != NULL && arg.value != NULL)
            return err_set(err, EXIT_USAGE, "--%s is given twice", arg.name);
        *value = arg.value != NULL ? arg.value : "";
    }
    if (ctl->repeated.err < 0)
        return err_set(err, EXIT_USAGE, "out of memory");
    if (result == CLI_NO_VALUE)
        return err_set(err, EXIT_USAGE, "%s needs a value", parser.culprit);
    if (result == CLI_UNKNOWN)
        return err_set(err, EXIT_USAGE, "unknown option %s", parser.culprit);
    ctl->operands = argv + parser.first_operand;
    ctl->n_operands = (unsigned)(argc - parser.first_operand);
    return EXIT_OK;
}

/* Two edits would turn any short word into a short name, so at least half of it must remain. */
static bool is_typo_of(const char *name, const char *word)
{
    size_t distance = nearest_distance(name, word);

    return distance <= 2 && 2 * distance <= strlen(name);
}

/* Sets ctl->command by the first one or two words, and returns how many. 0: there is none. */
static int find_command(const struct command_group *groups, char **words, struct ctl *ctl,
                        struct err *err)
{
    size_t len = strlen(words[0]);
    const struct command *bare = NULL;
    struct err subcommands = {0};

    err_set(err, 0, "unknown command '%s'", words[0]);
    for (; groups->title != NULL; groups++) {
        for (const struct command *const *at = groups->commands; *at != NULL; at++) {
            const char *name = (*at)->name;
            bool has_subcommand = strncmp(name, words[0], len) == 0 && name[len] == ' ';

            if (strcmp(name, words[0]) == 0)
                bare = *at;
            if (has_subcommand && words[1] != NULL && strcmp(name + len + 1, words[1]) == 0) {
                ctl->command = *at;
                *err = (struct err){0};
                return 2;
            }
            if (has_subcommand)
                err_set(&subcommands, 0, "%s%s%s", subcommands.msg,
                        subcommands.msg[0] != '\0' ? ", " : "", name + len + 1);
            else if (is_typo_of(name, words[0]))
                err_set(err, 0, "unknown command '%s'; did you mean '%s'?", words[0], name);
        }
    }
    if (bare != NULL && (subcommands.msg[0] == '\0' || words[1] == NULL || words[1][0] == '-')) {
        ctl->command = bare;
        *err = (struct err){0};
        return 1;
    }
    if (subcommands.msg[0] != '\0')
        err_set(err, 0, "'%s' needs a subcommand: %s", words[0], subcommands.msg);
    if (text_lists("ls list cat get put set cp mv rm delete mkdir", ' ', words[0]))
        err_set(err, 0,
                "unknown command '%s'; to list, read or change keys, use a mount, or HTTP: "
                "GET /kv?prefix=PREFIX lists them, and /kv/KEY is one key",
                words[0]);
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
    if (ctl->n_operands > 0 && strcmp(ctl->operands[0], "help") == 0) {
        given[OPT_HELP] = "";
        ctl->operands++;
        ctl->n_operands--;
    }
    if (ctl->n_operands > 0) {
        int n_words = find_command(groups, ctl->operands, ctl, err);
        int last_word = (int)(ctl->operands - argv) + (n_words == 2);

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
    ctl->is_config_given = given[OPT_CONFIG] != NULL;
    ctl->config_path = given[OPT_CONFIG] != NULL ? given[OPT_CONFIG] : default_config();
    ctl->token_file = given[OPT_TOKEN_FILE];
    ctl->json = given[OPT_JSON] != NULL;
    return check_operands(ctl, err);
}
