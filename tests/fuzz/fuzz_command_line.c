/*
 * fuzz_command_line.c - any arguments of kvnode or kvctl. They are refused as a usage error, or the
 * result is one that the program can rely on. fuzz_mount_options.c covers kvfs.
 *
 * Input: a byte that picks the program, and the arguments, separated by NUL.
 */
#include <errno.h>
#include <getopt.h>
#include <string.h>

#include "common/base/text.h"
#include "ctl/commands.h"
#include "node/options.h"
#include "tests/fuzz/fuzz.h"

#define ARGS_MAX 48

static void claim_kvnode(int argc, char **argv)
{
    struct err why = {""};
    struct options o;
    int err = node_options_parse(argc, argv, &o, &why);

    CLAIM(err == 0 || err == -EINVAL);
    if (err < 0 || o.help || o.version)
        return;
    CLAIM((o.id == NULL) != (o.gateway == NULL));
    CLAIM(o.config[0] != '\0' && o.n_public_scopes <= PUBLIC_SCOPES_MAX);
    CLAIM(o.scrub_period_s > 0 && o.tombstone_age_s > 0 && o.s3_upload_ttl_s > 0);
    CLAIM(o.store != STORE_KIND_REDIS || o.redis != NULL);
    CLAIM(o.salvage == (o.n_salvage_dirs > 0));
    CLAIM(o.gateway == NULL || (o.data == NULL && o.forward && !o.accept_data_loss));
}

static void claim_kvctl(int argc, char **argv)
{
    struct err why = {""};
    struct ctl ctl = {0};
    int code = command_parse(kvctl_commands, argc, argv, &ctl, &why);

    CLAIM(code == EXIT_OK || (code == EXIT_USAGE && why.msg[0] != '\0'));
    if (code != EXIT_OK || ctl.command == NULL)
        return;
    CLAIM(ctl.n_operands >= ctl.command->n_operands_min);
    CLAIM(ctl.n_operands <= ctl.command->n_operands_max);
    CLAIM(ctl.operands + ctl.n_operands == argv + argc);
    for (const struct cli_option *o = ctl.command->options; !cli_is_end(o); o++) {
        const char *value = ctl_option(&ctl, o->name);

        CLAIM(value == NULL || o->value != NULL || value[0] == '\0');
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static bool is_quiet;
    struct input in = {data, size};
    bool is_kvctl = input_pick(&in, 2) == 1;
    struct span rest = input_rest(&in);
    char *argv[ARGS_MAX + 1] = {(char[]){"program"}};
    char *owned[ARGS_MAX] = {0}; /* getopt reorders argv */
    int argc = 1;

    if (!is_quiet) /* kvctl prints its help while it parses */
        CLAIM(freopen("/dev/null", "w", stdout) != NULL);
    is_quiet = true;
    opterr = 0;
    for (; rest.len > 0 && argc < ARGS_MAX; argc++) {
        struct span word = text_until(&rest, '\0');

        argv[argc] = owned[argc] = strndup((const char *)word.data, word.len);
        CLAIM(argv[argc] != NULL);
    }
    if (is_kvctl)
        claim_kvctl(argc, argv);
    else
        claim_kvnode(argc, argv);
    for (int i = 1; i < argc; i++)
        free(owned[i]);
    return 0;
}
