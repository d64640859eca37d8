/* options.c - the table of the provisioner's options, and their checks. */
#include "csi/provisioner/options.h"

#include <errno.h>
#include <string.h>

#include "csi/base/command_line.h"
#include "csi/base/volume.h"

#define SCHEME "https://"
#define TEXT(member)                                                                               \
    .set = command_line_set_nonempty,                                                              \
    .field = CLI_FIELD(struct provisioner_options, member, const char *)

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
    {.name = "help", .letter = 'h', .help = "Show the help."},
    {.name = "version", .help = "Show the version."},
    {0},
};

const struct cli_section csi_provisioner_options[] = {{"Options", CLI_DASHED, options}, {0}};

static bool is_server_url(const char *url)
{
    return span_has_prefix(span_str(url), span_str(SCHEME)) &&
           strcspn(url + strlen(SCHEME), ":/") > 0 && strpbrk(url, "?#@ \t\r\n") == NULL;
}

static int finish(void *settings, char *const *operands, struct err *why)
{
    const struct provisioner_options *o = settings;

    (void)operands;
    if (o->server == NULL || o->kube_ca_file == NULL || o->kube_token_file == NULL)
        return err_set(why, -EINVAL, "--server, --kube-ca-file and --kube-token-file are required");
    if (!is_server_url(o->server))
        return err_set(why, -EINVAL, "--server: expected " SCHEME "HOST:PORT");
    return volume_check_prefix(o->prefix, why) < 0 ? err_wrap(why, -EINVAL, "--prefix") : 0;
}

int provisioner_options_read(int argc, char **argv, struct provisioner_options *out)
{
    static const struct command_line line = {
        .program = "kvfs-csi-provisioner",
        .usage = "usage: kvfs-csi-provisioner --server URL --kube-ca-file FILE\n"
                 "                            --kube-token-file FILE [OPTION...]\n"
                 "\n"
                 "Creates, expands and deletes the kvfs volumes of a Kubernetes cluster.",
        .table = csi_provisioner_options,
        .finish = finish,
    };

    *out = (struct provisioner_options){0};
    return command_line_read(&line, argc, argv, out);
}
