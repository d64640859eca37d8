/* nodes.c - kvnode and kvctl on their machines. */
#include "tests/whole/machines/nodes.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "common/base/token.h"
#include "tests/whole/checks/verdict.h"
#include "tests/whole/machines/disk.h"
#include "tests/whole/machines/launch.h"
#include "tests/whole/report/trace.h"

#define ADMIN_TOKEN "kvfs_admin_0123456789abcdef0123456789abcdef"
#define SAVED_CONFIG_FILE "saved.json"
#define PROBE_TIMEOUT_US VT_S
#define FETCH_TIMEOUT_US (90 * VT_S) /* beyond the node's own limits */
#define POLL_US (250 * VT_MS)
#define STOP_LIMIT_US (60 * VT_S)
#define RECOVERY_LIMIT_US (120 * VT_S) /* after the faults */

/* --- requests --- */

static int fetch(const struct node *n, struct net_request request, uint64_t timeout_us,
                 struct net_response *out)
{
    char headers[256];

    if (request.addr != NULL)
        return net_fetch(&request, timeout_us, out);
    (void)snprintf(headers, sizeof(headers), "%s%s", request.headers != NULL ? request.headers : "",
                   world.has_tokens ? "Authorization: Bearer " ADMIN_TOKEN "\n" : "");
    request.addr = n->addr;
    request.headers = headers;
    return net_fetch(&request, timeout_us, out);
}

int node_fetch(const struct node *n, struct net_request request, struct net_response *out)
{
    return fetch(
        n, request,
        world.phase == PHASE_FAULTS && n->impaired.depth > 0 ? 10 * VT_S : FETCH_TIMEOUT_US, out);
}

static int probe(const struct node *n, const char *target, struct net_response *out)
{
    return fetch(n, (struct net_request){.method = "GET", .target = target}, PROBE_TIMEOUT_US, out);
}

struct layout *node_fetch_layout(const struct node *n)
{
    struct net_response r = {0};
    struct layout *l = NULL;

    if (n->process != NULL && probe(n, "/layout", &r) == 200)
        (void)layout_decode(buf_span(&r.body), &l, &(struct err){0});
    net_response_fini(&r);
    return l;
}

struct layout *nodes_fetch_layout(void)
{
    struct layout *newest = NULL;

    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++) {
        struct layout *l = node_fetch_layout(n);

        if (l != NULL && (newest == NULL || l->epoch > newest->epoch)) {
            layout_free(newest);
            newest = l;
        } else {
            layout_free(l);
        }
    }
    return newest;
}

int kvctl(struct span *output, const char *fmt, ...)
{
    struct vt_process *p;
    struct span printed;
    char args[160];
    va_list ap;

    va_start(ap, fmt);
    (void)vsnprintf(args, sizeof(args), fmt, ap);
    va_end(ap);
    trace(TRACE_CALLS, "kvctl %s", args);
    p = launch(world.operator, kvctl_main, "kvctl --config " CONFIG_FILE " %s", args);
    (void)vt_await_end(p, VT_NEVER);
    printed = launch_output(p);
    if (output != NULL)
        *output = printed;
    if (p->exit_code == 0 || printed.len == 0)
        printed = span_str("\n");
    trace(TRACE_CALLS, "kvctl %s: exit code %d %.*s", args, p->exit_code, (int)printed.len - 1,
          (const char *)printed.data);
    return p->exit_code;
}

/* --- processes --- */

static void watch_process(void *arg)
{
    const struct node *n = arg;
    struct vt_process *p = n->process;
    struct span said;

    if (p == NULL)
        return;
    (void)vt_await_end(p, VT_NEVER);
    said = launch_output(p);
    REQUIRE(AVAILABLE, n->process != p, "%s exits by itself, with code %d: %.*s", n->machine->name,
            p->exit_code, (int)said.len, (const char *)said.data);
}

static void add_option(struct buf *options, const char *name, unsigned value)
{
    if (value != 0)
        buf_addf(options, " --%s %u", name, value);
}

void node_start(struct node *n)
{
    struct buf options = {0};

    assert(n->process == NULL);
    world.node_started_us = n->started_us = vt_now();
    add_option(&options, "clock-wait", world.clock_wait_s);
    add_option(&options, "block-lease", world.block_lease_s);
    add_option(&options, "tombstone-age", world.tombstone_age_s);
    add_option(&options, "scrub-period", world.scrub_period_s);
    buf_addf(&options, " --s3 %s:%u", n->machine->name, S3_PORT);
    if (!world.has_tokens)
        buf_add_str(&options, " --open");
    if (n->has_joined_later)
        buf_addf(&options, " --join %s", n->addr);
    if (n->age != DISK_LATEST)
        buf_add_str(&options, " --config " SAVED_CONFIG_FILE);
    buf_u8(&options, 0);
    n->process = launch(n->machine, kvnode_main, "kvnode --id %s --store memory%s",
                        n->machine->name, (const char *)options.data);
    buf_fini(&options);
    vt_spawn("watch", watch_process, n);
}

void node_kill(struct node *n)
{
    struct vt_process *p = n->process;

    n->process = NULL;
    vt_end(p, VT_KILLED);
}

void node_stop(struct node *n)
{
    struct vt_process *p = n->process;

    n->process = NULL;
    disk_set_lag(n->disk, 0); /* the limit is for a sound disk */
    vt_signal(p, SIGTERM);
    REQUIRE(PROGRESS, vt_await_end(p, vt_now() + STOP_LIMIT_US) && p->exit_code == 0,
            "%s does not stop cleanly", n->machine->name);
}

static bool has_text(const struct net_response *r, const char *text)
{
    return r->body.len > 0 && memmem(r->body.data, r->body.len, text, strlen(text)) != NULL;
}

static bool has_left(const struct node *n)
{
    struct layout *l = nodes_fetch_layout();
    bool is_out = l != NULL && l->epoch > n->joined_epoch && layout_find(l, n->machine->name) < 0;

    layout_free(l);
    return is_out;
}

/*
 * A member that has lost its disk is healthy too, as a gateway, until it learns its number. That
 * may happen between two probes, so its health is asked last.
 */
static bool is_healthy(const struct node *n)
{
    struct net_response health = {0}, status = {0};
    bool is_ok = true;

    if (n->role == NODE_MEMBER && n->has_joined_later)
        is_ok = probe(n, "/status", &status) == 200 &&
                (!has_text(&status, "\"state\":\"waiting\"") || has_left(n));
    is_ok = is_ok && probe(n, "/health", &health) == 200;
    net_response_fini(&health);
    net_response_fini(&status);
    return is_ok;
}

bool node_is_superseded(const struct node *n)
{
    struct net_response health = {0};
    bool is_superseded = probe(n, "/health", &health) == 503 && has_text(&health, "superseded");

    net_response_fini(&health);
    return is_superseded;
}

void node_await_health(const struct node *n)
{
    uint64_t since_us = vt_now();

    while (n->role != NODE_RETIRED && !is_healthy(n)) {
        if (world.phase == PHASE_FAULTS)
            since_us = vt_now();
        REQUIRE(SELF_REPAIRING, vt_now() < since_us + RECOVERY_LIMIT_US, "%s does not recover",
                n->machine->name);
        vt_sleep(POLL_US);
    }
}

void nodes_restart_all(void)
{
    for (struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++) {
        if (n->role == NODE_MEMBER) {
            node_stop(n);
            node_start(n);
            node_await_health(n);
        }
    }
}

struct node *node_draw_member(void)
{
    struct node *n;

    do
        n = &world.nodes[draw_between(0, NODES_MAX - 1)];
    while (n->role != NODE_MEMBER);
    return n;
}

/* --- founding --- */

static void give_machine(struct node *n)
{
    char name[16];

    (void)snprintf(name, sizeof(name), "node%u", (unsigned)(n - world.nodes));
    (void)snprintf(n->addr, sizeof(n->addr), "%s:8081", name);
    n->machine = vt_machine_new(name);
    n->disk = disk_install(n->machine, world.sync_us);
}

void node_prepare(struct node *n)
{
    give_machine(n);
    n->role = NODE_WAITING;
    n->has_joined_later = true;
    node_start(n);
}

static void write_file(const char *path, struct span text)
{
    FILE *f = fopen(path, "we");

    if (f == NULL || fwrite(text.data, 1, text.len, f) != text.len || fclose(f) != 0)
        vt_fail("cannot write %s", path);
}

void nodes_save_config(void)
{
    char text[8192];
    FILE *f = fopen(CONFIG_FILE, "re");
    size_t len = f != NULL ? fread(text, 1, sizeof(text), f) : 0;

    if (f == NULL || fclose(f) != 0 || len == sizeof(text))
        vt_fail("cannot read " CONFIG_FILE);
    write_file(SAVED_CONFIG_FILE, span_of(text, len));
}

static void add_auth(struct buf *config)
{
    uint8_t hash[TOKEN_HASH_LEN];

    (void)token_hash(span_str(ADMIN_TOKEN), hash);
    write_file("admin.token", span_str(ADMIN_TOKEN));
    buf_add_str(config, ",\"auth\":{\"admin_sha256\":\"");
    for (unsigned i = 0; i < sizeof(hash); i++)
        buf_addf(config, "%02x", hash[i]);
    buf_add_str(config, "\",\"node_token_file\":\"admin.token\",\"token_file\":\"admin.token\"}");
}

/* Each area gets a token that reaches nothing else. Mounts of the root use the admin's. */
static void create_tokens(void)
{
    for (const struct area *a = world.areas; a < world.areas + world.n_areas; a++) {
        char path[32];
        struct span said;
        const uint8_t *token;
        int len = (int)strlen(a->dir) - 1;

        if (kvctl(&said, "token create %.*s --prefix %s", len, a->dir, a->dir) != 0 ||
            (token = memmem(said.data, said.len, "kvfs_", 5)) == NULL)
            vt_fail("cannot create a token");
        (void)snprintf(path, sizeof(path), "%.*s.token", len, a->dir);
        write_file(path, span_of(token, TOKEN_TEXT_SIZE - 1));
    }
}

void nodes_found(void)
{
    struct node *end = world.nodes + world.n_founders;
    struct buf config = {0};

    buf_addf(&config, "{\"replication_factor\":%u,\"hash\":\"fnv1a-mix\",\"virtual_nodes\":%u",
             world.n_replicas, FOUNDING_VIRTUAL_NODES);
    if (world.has_tokens)
        add_auth(&config);
    for (struct node *n = world.nodes; n < end; n++) {
        give_machine(n);
        n->role = NODE_MEMBER;
        buf_addf(&config, "%s{\"id\":\"%s\",\"addr\":\"%s\"}",
                 n == world.nodes ? ",\"nodes\":[" : ",", n->machine->name, n->addr);
    }
    buf_add_str(&config, "]}");
    write_file(CONFIG_FILE, buf_span(&config));
    buf_fini(&config);
    for (struct node *n = world.nodes; n < end; n++)
        node_start(n);
    for (const struct node *n = world.nodes; n < end; n++)
        node_await_health(n);
    vt_sleep(VT_S); /* until they have heard that of each other */
    if (world.has_tokens)
        create_tokens();
}
