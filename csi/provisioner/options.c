/* options.c - the table of the provisioner's options, and their checks. */
#include "csi/provisioner/options.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/cli/help.h"
#include "common/cli/parser.h"
#include "common/proto/version.h"
#include "csi/base/volume.h"

#define SCHEME "https://"
#define TEXT(member)                                                                               \
    .set = cli_set_text, .field = CLI_FIELD(struct provisioner_options, member, const char *)
#define FLAG(member)                                                                               \
    .set = cli_set_true, .field = CLI_FIELD(struct provisioner_options, member, bool)

static const struct cli_option options[] = {
    {.name = "server",
     .value = "URL",
     .help = "Address of the Kubernetes API server, as `https://HOST:PORT`. Required.",
     TEXT(server)},
    {.name = "kube-ca-file",
     .value = "FILE",
     .help = "CA certificate of the API server. Required.",
     TEXT(kube_ca_file)},
    {.name = "kube-token-file",
     .value = "FILE",
     .help = "Token of the Kubernetes service account. Required.",
     .details = "It is read for each request. The service passes a copy, which "
                "`kvfs-csi-enable-provisioner` renews.",
     TEXT(kube_token_file)},
    {.name = "config",
     .value = "FILE",
     .help = "Configuration of the kvfs cluster.",
     .preset = "/etc/kvfs/cluster.json",
     TEXT(config)},
    {.name = "token-file",
     .value = "FILE",
     .help = "Admin token of the kvfs cluster.",
     .fallback = "the one that cluster.json names",
     TEXT(token_file)},
    {.name = "prefix",
     .value = "PREFIX",
     .help = "Directory that holds the volumes.",
     .details = "All plugins and provisioners of a Kubernetes cluster need the same prefix.",
     .preset = VOLUME_PREFIX_DEFAULT,
     TEXT(prefix)},
    {.name = "kvfs",
     .value = "FILE",
     .help = "Program that checks the `mountOptions` of a class.",
     .fallback = "`kvfs` beside this program",
     TEXT(kvfs)},
    {.name = "help", .letter = 'h', .help = "Show the help.", FLAG(help)},
    {.name = "version", .help = "Show the version.", FLAG(version)},
    {0},
};

const struct cli_section csi_provisioner_options[] = {{"Options", CLI_DASHED, options}, {0}};

static bool is_server_url(const char *url)
{
    return span_has_prefix(span_str(url), span_str(SCHEME)) &&
           strcspn(url + strlen(SCHEME), ":/") > 0 && strpbrk(url, "?#@ \t\r\n") == NULL;
}

static int check(const struct provisioner_options *o, struct err *why)
{
    if (o->server == NULL || o->kube_ca_file == NULL || o->kube_token_file == NULL)
        return err_set(why, -EINVAL, "--server, --kube-ca-file and --kube-token-file are required");
    if (!is_server_url(o->server))
        return err_set(why, -EINVAL, "--server: expected " SCHEME "HOST:PORT");
    return volume_check_prefix(o->prefix, why) < 0 ? err_wrap(why, -EINVAL, "--prefix") : 0;
}

static int parse(int argc, char **argv, struct provisioner_options *out, struct err *why)
{
    struct cli_parser parser;
    enum cli_result result;
    struct cli_arg arg;

    *out = (struct provisioner_options){0};
    cli_apply_presets(csi_provisioner_options, out);
    cli_parser_init(&parser, csi_provisioner_options, CLI_GNU, argc, argv);
    while ((result = cli_parser_next(&parser, &arg)) == CLI_FOUND) {
        if (arg.value != NULL && arg.value[0] == '\0')
            return err_set(why, -EINVAL, "--%s: the value is empty", arg.name);
        if (arg.option->set(&arg, out, why) < 0)
            return -EINVAL;
        if (out->help || out->version)
            return 0;
    }
    if (result == CLI_UNKNOWN)
        return err_set(why, -EINVAL, "unknown option '%s'", parser.culprit);
    if (result == CLI_NO_VALUE)
        return err_set(why, -EINVAL, "%s needs a value", parser.culprit);
    if (parser.first_operand < argc)
        return err_set(why, -EINVAL, "unexpected argument '%s'", argv[parser.first_operand]);
    return check(out, why);
}

int provisioner_options_read(int argc, char **argv, struct provisioner_options *out)
{
    struct err why;

    if (parse(argc, argv, out, &why) < 0) {
        fprintf(stderr, "kvfs-csi-provisioner: %s (see --help)\n", why.msg);
        return 2;
    }
    if (out->help) {
        puts("usage: kvfs-csi-provisioner --server URL --kube-ca-file FILE\n"
             "                            --kube-token-file FILE [OPTION...]\n"
             "\n"
             "Creates, expands and deletes the kvfs volumes of a Kubernetes cluster.");
        help_print_table(csi_provisioner_options);
    } else if (out->version) {
        puts("kvfs-csi-provisioner " KVFS_VERSION);
    }
    return out->help || out->version ? 0 : -1;
}
