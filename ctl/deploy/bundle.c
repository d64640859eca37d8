/* bundle.c - kvctl bundle: collects what one machine needs, for kvctl install. */
#include <poll.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/token.h"
#include "common/text/token_file.h"
#include "ctl/base/operand.h"
#include "ctl/base/output.h"
#include "ctl/deploy/bundle_format.h"
#include "ctl/deploy/mount_token.h"
#include "ctl/security/authority.h"
#include "ctl/status/survey.h"

#define FORMING_LIMIT_US 30000000U
#define FORMING_POLL_MS 200
#define TERMINAL_BUFFER_LEN 4096 /* N_TTY_BUF_SIZE in Linux */

/* --- the cluster ------------------------------------------------------------------------------ */

static bool is_up(const struct survey *s, unsigned node)
{
    return s->reports[node].state == STATE_UP;
}

static bool is_unusable(const struct survey *s, unsigned node)
{
    return s->reports[node].state < STATE_RECOVERING;
}

static bool denies_access(const struct survey *s, unsigned node)
{
    return s->reports[node].state == STATE_DENIED;
}

static bool has_quorum(const struct survey *s)
{
    return survey_covers(s, s->layout->ring, is_up);
}

/* The previous command may just have started the last node of a new cluster. */
static int survey_when_formed(struct ctl *ctl, struct survey *s, struct err *err)
{
    uint64_t limit_us = clock_awake_us() + FORMING_LIMIT_US;
    unsigned node = 0;
    int rc;

    while ((rc = survey_take(ctl, s, err)) == 0 && !has_quorum(s) &&
           survey_select(s, is_unusable, NULL) == 0 && clock_awake_us() < limit_us)
        (void)poll(NULL, 0, FORMING_POLL_MS);
    if (rc < 0 || !survey_covers(s, s->layout->ring, denies_access))
        return rc;
    while (!denies_access(s, node))
        node++;
    err_set(err, -EACCES, "access denied: %s", s->reports[node].why.msg);
    return ctl_advise_denied(ctl, err);
}

/*
 * Also updates the local file, which has to do while the cluster is down: a machine must not get an
 * older one then than it has. A file with addresses of its own, as behind NAT, is left alone.
 */
static int add_config(const struct config *cfg, const struct survey *s, struct bundle *b,
                      struct err *err)
{
    bool has_own_addresses = s->layout->epoch > 0 && !layout_descends_from(s->layout, cfg->layout);
    struct new_file file = {0};
    int rc;

    if (survey_select(s, is_up, NULL) == 0)
        return bundle_set_config(b, buf_span(&cfg->text));
    config_current_json(cfg, s->layout, s->cluster, &file.text);
    rc = bundle_set_config(b, buf_span(&file.text));
    if (rc == 0 && !has_own_addresses && !span_eq(buf_span(&file.text), buf_span(&cfg->text))) {
        rc = new_file_init(&file, NULL, cfg->path, "", err);
        if (rc == 0)
            rc = new_files_replace(&file, 1, err);
        if (rc == 0)
            output_warn("updated %s", file.path);
    }
    new_files_fini(&file, 1);
    return rc;
}

/* --- certificates ----------------------------------------------------------------------------- */

/* Takes only the certificates, because a PEM file may also hold the CA's key. */
static int add_certificates(const char *path, struct buf *out, struct err *err)
{
    struct certificates all = {0};
    int rc = certificates_load(path, &all, err);

    for (unsigned i = 0; i < all.n; i++)
        certificate_export(all.list[i], out);
    certificates_fini(&all);
    return rc < 0 ? rc : out->err;
}

static int issue(const struct config *cfg, const struct key_pair *ca, const struct bundle *b,
                 gnutls_x509_crt_t previous, struct err *err)
{
    struct new_file files[2] = {0};
    char *host = NULL;
    uint16_t port;
    int rc = config_split_addr(b->addr, &host, &port, err);
    struct subject subject = {b->name, (const char *[]){host}, 1, .previous = previous};

    if (rc == 0)
        rc = authority_issue(ca, &subject, cfg->path, files, err);
    if (rc == 0)
        rc = new_files_replace(files, 2, err);
    new_files_fini(files, 2);
    free(host);
    return rc;
}

/*
 * A renewal never changes the issuer: the certificate may be the user's own, or the other machines
 * may not trust a new CA yet.
 */
static int renew(const struct config *cfg, const struct bundle *b, const char *path,
                 struct err *err)
{
    char *ca_key = config_resolve_path(cfg->path, "ca.key");
    struct certificates old = {0};
    struct key_pair ca = {0};
    int rc = ca_key != NULL ? certificates_load(path, &old, err) : -ENOMEM;

    if (rc == 0 || rc == -ENOENT)
        rc = authority_load(cfg->tls.ca_file, ca_key, &ca, err);
    if (rc == 0 && (old.n == 0 || gnutls_x509_crt_check_issuer(old.list[0], ca.certificate))) {
        rc = issue(cfg, &ca, b, old.n > 0 ? old.list[0] : NULL, err);
    } else if (old.n > 0 && (rc == 0 || rc == -ENOENT)) {
        output_warn("%s is not renewed, because ca.key %s", path,
                    rc == 0 ? "did not sign it; see 'kvctl cert'" : "is missing");
        rc = 0;
    }
    key_pair_fini(&ca);
    certificates_fini(&old);
    free(ca_key);
    return rc;
}

static int add_node_files(const struct config *cfg, struct bundle *b, struct err *err)
{
    char *chain = config_resolve_path(cfg->path, bundle_file_name(b, BUNDLE_CERTIFICATE).text);
    char *key = config_resolve_path(cfg->path, bundle_file_name(b, BUNDLE_KEY).text);
    int rc = -ENOMEM;

    if (chain != NULL && key != NULL)
        rc = token_file_read(cfg->auth.node_token_file, &b->files[BUNDLE_NODE_TOKEN], err);
    if (rc == 0)
        rc = renew(cfg, b, chain, err);
    if (rc == 0)
        rc = add_certificates(chain, &b->files[BUNDLE_CERTIFICATE], err);
    if (rc == 0)
        rc = text_file_read(key, 0, &b->files[BUNDLE_KEY], err);
    free(key);
    free(chain);
    return rc;
}

/* --- the command ------------------------------------------------------------------------------ */

static int parse_machine(char *operand, struct node_change *out, struct err *err)
{
    *out = (struct node_change){.id = operand};
    if (strchr(operand, ',') != NULL)
        return err_set(err, EXIT_USAGE, "give a node's zone and weight to 'kvctl node add'");
    if (strchr(operand, '=') != NULL && operand_node(operand, true, out, err) != EXIT_OK)
        return EXIT_USAGE;
    return authority_check_name(out->id, err) < 0 ? EXIT_USAGE : EXIT_OK;
}

/* A node that an outdated cluster.json lacks must not pass for a client, and miss its renewal. */
static int check_client(const struct config *cfg, const struct bundle *b, struct err *err)
{
    char *path = config_resolve_path(cfg->path, bundle_file_name(b, BUNDLE_CERTIFICATE).text);
    int rc = path != NULL ? 0 : -ENOMEM;

    if (rc == 0 && access(path, F_OK) == 0)
        rc = err_set(err, -EINVAL,
                     "%s has a certificate, but is not a known node. For a node, pass "
                     "%s=HOST:PORT; for a client, delete %s",
                     b->name, b->name, path);
    free(path);
    return rc;
}

static int identify(const struct ctl *ctl, const struct node_change *machine, struct bundle *b,
                    struct err *err)
{
    int node = layout_find(ctl_layout(ctl), machine->id);
    const char *addr = node >= 0 ? ctl_layout(ctl)->nodes[node].addr : machine->addr;

    b->name = strdup(machine->id);
    if (b->name == NULL)
        return -ENOMEM;
    if (addr == NULL)
        return check_client(ctl->cfg, b, err);
    if (machine->addr != NULL && strcasecmp(machine->addr, addr) != 0)
        return err_set(err, -EEXIST, "%s is a node at %s; see 'kvctl node move'", b->name, addr);
    b->addr = strdup(addr);
    return b->addr != NULL ? 0 : -ENOMEM;
}

/* A node runs without this token, and has to before the cluster has formed. */
static int add_mount_token(struct ctl *ctl, const struct survey *s, struct bundle *b,
                           struct err *err)
{
    int rc = mount_token_get(ctl, MOUNT_TOKEN_CLUSTER, b->name, has_quorum(s),
                             &b->files[BUNDLE_MOUNT_TOKEN], err);

    if (rc < 0 && b->addr == NULL)
        return err_wrap(err, rc, "client %s", b->name);
    if (rc < 0 && rc != -EHOSTDOWN)
        output_warn("the bundle has no token for a mount: %s", err->msg);
    return 0;
}

/* Only this token tells kvctl install to start the plugin, so the bundle must not lack it. */
static int add_csi_token(struct ctl *ctl, const struct survey *s, struct bundle *b, struct err *err)
{
    struct buf *token = &b->files[BUNDLE_CSI_TOKEN];
    int rc = mount_token_get(ctl, MOUNT_TOKEN_VOLUMES, b->name, has_quorum(s), token, err);

    if (rc == 0 && token->len == 0)
        rc = err_set(err, -ENOKEY, "copy its " INSTALL_DIR "/csi.token to csi-%s.token", b->name);
    return rc < 0 ? err_wrap(err, rc, "worker %s", b->name) : 0;
}

static int collect(struct ctl *ctl, const struct node_change *machine, struct bundle *b,
                   struct err *err)
{
    const struct config *cfg = ctl->cfg;
    struct survey s = {0};
    int rc;

    if (cfg->tls.ca_file == NULL || cfg->auth.node_token_file == NULL)
        return err_set(err, -EINVAL, "%s: a bundle needs TLS and tokens, as 'kvctl init' sets up",
                       cfg->path);
    rc = survey_when_formed(ctl, &s, err);
    if (rc == 0)
        rc = identify(ctl, machine, b, err);
    if (rc == 0)
        rc = add_config(cfg, &s, b, err);
    if (rc == 0)
        rc = add_certificates(cfg->tls.ca_file, &b->files[BUNDLE_CA], err);
    if (rc == 0 && b->addr != NULL)
        rc = add_node_files(cfg, b, err);
    if (rc == 0 && ctl_option(ctl, "csi") != NULL)
        rc = add_csi_token(ctl, &s, b, err);
    else if (rc == 0)
        rc = add_mount_token(ctl, &s, b, err);
    survey_fini(&s);
    return rc < 0 ? rc : bundle_check(b, err);
}

/*
 * With 'ssh -tt', the remote terminal echoes its input before kvctl install has even started. A
 * terminal stops taking input once its buffer is full and holds a complete line, so this much white
 * space keeps the secrets off the screen.
 */
static int write_bundle(struct buf *document)
{
    printf("\n%*s", TERMINAL_BUFFER_LEN, "");
    return output_json(stdout, &(struct json){.out = document});
}

static int run(struct ctl *ctl, struct err *err)
{
    struct node_change machine;
    struct bundle b = {0};
    struct buf out = {0};
    int rc;

    if (parse_machine(ctl->operands[0], &machine, err) != EXIT_OK)
        return EXIT_USAGE;
    if (isatty(STDOUT_FILENO))
        return err_set(err, EXIT_USAGE, "a bundle contains secrets; pipe it to 'kvctl install'");
    rc = ctl_load_config(ctl, err);
    if (rc == 0)
        rc = collect(ctl, &machine, &b, err);
    if (rc == 0)
        rc = bundle_encode(&b, &out, err);
    if (rc == 0)
        rc = write_bundle(&out);
    buf_fini(&out);
    bundle_fini(&b);
    return rc;
}

const struct command bundle_command = {
    .name = "bundle",
    .operands = "NAME[=HOST:PORT]",
    .summary = "Write one machine's files, for 'kvctl install'.",
    .details = "NAME is a node's id, or any other name for a client. A node that has not been "
               "added yet needs its address. A node gets a renewed certificate. Once the cluster "
               "runs, each machine gets the token mount-NAME, which later bundles keep. A bundle "
               "is secret, but never contains ca.key or the admin token.",
    .example = "kv2 | ssh kv2 kvctl install",
    .manual = "#bundle-and-install",
    .choices = "@nodes",
    .notes = "The bundle goes to standard output.",
    .n_operands_min = 1,
    .n_operands_max = 1,
    .options =
        {{.name = "csi",
          .help = "Set the machine up as a Kubernetes worker.",
          .details =
              "Instead of mount-NAME, it gets the token csi-NAME, which reaches only `volumes/`."}},
    .run = run,
};
