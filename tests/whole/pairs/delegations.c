/*
 * delegations.c - a write-behind mount works in a new directory until it holds that. Another client
 * then looks there, races with it for a name, or inherits the directory from it.
 */
#include <string.h>

#include "common/proto/batch_frame.h"
#include "tests/whole/checks/lapses.h"
#include "tests/whole/faults/internal.h"
#include "tests/whole/machines/mounts.h"
#include "tests/whole/machines/nodes.h"
#include "tests/whole/pairs/pairs.h"
#include "tests/whole/report/tally.h"

#define N_MEETINGS 16U
#define N_WARMING_FILES 5U
#define AWAITED_TRIPS 30U
#define REPLAY_US (20 * VT_S)    /* by when nodes have found an abandoned journal */
#define LAG_MAX_US (700 * VT_MS) /* of feeds and of ACCEPTs; no timeout is that short */

enum verb { DO_MKDIR, DO_CREATE, DO_RENAME, DO_APPEND };

struct meeting {
    unsigned number;
    struct key parent, dir, key; /* each is in the one before */
    struct program *holder, *rival, *client;
    enum verb verb;
    int rival_result;
};

/* Holds up some requests. */
static struct filter {
    struct key key;                  /* its ACCEPTs; may be empty */
    bool hits_claims;                /* all DELEGATEs */
    const struct vt_machine *spared; /* may be NULL */
    uint64_t delay_us;               /* VT_NEVER: they are lost */
    unsigned n_accepts;
} filter;

static bool is_filtered(struct span request)
{
    struct span items[BATCH_ITEMS_MAX] = {request};
    int n = batch_frame_detect(request) ? batch_frame_decode(request, items) : 1;
    bool is_hit = false;
    struct message m;
    size_t len;

    for (int i = 0; i < n && message_decode(items[i], &m, &len) == 0; i++) {
        bool is_accept = m.kind == MSG_ACCEPT && span_eq(m.key, span_str(filter.key.text));

        filter.n_accepts += is_accept;
        is_hit |= is_accept || (m.kind == MSG_DELEGATE && filter.hits_claims);
    }
    return is_hit;
}

/* Runs in the request's own thread. */
static const struct net_weather *pick_weather(const struct vt_machine *server, struct span request,
                                              bool is_request)
{
    static const struct net_weather loss = {.lost = 1000};

    if (!is_request || !is_filtered(request) || server == filter.spared)
        return &net_weather;
    if (filter.delay_us == VT_NEVER)
        return &loss;
    vt_sleep(filter.delay_us);
    return &net_weather;
}

static void hinder(struct filter f)
{
    filter = f;
    net_local_weather = pick_weather;
}

static uint64_t round_trip_us(void)
{
    return net_weather.delay_us + world.sync_us;
}

/* Returns when those ACCEPTs have been sent, or will not be. */
static void stop_hindering(void)
{
    for (uint64_t until_us = vt_now() + 3 * VT_S; filter.n_accepts == 0 && vt_now() < until_us;)
        vt_sleep(round_trip_us());
    vt_sleep(round_trip_us());
    net_local_weather = NULL;
}

static void write_file(struct program *p, struct key key, const char *text)
{
    require_success(p, create_file(p, key.text, O_TRUNC, span_str(text)));
}

static void make_file(void *arg)
{
    static unsigned n_made;
    const struct meeting *m = arg;

    write_file(program_new(m->holder->session), key_of("%s/warm%u", m->dir.text, n_made++), "warm");
}

/* The nodes may deny it, which changes no result. */
static void warm_up(struct meeting *m)
{
    for (unsigned i = 0; i < N_WARMING_FILES; i++)
        fork_call(make_file, m);
    for (unsigned i = 0; i < AWAITED_TRIPS && !is_delegated_to(m->holder->session, m->key.text);
         i++)
        vt_sleep(round_trip_us());
}

static bool reads_as(struct program *p, struct key key, const char *text)
{
    struct buf bytes = {0};
    int err = read_file(p, key.text, &bytes);
    bool is_same =
        err != -ENOENT && (!succeeded(p, err) || span_eq(buf_span(&bytes), span_str(text)));

    buf_fini(&bytes);
    return is_same;
}

static bool response_has(struct program *client, struct http_call call, const char *text)
{
    struct net_response r;
    int err = do_http(client, call, &r);
    bool has = err == 0 && memmem(r.body.data, r.body.len, text, strlen(text)) != NULL;

    require_success(client, err == -ENOENT ? 0 : err);
    net_response_fini(&r);
    return has;
}

static bool has_text(const struct meeting *m, struct key key, const char *text)
{
    return response_has(m->client, (struct http_call){"GET", .key = key.text}, text);
}

/* --- looking --- */

static void look(struct meeting *m)
{
    struct key listing = key_of("?prefix=%s/", m->parent.text);
    struct key snapshot = key_of("?snapshot=held%u", m->number);
    bool is_minority = chance(400), is_seen;

    if (is_minority)
        hinder((struct filter){.hits_claims = true, node_draw_member()->machine, LAG_MAX_US});
    warm_up(m);
    join_all();
    write_file(m->holder, m->key, "closed");
    net_local_weather = NULL;
    if (is_minority || chance(300))
        is_seen = reads_as(chance(500) ? m->rival : m->client, m->key, "closed");
    else if (chance(500))
        is_seen = response_has(m->client, (struct http_call){"GET", "/kv", .query = listing.text},
                               m->key.text);
    else
        is_seen =
            kvctl(NULL, "snapshot create held%u", m->number) != 0 ||
            response_has(m->client, (struct http_call){"GET", m->key.text, .query = snapshot.text},
                         "closed");
    REQUIRE(CONSISTENT, is_seen, "another client misses %s, which is closed", m->key.text);
}

/* --- racing --- */

static struct key draft_of(const struct meeting *m, const struct program *p)
{
    return key_of("%s/draft%d", m->dir.text, p->task.pid);
}

static int take_name(const struct meeting *m, struct program *p)
{
    struct span line = span_str(p == m->holder ? "holder\n" : "rival\n");

    if (m->verb == DO_MKDIR)
        return do_mkdir(p, m->key.text);
    if (m->verb == DO_RENAME)
        return do_rename(p, draft_of(m, p).text, m->key.text, RENAME_NOREPLACE);
    return create_file(p, m->key.text, m->verb == DO_CREATE ? O_EXCL : O_APPEND, line);
}

static void run_rival(void *arg)
{
    struct meeting *m = arg;

    m->rival_result = take_name(m, m->rival);
}

/* The rival's write is unfinished while the holder takes the directory, or missing in its feed. */
static void race(struct meeting *m)
{
    const struct vt_machine *machine = m->holder->session->seat->machine;
    uint64_t lag_us = chance(300) ? draw_between(0, LAG_MAX_US) : 0;
    struct buf names = {0};
    int result;

    m->verb = (enum verb)draw_between(DO_MKDIR, DO_APPEND);
    if (m->verb == DO_RENAME) {
        put_value(draft_of(m, m->holder), span_str("holder\n"));
        put_value(draft_of(m, m->rival), span_str("rival\n"));
    }
    if (lag_us > 0 || chance(300))
        require_success(m->holder, do_list(m->holder, m->dir.text, &names));
    net_set_stream_lag(machine, lag_us);
    hinder((struct filter){
        key_of("%s%s", m->key.text, m->verb == DO_MKDIR ? "/" : ""),
        .spared = chance(750) ? node_draw_member()->machine : NULL,
        .delay_us = chance(lag_us > 0 ? 200 : 900) ? draw_between(LAG_MAX_US / 2, LAG_MAX_US) : 0});
    fork_call(run_rival, m);
    stop_hindering();
    warm_up(m);
    result = take_name(m, m->holder);
    join_all();
    net_set_stream_lag(machine, 0);
    vt_sleep(LAG_MAX_US);
    if (m->verb == DO_APPEND)
        REQUIRE(ATOMIC,
                reads_as(m->client, m->key, "holder\nrival\n") ||
                    reads_as(m->client, m->key, "rival\nholder\n"),
                "%s lacks one of two appends", m->key.text);
    else
        REQUIRE(ATOMIC, result + m->rival_result == -EEXIST,
                "two calls that take %s return %d and %d", m->key.text, result, m->rival_result);
    buf_fini(&names);
}

/* --- inheriting --- */

static void restart_node_at_once(void *arg)
{
    node_kill(arg);
    node_start(arg);
}

/* A holder that is cut off must not show its cache once another client has changed the file. */
static void overwrite_behind_holder(struct meeting *m)
{
    struct seat *seat = m->holder->session->seat;
    struct http_call put = {"PUT", m->key.text, .body = span_str("new")};
    bool restarts = chance(700);

    warm_up(m);
    join_all();
    write_file(m->holder, m->key, "old");
    require_success(m->holder, do_sync_directory(m->holder, m->dir.text));
    cut_off(seat);
    disruption_begin();
    for (struct node *n = world.nodes; restarts && n < world.nodes + NODES_MAX; n++)
        if (n->role == NODE_MEMBER)
            fork_call(restart_node_at_once, n);
    join_all();
    if (succeeded(m->client, send_http(m->client, put)))
        REQUIRE(CONSISTENT, reads_as(m->holder, m->key, "new"),
                "a former holder reads %s from its cache", m->key.text);
    reconnect(seat);
    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        if (n->role == NODE_MEMBER)
            node_await_health(n);
    disruption_end();
    vt_sleep(EPISODE_AFTERMATH_US + VT_S);
}

static bool has_file_with(const struct meeting *m, const char *text)
{
    struct buf names = {0};
    bool has = false;

    require_success(m->rival, do_list(m->rival, m->dir.text, &names));
    for (size_t at = 0; !has && at < names.len; at += strlen((const char *)names.data + at) + 1)
        has = has_text(m, key_of("%s/%s", m->dir.text, names.data + at), text);
    buf_fini(&names);
    return has;
}

/* writebehind.md: "a collision leaves a conflict copy, and fails the next barrier". */
static void collide_with_holder(struct meeting *m)
{
    struct seat *seat = m->holder->session->seat;
    bool collides;
    int err;

    warm_up(m);
    join_all();
    if (chance(500)) {
        write_file(m->holder, m->key, "old");
        require_success(m->holder, do_sync_directory(m->holder, m->dir.text));
    }
    require_success(m->holder, create_file(m->holder, m->key.text, chance(500) ? O_TRUNC : O_APPEND,
                                           span_str("late")));
    cut_off(seat);
    collides = !has_text(m, m->key, "late") && chance(800);
    if (collides)
        put_value(m->key, span_str("new"));
    reconnect(seat);
    vt_sleep(EPISODE_AFTERMATH_US + VT_S);
    m->holder->step_us = vt_now();
    err = do_sync_directory(m->holder, m->dir.text);
    REQUIRE(DURABLE, (err < 0) == collides, "the barrier after %s collision on %s returns %d",
            collides ? "a" : "no", m->key.text, err);
    await_caches();
    REQUIRE(SAFE_TO_SHARE,
            has_file_with(m, "late") && (!collides || reads_as(m->client, m->key, "new")),
            "%s has lost one of two versions", m->key.text);
}

static void announce_result(void *arg)
{
    const struct meeting *m = arg;
    struct key flag = key_of("%s/flag", m->dir.text);

    if (succeeded(m->holder, create_file(m->holder, m->key.text, 0, span_str("result"))) &&
        succeeded(m->holder, create_file(m->holder, flag.text, 0, span_str("done"))) && chance(500))
        (void)succeeded(m->holder, create_file(m->holder, key_of("flag%u", m->number).text, 0,
                                               span_str("done")));
}

/* The holder dies amid a flush. A flag, also in the cluster's root, must not outlive its result. */
static void crash_holder(struct meeting *m)
{
    struct session *s = m->holder->session;
    bool is_announced, has_result;

    warm_up(m);
    join_all();
    disruption_begin();
    hinder((struct filter){m->key, .hits_claims = chance(700), .delay_us = VT_NEVER});
    if (filter.hits_claims) /* so the delegation expires before the journal counts as abandoned */
        vt_sleep(draw_between(VT_S, DELEGATION_USABLE_US));
    fork_call(announce_result, m);
    if (chance(750))
        stop_hindering();
    else
        vt_sleep(draw_between(0, 20 * round_trip_us()));
    session_kill(s);
    net_local_weather = NULL;
    join_all();
    session_await_end(s);
    disruption_end();
    has_result = has_text(m, m->key, "result");
    is_announced = has_text(m, key_of("flag%u", m->number), "done") ||
                   has_text(m, key_of("%s/flag", m->dir.text), "done");
    REQUIRE(ATOMIC, has_result || !is_announced, "a crash has lost %s, but not a later file",
            m->key.text);
    vt_sleep(REPLAY_US);
    REQUIRE(CONSISTENT, has_text(m, m->key, "result") == has_result,
            "%s changes after its holder's death, when another client has read it", m->key.text);
}

/* --- the course --- */

static const struct kind {
    const char *name;
    void (*run)(struct meeting *m);
} kinds[] = {
    {"pairs: a look into a delegation", look},
    {"pairs: a race for a delegation", race},
    {"pairs: a collision with a holder", collide_with_holder},
    {"pairs: a holder that is cut off", overwrite_behind_holder},
    {"pairs: a holder that crashes", crash_holder},
};

void meet_in_delegations(struct program *checker)
{
    static struct meeting all[N_MEETINGS];
    struct session *s = mount_partner(MODE_WRITEBEHIND);

    for (unsigned i = 0; i < N_MEETINGS; i++) {
        struct meeting *m = &all[i];

        *m = (struct meeting){i, key_of(PAIRS_DIR "/above%u", i), .holder = program_new(s),
                              .rival = program_new(checker->session), .client = program_new(NULL)};
        m->dir = key_of("%s/dir", m->parent.text);
        m->key = key_of("%s/name", m->dir.text);
        require_success(checker, do_mkdir(checker, m->parent.text));
        require_success(checker, do_mkdir(checker, m->dir.text));
    }
    vt_sleep(4 * VT_S);                         /* beyond the quiet time */
    for (unsigned i = 0; i < N_MEETINGS; i++) { /* the last three kinds come once, in that order */
        unsigned n_left = N_MEETINGS - i;
        const struct kind *k =
            &kinds[n_left <= 3 ? 5 - n_left : chance(world.has_quiet_time ? 300 : 800)];

        all[i].holder->step_us = all[i].rival->step_us = all[i].client->step_us = vt_now();
        k->run(&all[i]);
        tally_add(TOPIC_WORKLOAD, k->name, 1);
    }
}
