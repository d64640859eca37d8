/* init.c - kvctl init: the configuration, certificates and tokens of a new cluster. */
#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/text.h"
#include "common/base/token.h"
#include "common/ring/address.h"
#include "common/ring/config.h"
#include "common/ring/layout_draft.h"
#include "common/status/hosts.h"
#include "ctl/base/command.h"
#include "ctl/base/new_file.h"
#include "ctl/base/operand.h"
#include "ctl/base/output.h"
#include "ctl/security/authority.h"
#include "ctl/status/zones.h"

#define REPLICATION_FACTOR_DEFAULT 3U

/* A certificate and a key for each node follow these. */
enum { CONFIG, CA_CERT, CA_KEY, ADMIN_TOKEN, NODE_TOKEN, N_SHARED };

static const char *const names[N_SHARED] = {"cluster.json", "ca.pem", "ca.key", "admin.token",
                                            "node.token"};

static int make_token(struct new_file *file, char hash_text[TOKEN_HASH_TEXT_SIZE], struct err *err)
{
    char token[TOKEN_TEXT_SIZE];
    uint8_t hash[TOKEN_HASH_LEN];

    if (token_generate(token) < 0 || token_hash(span_str(token), hash) < 0)
        return err_set(err, -EIO, "GnuTLS cannot generate a token");
    buf_addf(&file->text, "%s\n", token);
    if (hash_text != NULL)
        text_hex(span_of(hash, TOKEN_HASH_LEN), hash_text);
    return 0;
}

struct founder {
    struct node_change node;
    char *host;
};

static int parse_founder(char *operand, struct founder *out, struct err *err)
{
    uint16_t port;

    if (operand_node(operand, true, &out->node, err) != EXIT_OK ||
        authority_check_name(out->node.id, err) < 0)
        return EXIT_USAGE;
    return config_split_addr(out->node.addr, &out->host, &port, err);
}

/* Nodes that share one of several hosts get one zone: the first that was given, or the host. */
static const char *default_zone(const struct founder *all, unsigned n, const char *host)
{
    const char *given = NULL, *name = NULL;
    unsigned n_on_host = 0;

    for (const struct founder *f = all; f < all + n; f++) {
        if (!hosts_are_same(f->host, host))
            continue;
        if (n_on_host++ == 0)
            name = f->host;
        if (given == NULL)
            given = f->node.zone;
    }
    if (n_on_host <= 1 || n_on_host == n)
        return "";
    return given != NULL ? given : name;
}

static void add_node(struct buf *out, const struct node_change *node, const char *zone)
{
    buf_addf(out, "    {\"id\": \"%s\", \"addr\": \"%s\"", node->id, node->addr);
    if (zone[0] != '\0') {
        buf_add_str(out, ", \"zone\": ");
        json_text(&(struct json){.out = out}, zone);
    }
    if (node->weight > 0)
        buf_addf(out, ", \"weight\": %.15g", node->weight);
    buf_u8(out, '}');
}

static int add_nodes(struct buf *out, char **operands, unsigned n, struct err *err)
{
    struct founder *all = calloc(n, sizeof(*all));
    int rc = 0;

    if (all == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < n && rc == 0; i++)
        rc = parse_founder(operands[i], &all[i], err);
    for (unsigned i = 0; i < n && rc == 0; i++) {
        const char *zone = all[i].node.zone;

        add_node(out, &all[i].node, zone != NULL ? zone : default_zone(all, n, all[i].host));
        buf_add_str(out, i + 1 < n ? ",\n" : "\n");
    }
    for (unsigned i = 0; i < n; i++)
        free(all[i].host);
    free(all);
    return rc;
}

/* Also sets ctl->cfg. */
static int make_config(struct ctl *ctl, const char *admin_hash, struct buf *out, struct err *err)
{
    unsigned n = ctl->n_operands - 1;
    unsigned factor = n < REPLICATION_FACTOR_DEFAULT ? n : REPLICATION_FACTOR_DEFAULT;
    int rc = ctl_option_number(ctl, "replication-factor", n, &factor, err);

    buf_add_str(out, "{\n  \"nodes\": [\n");
    if (rc == 0)
        rc = add_nodes(out, ctl->operands + 1, n, err);
    if (rc != 0)
        return rc;
    buf_addf(out,
             "  ],\n"
             "  \"replication_factor\": %u,\n"
             "  \"hash\": \"fnv1a-mix\",\n"
             "  \"query_plus\": \"space\",\n"
             "  \"tls\": {\"ca_file\": \"%s\"},\n"
             "  \"auth\": {\n"
             "    \"admin_sha256\": \"%s\",\n"
             "    \"node_token_file\": \"%s\",\n"
             "    \"token_file\": \"%s\"\n"
             "  }\n"
             "}\n",
             factor, names[CA_CERT], admin_hash, names[NODE_TOKEN], names[ADMIN_TOKEN]);
    if (out->err < 0)
        return out->err;
    if (config_parse(names[CONFIG], buf_span(out), &ctl->cfg, err) < 0)
        return EXIT_USAGE;
    return layout_check_zones(ring_spec(ctl->cfg->ring), NULL, err) < 0 ? EXIT_USAGE : 0;
}

static int make_certificates(const struct config *cfg, struct new_file *files, struct err *err)
{
    struct key_pair ca = {0};
    int rc = authority_create(&ca, err);

    if (rc == 0)
        key_pair_export(&ca, &files[CA_CERT].text, &files[CA_KEY].text);
    for (unsigned i = 0; i < cfg->n_nodes && rc == 0; i++) {
        struct subject subject = {cfg->nodes[i].id, &cfg->layout->nodes[i].host, .n_hosts = 1};

        rc = authority_issue(&ca, &subject, files[CONFIG].path, &files[N_SHARED + 2 * i], err);
    }
    key_pair_fini(&ca);
    return rc;
}

static int make_files(struct ctl *ctl, struct new_file *files, struct err *err)
{
    char admin_hash[TOKEN_HASH_TEXT_SIZE] = "", *inside;
    int rc = 0;

    if (asprintf(&inside, "%s/", ctl->operands[0]) < 0)
        return -ENOMEM;
    for (unsigned i = 0; i < N_SHARED && rc == 0; i++) {
        files[i].secret = i != CONFIG && i != CA_CERT;
        rc = new_file_init(&files[i], inside, names[i], "", err);
    }
    free(inside);
    if (rc == 0)
        rc = make_token(&files[ADMIN_TOKEN], admin_hash, err);
    if (rc == 0)
        rc = make_token(&files[NODE_TOKEN], NULL, err);
    if (rc == 0)
        rc = make_config(ctl, admin_hash, &files[CONFIG].text, err);
    return rc != 0 ? rc : make_certificates(ctl->cfg, files, err);
}

/* Lists what every machine needs, and then the n files of `own`. */
static void add_machine(struct json *j, const char *name, const struct new_file *files,
                        const unsigned *own, unsigned n)
{
    field_begin(j, name, '[');
    json_text(j, names[CONFIG]);
    json_text(j, names[CA_CERT]);
    for (unsigned i = 0; i < n; i++)
        json_text(j, basename(files[own[i]].path));
    json_end(j, ']');
}

static int print_json(const struct config *cfg, const struct new_file *files)
{
    struct buf out = {0};
    struct json j = {.out = &out};

    json_begin(&j, '{');
    field_begin(&j, "nodes", '{');
    for (unsigned i = 0, at = N_SHARED; i < cfg->n_nodes; i++, at += 2)
        add_machine(&j, cfg->nodes[i].id, files, (unsigned[]){NODE_TOKEN, at, at + 1}, 3);
    json_end(&j, '}');
    add_machine(&j, "clients", files, NULL, 0);
    add_machine(&j, "administrator", files, (unsigned[]){CA_KEY, ADMIN_TOKEN}, 2);
    zones_json(cfg->layout, NULL, &j);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

static int print_table(const struct config *cfg, const char *dir)
{
    static const char *const headings[] = {"MACHINE", "FILES", NULL};
    struct table t;

    output_line("Created the cluster's files in %s. Each machine needs these:", dir);
    putchar('\n');
    table_init(&t, headings);
    for (unsigned i = 0; i < cfg->n_nodes; i++) {
        const char *id = cfg->nodes[i].id;

        table_cell(&t, "%s (%s)", id, cfg->nodes[i].host);
        table_cell(&t, "cluster.json ca.pem node.token %s.pem %s.key", id, id);
    }
    table_cell(&t, "each client");
    table_cell(&t, "cluster.json ca.pem, and a token from 'kvctl token create'");
    table_cell(&t, "administrator");
    table_cell(&t, "cluster.json ca.pem ca.key admin.token");
    if (table_print(&t) < 0 || zones_print(cfg->layout, NULL) < 0)
        return -ENOMEM;
    puts("\nKeep the .key and .token files secret. To set up a machine, run in that directory:");
    output_line("  kvctl bundle %s | ssh %s kvctl install", cfg->nodes[0].id, cfg->nodes[0].host);
    return 0;
}

static int run(struct ctl *ctl, struct err *err)
{
    const char *dir = ctl->operands[0];
    size_t n_files = N_SHARED + 2 * (ctl->n_operands - 1);
    struct new_file *files = calloc(n_files, sizeof(*files));
    struct err risk;
    int rc;

    if (files == NULL)
        return -ENOMEM;
    rc = make_files(ctl, files, err);
    if (rc == 0 && mkdir(dir, 0755) < 0 && errno != EEXIST)
        rc = err_set(err, -errno, "%s: %s", dir, strerror(errno));
    if (rc == 0)
        rc = new_files_create(files, n_files, err);
    if (rc == 0)
        rc = ctl->json ? print_json(ctl->cfg, files) : print_table(ctl->cfg, dir);
    else if (rc == -EEXIST)
        err_wrap(err, rc, "nothing was written");
    if (rc == 0 && hosts_find_risk(ctl->cfg->layout, &risk))
        output_warn("%s. " SHARED_HOST_ADVICE, risk.msg);
    new_files_fini(files, n_files);
    free(files);
    return rc;
}

const struct command init_command = {
    .name = "init",
    .operands = "DIR ID=HOST:PORT...",
    .summary = "Create the files for a new, secured cluster.",
    .details = "Writes cluster.json, certificates and tokens to DIR, and prints which files each "
               "machine needs. Existing files are never overwritten. " OPERAND_NODE_HELP
               " By default, nodes that share one of several hosts get one zone.",
    .example = "cluster kv1=10.0.0.1:8081 kv2=10.0.0.2:8081 kv3=10.0.0.3:8081",
    .manual = "tls.md",
    .n_operands_min = 2,
    .n_operands_max = UINT_MAX,
    .options = {{.name = "replication-factor",
                 .value = "N",
                 .fallback = "3, or the number of nodes if that is lower",
                 .help = "Number of copies of each key."}},
    .run = run,
};
