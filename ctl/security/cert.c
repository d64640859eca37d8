/* cert.c - kvctl cert: issues and renews certificates, and rotates the CA. */
#include "ctl/base/new_file.h"
#include "ctl/base/output.h"
#include "ctl/security/authority.h"
#include "ctl/status/survey.h"

#define HOSTS_MAX 100U

enum { CERT, KEY, N_FILES };

/* Publishes the files, and says so. */
static int publish(const struct ctl *ctl, struct new_file *files, size_t n, const char *next_step,
                   struct err *err)
{
    struct buf out = {0};
    struct json j = {.out = &out};
    int rc = new_files_replace(files, n, err);

    if (rc < 0)
        return rc;
    if (!ctl->json) {
        for (size_t i = 0; i < n; i++)
            output_line("Wrote %s", files[i].path);
        output_line("%s", next_step);
        return 0;
    }
    json_begin(&j, '{');
    for (size_t i = 0; i < n; i++)
        field_text(&j, i == CERT ? "certificate" : "key", files[i].path);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

/* Takes the name and hosts from the operands; a node's own host is always among them. */
static int read_subject(const struct ctl *ctl, const char *hosts[HOSTS_MAX], struct subject *out,
                        struct err *err)
{
    int node = layout_find(ctl_layout(ctl), ctl->operands[0]);

    *out = (struct subject){ctl->operands[0], hosts, .n_hosts = 0};
    if (authority_check_name(out->name, err) < 0)
        return EXIT_USAGE;
    if (node >= 0)
        hosts[out->n_hosts++] = ctl_layout(ctl)->nodes[node].host;
    for (unsigned i = 1; i < ctl->n_operands; i++) {
        if (config_check_host(ctl->operands[i], err) < 0)
            return EXIT_USAGE;
        hosts[out->n_hosts++] = ctl->operands[i];
    }
    if (out->n_hosts == 0)
        return err_set(err, EXIT_USAGE,
                       "there is no node '%s'; for a new one or a gateway, add its host names",
                       out->name);
    return ctl_option_number(ctl, "days", AUTHORITY_DAYS, &out->days, err);
}

static int issue(const struct ctl *ctl, const struct key_pair *ca, struct err *err)
{
    struct new_file files[N_FILES] = {0};
    const char *hosts[HOSTS_MAX];
    struct subject subject;
    int rc = read_subject(ctl, hosts, &subject, err);

    if (rc == 0)
        rc = authority_issue(ca, &subject, ctl->cfg->path, files, err);
    if (rc == 0)
        rc = publish(ctl, files, N_FILES, "Copy both to their machine. No restart is needed.", err);
    new_files_fini(files, N_FILES);
    return rc;
}

static int new_ca(const struct ctl *ctl, struct new_file *files, struct err *err)
{
    struct certificates old = {0};
    struct key_pair ca = {0};
    int rc = certificates_load(files[CERT].path, &old, err);

    if (rc == 0 || rc == -ENOENT)
        rc = authority_create(&ca, err);
    if (rc == 0) {
        key_pair_export(&ca, &files[CERT].text, &files[KEY].text);
        for (unsigned i = 0; i < old.n; i++)
            certificate_export(old.list[i], &files[CERT].text);
        rc = publish(ctl, files, N_FILES,
                     "Copy ca.pem to every machine. Then run 'kvctl cert ID' for each node.", err);
    }
    certificates_fini(&old);
    key_pair_fini(&ca);
    return rc;
}

/* Connects to every node, trusting only ca_file. */
static int check_nodes(const struct ctl *ctl, char *ca_file, struct err *err)
{
    const struct layout *l = ctl_layout(ctl);
    const struct http_request request = {"GET", "/health", .timeout_ms = 10000};
    const struct config trial = {.tls = {TLS_REQUIRE, ca_file}};
    const struct credentials_opts opts = {.cfg = &trial, .no_reload = true};
    struct credentials *credentials = NULL;
    struct buf body = {0};
    int rc = credentials_open(&opts, &credentials, err);

    for (unsigned i = 0; i < l->n_nodes && rc == 0; i++)
        if (layout_is_member(l, i) &&
            http_request(ctl_address(ctl, l, i), credentials, &request, &body, err) < 0)
            rc = err_wrap(err, EXIT_FAILED,
                          "%s may still need an old CA (renew its certificate, or use --force)",
                          l->nodes[i].id);
    credentials_close(credentials);
    buf_fini(&body);
    return rc;
}

static int retire_cas(const struct ctl *ctl, const struct key_pair *ca, struct new_file *file,
                      struct err *err)
{
    int rc;

    certificate_export(ca->certificate, &file->text);
    rc = new_file_stage(file, err);
    if (rc == 0 && ctl_option(ctl, "force") == NULL)
        rc = check_nodes(ctl, file->staged, err);
    return rc != 0 ? rc : publish(ctl, file, 1, "Copy it to every machine.", err);
}

/* Certificates must be renewable while the cluster is out of reach: then cluster.json will do. */
static int find_nodes(struct ctl *ctl, struct err *err)
{
    struct survey s = {0};
    int rc = survey_take(ctl, &s, err);

    survey_fini(&s);
    return ctl->membership != NULL ? err_set(err, 0, "%s", "") : rc;
}

static int run(struct ctl *ctl, struct err *err)
{
    bool create = ctl_option(ctl, "new-ca") != NULL, retire = ctl_option(ctl, "retire-ca") != NULL;
    struct new_file files[N_FILES] = {[KEY].secret = true};
    struct key_pair ca = {0};
    int rc;

    if (create + retire + (ctl->n_operands > 0) != 1)
        return err_set(err, EXIT_USAGE, "cert takes one of NAME, --new-ca and --retire-ca");
    if (ctl->n_operands == 0 && ctl_option(ctl, "days") != NULL)
        return err_set(err, EXIT_USAGE, "--days needs a NAME");
    rc = find_nodes(ctl, err);
    if (rc == 0)
        rc = new_file_init(&files[CERT], ctl->cfg->path, "ca", ".pem", err);
    if (rc == 0)
        rc = new_file_init(&files[KEY], ctl->cfg->path, "ca", ".key", err);
    if (rc == 0 && create)
        rc = new_ca(ctl, files, err);
    else if (rc == 0)
        rc = authority_load(files[CERT].path, files[KEY].path, &ca, err);
    if (rc == 0 && !create)
        rc = retire ? retire_cas(ctl, &ca, &files[CERT], err) : issue(ctl, &ca, err);
    key_pair_fini(&ca);
    new_files_fini(files, N_FILES);
    return rc;
}

const struct command cert_command = {
    .name = "cert",
    .operands = "[NAME [HOST...]]",
    .summary = "Issue or renew a certificate, or replace the CA.",
    .details = "Writes NAME.pem and NAME.key beside cluster.json, signed with the ca.key there. "
               "NAME is a node's id, or 'gateway'. The certificate is valid for NAME, for the "
               "node's host and for each HOST, which is a name or an IP address. A node that has "
               "not been added yet needs a HOST.",
    .example = "kv4 10.0.0.4",
    .manual = "tls.md",
    .n_operands_max = HOSTS_MAX,
    .options = {{.name = "days",
                 .value = "N",
                 .fallback = "825, with renewals",
                 .help = "Days until the certificate expires. It then does not renew itself."},
                {.name = "new-ca", .help = "Add a new CA to ca.pem, and replace ca.key."},
                {.name = "retire-ca", .help = "Remove old CAs from ca.pem if no node needs them."},
                {.name = "force", .help = "With `--retire-ca`, do not check the nodes."}},
    .run = run,
};
