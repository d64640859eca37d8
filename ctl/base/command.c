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

#define OPTION_BASE 256 /* getopt_long() returns this plus the option's index */

enum { OPT_CONFIG, OPT_TOKEN_FILE, OPT_JSON, OPT_HELP, OPT_VERSION, N_GLOBALS };

static const struct command_option globals[N_GLOBALS] = {
    [OPT_CONFIG] = {"config", "FILE", "default: ./cluster.json, else /etc/kvfs/cluster.json"},
    [OPT_TOKEN_FILE] = {"token-file", "FILE", "default: the one that cluster.json names"},
    [OPT_JSON] = {"json", NULL, "print JSON instead of text"},
    [OPT_HELP] = {"help", NULL, "show this help, or that of a command"},
    [OPT_VERSION] = {"version", NULL, "show the version"},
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

static void print_item(const char *dashes, const char *name, const char *value, const char *help)
{
    int width = printf("  %s%s %s", dashes, name, value != NULL ? value : "");

    printf("%*s %s\n", width < 27 ? 27 - width : 0, "", help);
}

static void print_options(const struct command_option *options, unsigned n)
{
    for (unsigned i = 0; i < n; i++)
        print_item("--", options[i].name, options[i].value, options[i].help);
}

static void print_help(const struct command *const *commands)
{
    puts("Usage: kvctl [OPTION...] COMMAND\nAdministers a kvfs cluster.\n\nCommands:");
    for (; *commands != NULL; commands++)
        print_item("", (*commands)->name, (*commands)->operands, (*commands)->summary);
    puts("\nOptions:");
    print_options(globals, N_GLOBALS);
    puts("\nExit status: 0 success, 1 failure, 2 wrong usage, 3 cluster unavailable,\n"
         "4 access denied, 5 finished with problems.");
}

static void print_command_help(const struct command *command)
{
    printf("kvctl %s - %s\n\nUsage: kvctl %s [OPTION...] %s\n", command->name, command->summary,
           command->name, command->operands != NULL ? command->operands : "");
    if (command->details != NULL)
        printf("\n%s\n", command->details);
    puts("\nOptions:");
    print_options(command->options, n_options(command));
    print_options(globals, OPT_HELP);
}

/* Leaves optind at the first operand. Until the command is known, options end there. */
static int parse_options(int argc, char **argv, struct ctl *ctl, const char *given[N_GLOBALS],
                         struct err *err)
{
    struct option known[N_GLOBALS + COMMAND_OPTIONS_MAX + 1] = {0};
    const struct command *command = ctl->command;
    int found;

    for (unsigned i = 0; i < N_GLOBALS + n_options(command); i++) {
        const struct command_option *o =
            i < N_GLOBALS ? &globals[i] : &command->options[i - N_GLOBALS];

        known[i] = (struct option){o->name, o->value != NULL, NULL, OPTION_BASE + (int)i};
    }
    optind = 0;
    while ((found = getopt_long(argc, argv, command != NULL ? ":h" : "+:h", known, NULL)) != -1) {
        int i = found == 'h' ? OPT_HELP : found - OPTION_BASE;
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
static int find_command(const struct command *const *commands, char **words, struct ctl *ctl,
                        struct err *err)
{
    size_t len = strlen(words[0]);

    err_set(err, 0, "unknown command '%s'", words[0]);
    for (; *commands != NULL; commands++) {
        const char *name = (*commands)->name;
        bool in_group = strncmp(name, words[0], len) == 0 && name[len] == ' ';
        const char *word = in_group ? words[1] : words[0];

        if (word != NULL && strcmp(in_group ? name + len + 1 : name, word) == 0) {
            ctl->command = *commands;
            *err = (struct err){0};
            return in_group ? 2 : 1;
        }
        if (in_group)
            err_set(err, 0, "'%s' needs a subcommand, as in '%s'", words[0], name);
        else if (nearest_distance(name, words[0]) <= 2)
            err_set(err, 0, "unknown command '%s'; did you mean '%s'?", words[0], name);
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

int command_parse(const struct command *const *commands, int argc, char **argv, struct ctl *ctl,
                  struct err *err)
{
    const char *given[N_GLOBALS] = {0};

    if (parse_options(argc, argv, ctl, given, err) != EXIT_OK)
        return EXIT_USAGE;
    if (optind < argc) {
        int n_words = find_command(commands, argv + optind, ctl, err);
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
            print_help(commands);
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
