/* connection.c - opens cluster.json and the cluster client, and calls the HTTP API. */
#include "ctl/base/connection.h"

#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/activity/actor.h"
#include "common/base/json.h"
#include "common/host/process.h"
#include "common/io/spool.h"
#include "common/proto/status.h"
#include "common/transport/transport_http.h"

#define N_WORKERS 2u
#define OPERATION_TIMEOUT_MS 15000u /* long work should outlast a brief outage */

static bool is_readable(const char *path)
{
    return path != NULL && access(path, R_OK) == 0;
}

/*
 * cluster.json names the admin token, which most machines do not have. Sets *out if another token
 * must stand in. The node's has admin rights, so no command changes anything with it unasked.
 */
static int find_token(struct ctl *ctl, const char **out, struct err *err)
{
    const struct config_auth *auth = &ctl->cfg->auth;
    int code;

    if (auth->token_file == NULL || is_readable(auth->token_file))
        return 0;
    code = errno;
    if (ctl->command->only_inspects) {
        ctl->mount_token_file = config_resolve_path(ctl->cfg->path, MOUNT_TOKEN_FILE);
        *out = is_readable(auth->node_token_file) ? auth->node_token_file : ctl->mount_token_file;
        if (is_readable(*out))
            return 0;
    }
    return err_set(err, -code,
                   "token file %s: %s; pass a token with --token-file, or run kvctl in the "
                   "directory that 'kvctl init' created",
                   auth->token_file, strerror(code));
}

int ctl_load_config(struct ctl *ctl, struct err *err)
{
    char label[LABEL_LINE_SIZE];
    struct credentials_opts opts = {.token_file = ctl->token_file, .label = label};
    int rc;

    if (ctl->cfg != NULL)
        return 0;
    if (transport_http_setup() < 0)
        return -ENOMEM;
    rc = config_load(ctl->config_path, &ctl->cfg, err);
    if (rc == 0)
        rc = membership_new(ctl->cfg->layout, &ctl->membership);
    if (rc == 0)
        membership_pin(ctl->membership, ctl->cfg->cluster_id);
    if (rc == 0 && opts.token_file == NULL)
        rc = find_token(ctl, &opts.token_file, err);
    opts.cfg = ctl->cfg;
    opts.signature = label_write(CLIENT_KVCTL, NULL, label);
    return rc < 0 ? rc : credentials_open(&opts, &ctl->credentials, err);
}

const struct layout *ctl_layout(const struct ctl *ctl)
{
    return membership_layout(ctl->membership);
}

const char *ctl_address(const struct ctl *ctl, const struct layout *l, unsigned node)
{
    return config_locate(ctl->cfg, l, node)->addr;
}

struct first_lookup ctl_lookup(const struct ctl *ctl, const struct layout *l, unsigned node)
{
    return resolver_first_lookup(config_locate(ctl->cfg, l, node)->host);
}

bool ctl_can_ask(const struct ctl *ctl, const struct layout *l, unsigned node)
{
    return health_fit(cluster_health(ctl->cluster), node) &&
           ctl_lookup(ctl, l, node).state != NAME_PENDING;
}

int ctl_open_cluster(struct ctl *ctl, struct err *err)
{
    return ctl_open_cluster_with(ctl, (struct cluster_opts){0}, err);
}

int ctl_open_cluster_with(struct ctl *ctl, struct cluster_opts opts, struct err *err)
{
    int rc = ctl_load_config(ctl, err);

    if (ctl->cluster != NULL)
        return 0;
    if (rc == 0 && ctl->workers == NULL)
        rc = workers_new(N_WORKERS, "kvctl-disk", &ctl->workers);
    if (rc < 0)
        return rc;
    process_raise_nofile();
    spool_set_workers(ctl->workers);
    opts.cfg = ctl->cfg;
    opts.timeout_ms = OPERATION_TIMEOUT_MS;
    opts.self = MESSAGE_NODE_NONE;
    opts.membership = ctl->membership;
    opts.credentials = ctl->credentials;
    opts.workers = ctl->workers;
    return cluster_open(&opts, &ctl->cluster, err);
}

int ctl_advise_denied(const struct ctl *ctl, struct err *err)
{
    const struct config_auth *auth = &ctl->cfg->auth;
    bool is_admin_token = ctl->token_file == NULL && is_readable(auth->token_file) &&
                          is_readable(auth->node_token_file);

    if (is_admin_token)
        err_set(err, -EACCES,
                "%s. A new or rebuilt cluster accepts only the admin token whose hash is "
                "auth.admin_sha256 in its nodes' cluster.json; to get another, run "
                "'kvctl --token-file %s token create NAME --role admin'",
                err->msg, auth->node_token_file);
    return -EACCES;
}

int ctl_connect(struct ctl *ctl, struct err *err)
{
    int rc = ctl_open_cluster(ctl, err);

    if (rc < 0)
        return rc;
    rc = cluster_wait_ready(ctl->cluster, TIMEOUT_DEFAULT_MS, err);
    return rc == -EACCES ? ctl_advise_denied(ctl, err) : rc;
}

void ctl_close(struct ctl *ctl)
{
    cluster_close(ctl->cluster);
    workers_free(ctl->workers);
    spool_set_workers(NULL);
    credentials_close(ctl->credentials);
    free(ctl->mount_token_file);
    membership_free(ctl->membership);
    buf_fini(&ctl->silent);
    for (size_t at = 0; at < ctl->paths.len; at += sizeof(struct buf))
        buf_fini((struct buf *)(void *)(ctl->paths.data + at));
    buf_fini(&ctl->paths);
    buf_fini(&ctl->repeated);
    config_free(ctl->cfg);
}

int ctl_check_status(unsigned status, struct span body, struct err *err)
{
    struct json_member detail = {.name = "detail"};
    int rc = status == 401 || status == 403 ? -EACCES : status_to_errno(status);

    if (rc == 0)
        return 0;
    if (json_read(body, &detail, 1) == 0 && detail.value.len > 0)
        err_set(err, rc, "%.*s", (int)detail.value.len, (const char *)detail.value.data);
    else
        err_set(err, rc, "HTTP status %u", status);
    json_members_fini(&detail, 1);
    return rc;
}

int ctl_request_node(const struct ctl *ctl, const char *addr, const struct http_request *request,
                     struct buf *body, struct err *err)
{
    int status;

    buf_clear(body);
    status = http_request(addr, ctl->credentials, request, body, err);
    return status < 0 ? status : ctl_check_status((unsigned)status, buf_span(body), err);
}

/* Returns the first node not yet tried whose name is no longer being looked up. Blocks. */
static unsigned next_to_try(const struct config *cfg, const bool *tried)
{
    for (;;) {
        for (unsigned node = 0; node < cfg->n_nodes; node++)
            if (!tried[node] && resolver_first_lookup(cfg->nodes[node].host).state != NAME_PENDING)
                return node;
        (void)poll(NULL, 0, RESOLVER_POLL_MS);
    }
}

int ctl_request(struct ctl *ctl, const struct http_request *request, struct buf *body,
                struct err *err)
{
    int status = ctl_load_config(ctl, err);
    bool tried[LAYOUT_NODES_MAX] = {0};
    struct err why = {""};

    if (status < 0)
        return status;
    for (unsigned i = 0; i < ctl->cfg->n_nodes; i++) {
        unsigned node = next_to_try(ctl->cfg, tried);

        tried[node] = true;
        buf_clear(body);
        status = http_request(ctl->cfg->nodes[node].addr, ctl->credentials, request, body,
                              node == 0 ? &why : NULL);
        if (status >= 0)
            return ctl_check_status((unsigned)status, buf_span(body), err);
    }
    return err_set(err, status, "no node responds; %s (%s): %s", ctl->cfg->nodes[0].id,
                   ctl->cfg->nodes[0].addr, why.msg);
}
