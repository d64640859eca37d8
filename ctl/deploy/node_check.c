/* node_check.c - requests a node's /status, and compares it with the bundle. */
#include "ctl/deploy/node_check.h"

#include <errno.h>
#include <jansson.h>
#include <poll.h>
#include <stdlib.h>
#include <strings.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/status/status_json.h"
#include "common/transport/http_request.h"
#include "common/transport/transport_http.h"
#include "ctl/deploy/paths.h"
#include "ctl/base/program.h"

#define REQUEST_TIMEOUT_MS 5000U
#define RELOAD_LIMIT_US 10000000U /* a node looks for new credentials once a second */
#define REOPEN_LIMIT_US 500000U   /* a node closes its port briefly when it joins */
#define POLL_MS 100

#define RESTART_ADVICE "Run 'systemctl restart %s'"
#define DATA_ADVICE                                                                                \
    "Install the bundle of the cluster that owns the data, or stop the node and move its data "    \
    "directory away; " START_OVER_ADVICE

struct response {
    int status; /* of HTTP; -EHOSTDOWN without a response, or another -errno */
    int tls_error;
    struct err why; /* if status is negative */
    json_t *body;   /* the caller's; NULL unless it is JSON */
};

static struct response get_status(const char *addr, const struct config *cfg,
                                  const char *token_file)
{
    struct credentials_opts opts = {.cfg = cfg, .token_file = token_file, .no_reload = true};
    struct response r = {.status = -ENOMEM, .why = {"out of memory"}};
    struct http_request request = {"GET", "/status", .timeout_ms = REQUEST_TIMEOUT_MS,
                                   .tls_error = &r.tls_error};
    struct credentials *credentials = NULL;
    struct buf body = {0};

    if (transport_http_setup() == 0)
        r.status = credentials_open(&opts, &credentials, &r.why);
    if (r.status == 0)
        r.status = http_request(addr, credentials, &request, &body, &r.why);
    r.body = json_loadb((const char *)body.data, body.len, 0, NULL);
    buf_fini(&body);
    credentials_close(credentials);
    return r;
}

int node_check_is_member(const struct bundle *b, struct err *err)
{
    const struct buf *cas = &b->files[BUNDLE_CA];
    int fd = memfd_create("kvfs-ca", MFD_CLOEXEC);
    char path[32];
    struct config cfg = {.tls = {TLS_REQUIRE, path}};
    struct response r;

    if (fd < 0)
        return path_error("memfd_create", err);
    if (write(fd, cas->data, cas->len) != (ssize_t)cas->len) {
        close(fd);
        return err_set(err, -ENOMEM, "out of memory");
    }
    (void)snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    r = get_status(b->addr, &cfg, NULL);
    json_decref(r.body);
    close(fd);
    if (r.status < 0 && r.status != -EHOSTDOWN)
        return err_set(err, r.status, "%s", r.why.msg);
    return r.status > 0;
}

/* --- the status ------------------------------------------------------------------------------- */

/* Until the ring first changes, a node has the ring and addresses of the file at its start. */
static bool runs_other_file(const struct config *cfg, const json_t *status)
{
    const char *ring = text_at(json_object_get(status, "ring"), "fingerprint");

    if (json_integer_value(json_object_get(status, "epoch")) > 0)
        return false;
    for (unsigned i = 0; i < cfg->n_nodes; i++)
        if (strcasecmp(text_at(status_find_node(status, cfg->nodes[i].id), "addr"),
                       cfg->nodes[i].addr) != 0)
            return true;
    return strtoull(ring, NULL, 16) != ring_fingerprint(cfg->ring);
}

static enum outcome check_status(const struct bundle *b, const char *unit, const json_t *status,
                                 struct err *err)
{
    const json_t *self = status_find_node(status, b->name);
    const char *state = text_at(status, "state");
    uint64_t cluster = strtoull(text_at(self, "cluster_id"), NULL, 16), wanted = b->cfg->cluster_id;
    bool has_other_ring = json_is_false(json_object_get(self, "ring_agrees"));
    bool is_founding = wanted == 0 && json_is_true(json_object_get(self, "recovering"));

    if (strcmp(text_at(status, "node"), b->name) != 0)
        return err_set(err, OUTCOME_BROKEN, "%s responds at %s. Give each node its own address",
                       text_at(status, "node"), b->addr);
    if (strcmp(state, "waiting") == 0)
        return OUTCOME_WORKS;
    if (strcmp(state, "displaced") == 0)
        return err_set(err, OUTCOME_UNCONFIRMED,
                       "its data has other addresses than cluster.json. If the machines have "
                       "moved, run 'kvctl node move'; otherwise " START_OVER_ADVICE);
    if (strcmp(state, "removed") == 0)
        return err_set(err, OUTCOME_BROKEN,
                       "its data belongs to a removed node. Stop %s, move its data directory away, "
                       "and repeat this command",
                       unit);
    if (cluster != 0 && wanted != 0 && cluster != wanted)
        return err_set(err, OUTCOME_BROKEN, "its data belongs to another cluster. " DATA_ADVICE);
    if (has_other_ring && wanted != 0 && cluster == wanted)
        return err_set(err, OUTCOME_UNCONFIRMED,
                       "it has yet to receive the current ring from another node. Check it with "
                       "'kvctl status'");
    if (has_other_ring)
        return err_set(err, OUTCOME_BROKEN, "its data belongs to another ring. " DATA_ADVICE);
    if (runs_other_file(b->cfg, status))
        return err_set(
            err, is_founding ? OUTCOME_BROKEN : OUTCOME_UNCONFIRMED,
            "it still has the ring or addresses of an earlier cluster.json. " RESTART_ADVICE, unit);
    if (json_is_false(json_object_get(self, "alive")))
        return err_set(err, OUTCOME_UNCONFIRMED, "it is unhealthy: %s. See 'journalctl -u %s'",
                       text_at(self, "last_error"), unit);
    return OUTCOME_WORKS;
}

/* --- the response ----------------------------------------------------------------------------- */

static bool has_other_credentials(const struct response *r)
{
    return r->tls_error == -EKEYREJECTED || r->tls_error == -EKEYEXPIRED ||
           r->tls_error == -ENOTNAM || r->status == 401 || r->status == 403;
}

static enum outcome check_response(const struct bundle *b, const char *unit,
                                   const struct response *r, struct err *err)
{
    if (r->status == 200)
        return check_status(b, unit, r->body, err);
    if (has_other_credentials(r))
        return err_set(err, OUTCOME_BROKEN,
                       "it does not use the installed credentials: %s. " RESTART_ADVICE,
                       r->status < 0 ? r->why.msg : "it refuses node.token", unit);
    if (r->status > 0)
        return err_set(err, OUTCOME_UNCONFIRMED,
                       "it is not ready: HTTP status %d. See 'journalctl -u %s'", r->status, unit);
    if (!systemctl("is-active", unit))
        return err_set(err, OUTCOME_BROKEN, "it has stopped. See 'journalctl -u %s'", unit);
    return err_set(err, OUTCOME_UNCONFIRMED,
                   "it does not respond at %s: %s. Behind NAT, check it with 'kvctl status' on "
                   "another machine. If its address has changed, run 'systemctl restart %s'",
                   b->addr, r->why.msg, unit);
}

/* The bundle of a cluster that has yet to form has no id, which would tell the two apart. */
static bool has_earlier_data(const struct bundle *b, const struct node_unit *unit,
                             const json_t *status)
{
    return b->cfg->cluster_id == 0 && unit->is_new && unit->state != NODE_UNIT_ACTIVE &&
           json_integer_value(json_object_get(status, "live_keys")) > 0;
}

enum outcome node_check(const struct bundle *b, const struct node_unit *unit, struct err *err)
{
    uint64_t began_us = clock_awake_us();
    enum outcome outcome;
    struct response r;

    for (;;) {
        uint64_t waited_us = clock_awake_us() - began_us;

        r = get_status(b->addr, b->cfg, b->cfg->auth.node_token_file);
        if (r.status == 200 ||
            waited_us > (has_other_credentials(&r) ? RELOAD_LIMIT_US : REOPEN_LIMIT_US))
            break;
        json_decref(r.body);
        (void)poll(NULL, 0, POLL_MS);
    }
    outcome = check_response(b, unit->name, &r, err);
    if (outcome == OUTCOME_WORKS && has_earlier_data(b, unit, r.body))
        outcome = err_set(err, OUTCOME_UNCONFIRMED,
                          "it serves the data of an earlier installation. For an empty "
                          "cluster, " START_OVER_ADVICE);
    json_decref(r.body);
    if (outcome != OUTCOME_WORKS)
        err_wrap(err, 0, "node %s", b->name);
    return outcome;
}
