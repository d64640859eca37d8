/*
 * ages.c - days pass while all nodes are off, since simulating them would take too long. The true
 * time is the simulation's, plus what has passed that way.
 */
#include "tests/whole/checks/ages.h"

#include <inttypes.h>
#include <stdio.h>

#include "common/base/date.h"
#include "tests/whole/checks/verdict.h"
#include "tests/whole/machines/nodes.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/report/trace.h"
#include "tests/whole/trees/requests.h"

#define N_FILES 6U
#define N_STEPS 4U
#define DAYS_MAX 3U
#define DAY_US (86400 * VT_S)
#define CLOCK_WAIT_S 8U

struct ages {
    int64_t passed_us;
    unsigned days;                /* of the rule, or else ... */
    uint64_t date_us;             /* ... its date. Both 0: there is none */
    uint64_t written_us[N_FILES]; /* by the true time; 0: it is gone */
};

static uint64_t true_us(const struct ages *a)
{
    return VT_EPOCH_US + vt_now() + (uint64_t)a->passed_us;
}

static int request(const struct node *n, const char *method, const char *dir, unsigned file)
{
    struct net_response response;
    char target[32];
    int status;

    (void)snprintf(target, sizeof(target), "/kv/%s/%u", dir, file);
    status = node_fetch(n, (struct net_request){.method = method, .target = target}, &response);
    net_response_fini(&response);
    REQUIRE(AVAILABLE, status / 100 == 2 || (status == 404 && method[0] == 'G'), "%s %s: %d",
            method, target, status);
    return status;
}

static void write_file(struct ages *a, unsigned file)
{
    a->written_us[file] = true_us(a);
    (void)request(node_draw_member(), "PUT", "aging", file);
}

static void check_files(struct ages *a)
{
    for (unsigned i = 0; i < N_FILES; i++) {
        bool exists = request(node_draw_member(), "GET", "aging", i) != 404;

        if (exists || a->written_us[i] == 0)
            continue;
        REQUIRE(EXPIRY, true_us(a) >= a->date_us, "a rule has deleted aging/%u before its date", i);
        REQUIRE(EXPIRY,
                (a->days > 0 || a->date_us > 0) &&
                    true_us(a) >= a->written_us[i] + a->days * DAY_US,
                "a rule of %u days has deleted aging/%u after %" PRIu64 " s", a->days, i,
                (true_us(a) - a->written_us[i]) / VT_S);
        a->written_us[i] = 0;
        tally_add(TOPIC_WORLD, "a file that a rule has deleted", 1);
    }
}

static void scan_and_check(struct ages *a)
{
    REQUIRE(EXPIRY, kvctl(NULL, "wait lifecycle --timeout 120") == 0, "the scan does not end");
    check_files(a);
}

static void set_clocks(int64_t offset_us)
{
    for (struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        if (n->role == NODE_MEMBER)
            n->machine->wall_offset_us = offset_us;
}

/* The nodes then boot with clocks that are wrong by error_us. */
static void switch_off_for(struct ages *a, int64_t us, int64_t error_us)
{
    trace(TRACE_CALLS, "%" PRId64 " s pass, and the nodes boot %" PRId64 " s ahead",
          us / (int64_t)VT_S, error_us / (int64_t)VT_S);
    for (struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        if (n->role == NODE_MEMBER)
            node_stop(n);
    a->passed_us += us;
    world.operator->wall_offset_us = a->passed_us;
    set_clocks(a->passed_us + error_us);
    for (struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        if (n->role == NODE_MEMBER)
            node_start(n);
    for (struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        if (n->role == NODE_MEMBER)
            node_await_health(n);
    vt_sleep(EPISODE_AFTERMATH_US);
}

static int64_t draw_days_us(unsigned max)
{
    return (int64_t)draw_between(DAY_US / 4, max * DAY_US);
}

/* --- steps --- */

static void let_days_pass(struct ages *a)
{
    switch_off_for(a, draw_days_us(DAYS_MAX), 0);
}

/* Machines without a battery boot with the time at which they were switched off. */
static void write_before_ntp(struct ages *a)
{
    int64_t us = draw_days_us(3 * DAYS_MAX);

    switch_off_for(a, us, -us);
    write_file(a, (unsigned)draw_between(0, N_FILES - 1));
    set_clocks(a->passed_us);
    tally_add(TOPIC_WORLD, "a file dated days too early", 1);
    scan_and_check(a);
    if (chance(700)) /* they forget the correction */
        switch_off_for(a, 0, 0);
}

static void boot_ahead(struct ages *a)
{
    switch_off_for(a, 0, draw_days_us(100 * DAYS_MAX));
    vt_sleep(VT_S);
    check_files(a);
    set_clocks(a->passed_us);
}

static void skew_one_clock(struct ages *a)
{
    struct vt_machine *m = node_draw_member()->machine;

    if (world.ring.n_members < REPLICAS_USUAL)
        return;
    m->wall_offset_us += draw_days_us(100 * DAYS_MAX) * (chance(700) ? 1 : -1);
    vt_sleep(EPISODE_AFTERMATH_US);
    write_file(a, (unsigned)draw_between(0, N_FILES - 1));
    scan_and_check(a);
    m->wall_offset_us = a->passed_us;
    vt_sleep(EPISODE_AFTERMATH_US);
}

static void set_rule(struct ages *a)
{
    write_file(a, 0); /* a rule needs its directory */
    a->date_us = 0;
    a->days = (unsigned)draw_between(1, DAYS_MAX);
    REQUIRE(EXPIRY, kvctl(NULL, "expire set aging/ %ud --yes", a->days) == 0, "no rule can be set");
}

/* The files outlast the days before the date, whatever their age. */
static void set_date(struct ages *a)
{
    const struct node *n = node_draw_member();
    const struct http_call call = {"PUT", "aging", .query = "?lifecycle"};
    struct key addr = key_of("%s:%u", n->machine->name, S3_PORT);
    struct buf target = {}, document = {};
    struct net_response response;
    char date[LIST_DATE_LEN];
    int status;

    write_file(a, 0); /* a rule needs its bucket */
    a->days = 0;
    a->date_us = (true_us(a) / DAY_US + draw_between(1, 2 * DAYS_MAX)) * DAY_US;
    list_date((int64_t)a->date_us * 1000, date);
    buf_addf(&document,
             "<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status>"
             "<Expiration><Date>%s</Date></Expiration></Rule></LifecycleConfiguration>",
             date);
    buf_addf(&target, "/%s%s", call.key, call.query);
    requests_set_up();
    if (world.has_tokens)
        requests_sign(call, &target);
    buf_u8(&target, 0);
    status = node_fetch(n,
                        (struct net_request){addr.text, call.method, (const char *)target.data,
                                             .body = buf_span(&document)},
                        &response);
    REQUIRE(EXPIRY, status == 200, "no rule with a date can be set: %d", status);
    net_response_fini(&response);
    buf_fini(&target);
    buf_fini(&document);
    tally_add(TOPIC_WORLD, "a rule with a date", 1);
    let_days_pass(a);
}

/* The new rule's scan begins at once, and lists files that are written before it deletes them. */
static void write_during_scan(struct ages *a)
{
    REQUIRE(EXPIRY, kvctl(NULL, "expire remove aging/") == 0, "a rule cannot be removed");
    switch_off_for(a, (int64_t)((DAYS_MAX + 1) * DAY_US), 0);
    vt_sleep(CLOCK_WAIT_S * VT_S);
    set_rule(a);
    for (unsigned i = 1; i < N_FILES; i++)
        write_file(a, i);
}

static void pause_rule(struct ages *a)
{
    REQUIRE(EXPIRY, kvctl(NULL, "expire remove aging/") == 0, "a rule cannot be removed");
    a->days = 0;
    a->date_us = 0;
    let_days_pass(a);
    scan_and_check(a);
    set_rule(a);
}

void check_expiry_rules(void)
{
    static void (*const steps[])(struct ages *) = {let_days_pass,  write_before_ntp,  boot_ahead,
                                                   skew_one_clock, write_during_scan, pause_rule,
                                                   set_date};
    struct ages a = {};

    trace(TRACE_CALLS, "--- an expiry rule meets wrong clocks");
    world.clock_wait_s = CLOCK_WAIT_S;
    switch_off_for(&a, (int64_t)(400 * DAY_US), 0); /* beyond the dates of earlier wrong clocks */
    (void)request(node_draw_member(), "PUT", "aging-not", 0);
    for (unsigned i = 0; i < N_FILES; i++)
        write_file(&a, i);
    set_rule(&a);
    for (unsigned i = 0; i < N_STEPS; i++) {
        scan_and_check(&a);
        write_file(&a, (unsigned)draw_between(0, N_FILES - 1));
        steps[draw_between(0, sizeof(steps) / sizeof(steps[0]) - 1)](&a);
    }
    scan_and_check(&a);
    switch_off_for(&a, (int64_t)(400 * DAY_US), 0);
    scan_and_check(&a);
    for (unsigned i = 0; i < N_FILES; i++)
        REQUIRE(EXPIRY, a.written_us[i] == 0, "aging/%u outlasts its rule", i);
    REQUIRE(EXPIRY, request(node_draw_member(), "GET", "aging-not", 0) == 200,
            "a rule has deleted a file beside its directory");
}
