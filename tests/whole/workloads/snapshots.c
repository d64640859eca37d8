/* snapshots.c - an operator takes snapshots of the workloads' files, by hand and by schedule. */
#include <string.h>

#include "tests/whole/machines/nodes.h"
#include "tests/whole/workloads/workload.h"

#define SNAPSHOTS_MAX 4U
#define CATALOG_LAG_US (2 * VT_S) /* limits.md: until every mount shows a new snapshot */
#define GIVEN_UP "given up by the nodes"
#define SCHEDULED_NAME "weekly-2027-W02" /* of VT_EPOCH_US */

struct snapshot {
    struct key name;
    struct copy copy;
    bool exists;
};

struct catalog {
    struct site site;
    struct snapshot snapshots[SNAPSHOTS_MAX + 1]; /* and one after the faults */
    unsigned n_snapshots;
    bool is_scheduled;
};

/* Returns a program on a mount that shows the key, or NULL. */
static struct program *draw_browser(const char *key)
{
    static struct program *browsers[SEATS_MAX + 1];
    uint64_t i = world.phase == PHASE_UNMOUNT ? world.n_seats : draw_between(0, world.n_seats - 1);
    struct session *s = world.seats[i].session;

    if (s == NULL || s->state != SESSION_MOUNTED || may_have_lacked_quorum(s->seat, vt_now()) ||
        !span_has_prefix(span_str(key), span_str(s->seat->subdir)))
        return NULL;
    if (browsers[i] == NULL || browsers[i]->session != s || browsers[i]->step_us != VT_NEVER)
        browsers[i] = program_new(s);
    return browsers[i];
}

static int read_on_mount(struct program *browser, const struct snapshot *s, const char *key,
                         struct buf *out)
{
    const char *root = browser->session->seat->subdir;
    int err;

    browser->step_us = vt_now();
    err = read_file(browser,
                    key_of("%s.kvfs/snapshots/%s/%s", root, s->name.text, key + strlen(root)).text,
                    out);
    browser->step_us = VT_NEVER; /* it is free */
    return err;
}

/* Only HTTP reads a link or a special file as a value. */
static int read_key(struct program *p, const char *key, struct buf *out)
{
    const struct snapshot *s = p->copy->arg;
    struct program *browser =
        vt_now() > s->copy.ended_us + CATALOG_LAG_US && chance(500) ? draw_browser(key) : NULL;
    int err = browser != NULL ? read_on_mount(browser, s, key, out) : EXCUSED;
    struct net_response r;

    if (err != EXCUSED && err != -ELOOP && err != -ENXIO && err != -EISDIR) {
        memcpy(p->call, browser->call, sizeof(p->call));
        return err;
    }
    buf_clear(out);
    err = do_http(
        p, (struct http_call){"GET", key, .query = key_of("?snapshot=%s", s->name.text).text}, &r);
    if (err == 0)
        buf_add_span(out, buf_span(&r.body));
    net_response_fini(&r);
    return err;
}

static void check_snapshot(const struct snapshot *s)
{
    struct program *reader = program_new(NULL);

    reader->copy = &s->copy;
    workloads_check(reader);
}

/*
 * snapshots.md: a node aborts it for lack of space, and "you cannot take a snapshot while [a batch]
 * is half applied". limits.md: the nodes may give it up in an outage, or if their clocks jump.
 */
static bool take(struct catalog *c)
{
    struct snapshot *s = &c->snapshots[c->n_snapshots];
    struct span said;

    s->name = key_of("manual%u", c->n_snapshots++);
    s->copy = (struct copy){SNAPSHOTS, vt_now(), .read = read_key, .arg = s};
    s->exists = kvctl(&said, "snapshot create %s", s->name.text) == 0;
    s->copy.ended_us = vt_now();
    if (s->exists)
        check_snapshot(s);
    else if (memmem(said.data, said.len, GIVEN_UP, strlen(GIVEN_UP)) != NULL)
        REQUIRE(SNAPSHOTS,
                episode_touches(&world.outage, s->copy.begun_us) ||
                    episode_touches(&world.clocks_ahead, s->copy.begun_us) ||
                    episode_touches(&world.clocks_behind, s->copy.begun_us),
                "the nodes give up %s, although kvctl is working on it", s->name.text);
    return s->exists;
}

static bool is_complete(struct program *client, const char *name)
{
    struct key entry = key_of("\"name\":\"%s\",\"state\":\"complete\"", name);
    struct net_response r;
    bool is_found;

    require_success(client, do_http(client, (struct http_call){"GET", .key = "/snapshots"}, &r));
    is_found = memmem(r.body.data, r.body.len, entry.text, strlen(entry.text)) != NULL;
    net_response_fini(&r);
    return is_found;
}

static struct key witness_of(const struct catalog *c)
{
    return key_of("%sdeleted", c->site.dir.text);
}

static void set_up(void *model, struct program *p)
{
    struct program *client = program_new(NULL);
    struct catalog *c = model;

    c->is_scheduled = chance(700);
    if (!c->is_scheduled)
        return;
    require_success(p, create_file(p, witness_of(c).text, 0, span_str("only copy\n")));
    REQUIRE(SNAPSHOTS, kvctl(NULL, "snapshot schedule weekly=1") == 0, "kvctl cannot schedule");
    for (uint64_t until_us = vt_now() + 60 * VT_S; !is_complete(client, SCHEDULED_NAME);
         vt_sleep(VT_S))
        REQUIRE(SNAPSHOTS, vt_now() < until_us, "the nodes take no scheduled snapshot");
    require_success(p, do_remove(p, witness_of(c).text));
}

static void step(void *model, struct program *p)
{
    struct catalog *c = model;

    (void)p;
    if (c->n_snapshots < SNAPSHOTS_MAX && chance(100))
        (void)take(c);
}

/*
 * The file that only the first scheduled snapshot has must still be there. But disasters.md, A
 * wrong clock: "the next scheduled snapshots replace the oldest ones".
 */
static void check_schedule(const struct catalog *c, struct program *client)
{
    struct net_response r;
    int err = do_http(
        client, (struct http_call){"GET", witness_of(c).text, .query = "?snapshot=" SCHEDULED_NAME},
        &r);

    net_response_fini(&r);
    if (!world_may_trust_wrong_time(0))
        REQUIRE(SNAPSHOTS, err == 0, "the scheduled snapshot is lost");
}

static void check_at_end(void *model, struct program *p)
{
    struct program *client = program_new(NULL);
    struct catalog *c = model;

    (void)p;
    for (const struct snapshot *s = c->snapshots; s < c->snapshots + c->n_snapshots; s++) {
        if (!s->exists)
            continue;
        REQUIRE(SNAPSHOTS, is_complete(client, s->name.text), "%s is lost", s->name.text);
        check_snapshot(s);
    }
    if (c->is_scheduled)
        check_schedule(c, client);
    REQUIRE(SNAPSHOTS, take(c), "no snapshot can be taken after the faults");
}

const struct workload snapshots = {"snapshots",
                                   AREA_SHARED,
                                   sizeof(struct catalog),
                                   set_up,
                                   .step_over_http = step,
                                   .check_at_end = check_at_end};
