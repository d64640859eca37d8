/*
 * sim_links.c - clients link, unlink, rename, exchange and append to files under a few names, amid
 * faults and crashes. What they see must be linearizable, link counts included, and repair alone
 * must remove whatever the crashed ones leave behind.
 */
#include <errno.h>
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "common/proto/key_class.h"
#include "common/proto/rename_note.h"
#include "tests/lib/models/namespace.h"
#include "tests/lib/sim/schedule.h"
#include "tests/lib/sim/trouble.h"
#include "tests/lib/unit/edits.h"

#define N_ACTORS 4u
#define N_OPS 14u /* of each actor */
#define LARGE INLINE_VALUE_MAX
#define MEDIUM 2000U /* enough to be spliced */
#define TOMBSTONE_AGE_US 10000000ull
#define SCRUB_US 500000ull

static const char *const names[NS_NAMES] = {"a", "b", "c/x", "d/x"};

/* --- planted faults --------------------------------------------------------------------------- */

static enum { HONEST, ID_UNCHECKED, ID_KEPT, HOME_UNSOUGHT, LEFTOVERS_IGNORED } planted;
static unsigned n_removed_soon;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
typeof(record_has_link) __real_record_has_link, __wrap_record_has_link;
typeof(effect_apply) __real_effect_apply, __wrap_effect_apply;
typeof(repair_tombstone) __real_repair_tombstone, __wrap_repair_tombstone;
bool __real_read_seek_home(void *rd), __wrap_read_seek_home(void *rd);
bool __real_dangling_remove_soon(struct client *c, struct span key, const void *d);
bool __wrap_dangling_remove_soon(struct client *c, struct span key, const void *d);

bool __wrap_record_has_link(const struct record *r, uint64_t group, uint64_t id)
{
    if (planted == ID_UNCHECKED)
        return record_is_home(r) && r->links.group == group;
    return __real_record_has_link(r, group, id);
}

int __wrap_effect_apply(const struct effect *e, struct ballot id, struct record *r,
                        struct buf *scratch)
{
    struct effect changed = *e;

    if (planted == ID_KEPT && e->kind == EFFECT_RELINK)
        changed.relink.dropped = 0;
    return __real_effect_apply(&changed, id, r, scratch);
}

bool __wrap_read_seek_home(void *rd)
{
    return planted != HOME_UNSOUGHT && __real_read_seek_home(rd);
}

bool __wrap_dangling_remove_soon(struct client *c, struct span key, const void *d)
{
    bool begun = __real_dangling_remove_soon(c, key, d);

    n_removed_soon += begun;
    return begun;
}

void __wrap_repair_tombstone(struct repair *rp, struct span key, struct ballot version)
{
    if (planted != LEFTOVERS_IGNORED)
        __real_repair_tombstone(rp, key, version);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* --- the workload ----------------------------------------------------------------------------- */

/* A record's uid says which file it is, and its gid how large that was at first. */
struct actor {
    struct run *run;
    struct sim_client *client;
    struct timer next;
    unsigned n_left;
    struct ns_op *op;
    struct ns_seen seen;         /* by the last edit */
    unsigned open_file, open_by; /* the last file with a number that it has read, and its name */
    struct alias via;            /* the last alias that it has read, under the name via_name */
    unsigned via_name;
    char via_home[64];
    struct write_args write;
    struct write_resume resume;
    struct rename_args rename;
    struct link_args link;
    struct patch patch;
    struct extent extent;
};

struct run {
    struct sim_tap tap;
    struct sim *sim;
    struct pinned *byte;
    struct actor actors[N_ACTORS];
    struct ns_history history;
    unsigned n_busy, n_failed, n_linked_ok[NS_KINDS];
    unsigned n_sends_left; /* until the first actor crashes; 0: it does not */
    unsigned n_accepts;    /* that clients have sent to node 0 */
    const char *violation;
};

static void require(struct run *run, bool holds, const char *otherwise)
{
    if (!holds && run->violation == NULL)
        run->violation = otherwise;
}

static struct ns_seen seen_in(const struct record *r)
{
    return (struct ns_seen){r->uid, (unsigned)r->size - r->gid, record_n_links(r)};
}

/* Every fourth file has no number, as if it had been stored over HTTP. */
static uint64_t number_of(unsigned file)
{
    return file % 4 != 0 ? file : 0;
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct actor *a = ctx;
    const struct ns_op *op = a->op;
    uint64_t size = cur->size + 1;

    (void)cur_value;
    if (record_is_live(cur) == (op->kind == NS_CREATE))
        return op->kind == NS_CREATE ? -EEXIST : -ENOENT;
    if (op->kind == NS_APPEND_TO_FILE && cur->uid != op->file)
        return -ENOENT;
    a->seen = seen_in(cur);
    if (op->kind == NS_CREATE) {
        size = op->file % 7 == 0 ? LARGE : op->file % 2 == 1 ? MEDIUM : 1;
        next->rec =
            (struct record){.uid = op->file, .gid = (uint32_t)size, .rdev = number_of(op->file)};
    }
    a->extent = (struct extent){size - 1, 1, a->run->byte, 0};
    a->patch = (struct patch){cur->size, size, &a->extent, 1};
    next->patch = &a->patch;
    next->rec.flags = op->kind == NS_UNLINK ? RECORD_TOMBSTONE : 0;
    return 0;
}

static int edit_target(void *ctx, const struct record *source, const struct record *target,
                       struct record *next)
{
    struct actor *a = ctx;

    (void)next;
    a->seen = seen_in(source);
    return record_is_live(target) && a->op->kind == NS_RENAME_NOREPLACE ? -EEXIST : 0;
}

static void end_action(struct actor *a, int err, bool certain)
{
    struct sim *s = a->run->sim;
    struct ns_op *op = a->op;

    op->end = s->now_us;
    op->outcome = err == 0         ? NS_OK
                  : !certain       ? NS_UNKNOWN
                  : err == -ENOENT ? NS_ENOENT
                  : err == -EEXIST ? NS_EEXIST
                                   : NS_NONE;
    a->run->n_failed += op->outcome == NS_UNKNOWN || op->outcome == NS_NONE;
    a->run->n_linked_ok[op->kind] += op->seen.n_links > 1;
    if (--a->n_left == 0) {
        a->run->n_busy--;
        return;
    }
    if (a->client->killed)
        a->client = sim_client_start(s, client_options(a->client->client)->timeout_ms);
    sim_timer_set(s, &a->next, s->now_us + rng_between(&s->rng, 1, 10000), a->client);
}

static void on_written(void *arg, struct write_result *res)
{
    struct actor *a = arg;
    struct ns_op *op = a->op;

    if (a->write.resume != NULL && res->err < 0 && !res->certain && !a->client->killed) {
        assert_non_null(client_write(a->client->client, &a->write, on_written, a));
        return;
    }
    write_resume_fini(&a->resume);
    require(a->run, res->err < 0 || !record_is_alias(&res->rec.rec) || res->rec_is != 0,
            "a write returned an alias");
    if (res->err == 0 && res->rec_is == WRITE_AS_DRAFTED && op->kind == NS_LINK) {
        op->seen = seen_in(&res->rec.rec);
        op->seen.n_links--;
    } else if (res->err == 0 && res->rec_is == WRITE_AS_DRAFTED) {
        op->seen = a->seen;
        if (op->kind == NS_UNLINK || op->kind > NS_LINK)
            op->n_links_left = op->kind == NS_EXCHANGE ? -1 : (int)res->n_links_left;
    }
    end_action(a, res->err, res->certain);
}

/* The hint is given whatever has happened to the name since. It is for small reads only. */
static bool reads_via(const struct actor *a)
{
    return a->via.id != 0 && a->op->name == a->via_name;
}

static void on_read(void *arg, struct read_result *res)
{
    struct actor *a = arg;
    const struct record *rec = &res->rec.rec;
    bool found = res->err == 0 && record_is_live(rec);
    bool is_cut = reads_via(a) && res->value.len == INLINE_VALUE_MAX && rec->size > res->value.len;

    if (found) {
        a->op->seen = seen_in(rec);
        require(a->run, res->value.len == rec->size || is_cut, "a value is not that of its record");
        require(a->run, rec->size == 0 || is_cut || res->value.data[rec->size - 1] == 'x',
                "wrong bytes");
        require(a->run, rec->rdev != 0 || record_n_links(rec) == 1, "a linked file has no number");
    }
    if (found && res->link_id != 0) {
        assert_true(res->home.len <= sizeof(a->via_home));
        a->via = read_result_alias(res);
        a->via.home.data = memcpy(a->via_home, res->home.data, res->home.len);
        a->via_name = a->op->name;
    }
    if (found && rec->rdev == rec->uid) {
        a->open_file = rec->uid;
        a->open_by = a->op->name;
    }
    end_action(a, found || res->err < 0 ? res->err : -ENOENT, true);
}

static struct op *start_op(struct actor *a)
{
    const struct ns_op *op = a->op;
    struct client *c = a->client->client;
    struct span key = span_str(names[op->name]), to = span_str(names[op->to]);
    struct read_args read = {.key = key, .want_value = true, .length = READ_ALL};

    a->write = (struct write_args){.key = key, .edit = edit, .ctx = a, .patches = true};
    a->link = (struct link_args){.from = key, .to = to};
    a->rename = (struct rename_args){
        .from = key,
        .to = to,
        .edit = edit_target,
        .ctx = a,
        .leaves = op->kind == NS_EXCHANGE   ? LEAVES_TARGET
                  : op->kind == NS_WHITEOUT ? LEAVES_REMNANT
                                            : LEAVES_NOTHING,
        .remnant = {.mode = S_IFREG, .uid = op->file, .rdev = number_of(op->file)}};
    if (op->kind == NS_APPEND_TO_FILE) {
        a->write.file = op->file;
        a->write.resume = &a->resume;
        a->write.appends = true;
    }
    if (reads_via(a)) {
        read.via = a->via;
        read.length = INLINE_VALUE_MAX;
    }
    if (op->kind == NS_READ)
        return client_read(c, &read, on_read, a);
    if (op->kind == NS_LINK)
        return client_link(c, &a->link, on_written, a);
    if (op->kind > NS_LINK)
        return client_rename(c, &a->rename, on_written, a);
    return client_write(c, &a->write, on_written, a);
}

static void begin_action(struct actor *a, enum ns_kind kind, unsigned name, unsigned to)
{
    struct ns_history *h = &a->run->history;

    assert_true(h->n < NS_OPS_MAX);
    a->op = &h->ops[h->n++];
    *a->op = (struct ns_op){.kind = kind,
                            .name = name,
                            .to = to,
                            .file = h->n,
                            .start = a->run->sim->now_us,
                            .n_links_left = -1};
    if (kind == NS_APPEND_TO_FILE && a->open_file == 0) {
        a->op->kind = NS_READ;
    } else if (kind == NS_APPEND_TO_FILE) {
        a->op->file = a->open_file;
        a->op->name = a->open_by;
    }
    assert_non_null(start_op(a));
}

static void act(struct timer *timer)
{
    static const enum ns_kind mix[] = {
        NS_CREATE, NS_CREATE, NS_READ,   NS_READ,     NS_APPEND,   NS_APPEND_TO_FILE,
        NS_LINK,   NS_LINK,   NS_LINK,   NS_LINK,     NS_UNLINK,   NS_APPEND_TO_FILE,
        NS_UNLINK, NS_UNLINK, NS_RENAME, NS_WHITEOUT, NS_EXCHANGE, NS_RENAME_NOREPLACE,
        NS_RENAME};
    struct actor *a = container_of(timer, struct actor, next);
    struct rng *rng = &a->run->sim->rng;
    unsigned name = rng_next(rng) % NS_NAMES;
    unsigned to = (name + 1 + rng_next(rng) % (NS_NAMES - 1)) % NS_NAMES;

    begin_action(a, mix[rng_next(rng) % (sizeof(mix) / sizeof(mix[0]))], name, to);
}

static void await_actors(struct run *run)
{
    while (run->n_busy > 0)
        sim_step(run->sim);
}

static const struct ns_op *perform(struct actor *a, enum ns_kind kind, unsigned name, unsigned to)
{
    sim_run(a->run->sim, 1); /* so that the history orders it after the last one */
    a->n_left = a->run->n_busy = 1;
    begin_action(a, kind, name, to);
    await_actors(a->run);
    return a->op;
}

/* --- the checker ------------------------------------------------------------------------------ */

/* The live records of the cluster, each counted at its first replica. */
struct stored {
    unsigned n_names, n_aliases, n_ids, n_intents, n_internal;
};

static void count_node(struct sim *s, unsigned node, struct stored *sum)
{
    struct store *store = sim_disk_inside(s->nodes[node].disk);
    struct store_iter *it;
    struct record r;

    assert_int_equal(store->ops->iter_new(store, &it), 0);
    for (store->ops->iter_seek(it, span_str("")); store->ops->iter_valid(it);
         store->ops->iter_next(it)) {
        struct span key = store->ops->iter_key(it);

        if (record_decode(store->ops->iter_record(it), key, &r) < 0 || !record_is_live(&r) ||
            ring_replicas(s->ring, key)[0] != node)
            continue;
        sum->n_names += !key_is_internal(key);
        sum->n_internal += key_class_of(key) == KEY_HOME;
        sum->n_aliases += record_is_alias(&r);
        sum->n_ids += record_is_home(&r) ? record_n_links(&r) - (r.links.role == LINK_HOME) : 0;
        sum->n_intents += notes_count(r.notes, NOTE_INTENT);
    }
    store->ops->iter_free(it);
}

static struct stored count_stored(struct sim *s)
{
    struct stored sum = {0};

    for (unsigned i = 0; i < s->opts.n_nodes; i++) {
        if (s->nodes[i].replica != NULL)
            count_node(s, i, &sum);
    }
    return sum;
}

/* A home has at least one id, so with as many aliases as ids no home is left over. */
static bool is_tidy(struct sim *s)
{
    struct stored stored = count_stored(s);
    struct err why;

    return stored.n_intents == 0 && stored.n_ids == stored.n_aliases && sim_converged(s, &why);
}

struct listing {
    bool done;
    unsigned n;
    struct ns_seen seen[NS_NAMES];
};

static void on_listed(void *arg, struct list_result *res)
{
    struct cursor c = cursor_of(buf_span(&res->entries));
    struct listing *l = arg;
    struct entry e;

    assert_int_equal(res->err, 0);
    for (l->done = true; entry_next(&c, &e) == 1; l->n++)
        l->seen[l->n] =
            (struct ns_seen){e.uid, (unsigned)e.size - e.gid, e.group != 0 ? e.n_links : 1};
}

/* Reads every name into the history. Returns how many exist. */
static unsigned read_names(struct run *run)
{
    struct actor *a = &run->actors[0];
    struct list_args all = {.limit = NS_NAMES};
    struct listing listing = {0};
    unsigned n = 0;

    a->client = sim_client_start(run->sim, 20000);
    sim_client_greet(a->client); /* so that the nodes' pages name the homes */
    sim_run(run->sim, 10000);
    assert_non_null(client_list(a->client->client, &all, on_listed, &listing));
    while (!listing.done)
        sim_step(run->sim);
    for (unsigned name = 0; name < NS_NAMES; name++) {
        const struct ns_op *op = perform(a, NS_READ, name, 0);

        require(run, op->outcome != NS_NONE, "a name cannot be read");
        if (op->outcome == NS_OK)
            require(run, memcmp(&op->seen, &listing.seen[n++], sizeof(op->seen)) == 0,
                    "the listing differs from the reads");
    }
    require(run, listing.n == n, "the listing has other names than the reads");
    return n;
}

/* --- runs ------------------------------------------------------------------------------------- */

static enum sim_fate count_sends(struct sim_tap *tap, const struct sim_client *from, unsigned node,
                                 const struct message *m, bool is_answer)
{
    struct run *run = container_of(tap, struct run, tap);

    if (is_answer || m->kind == MSG_HELLO || from->node != SIM_NO_NODE)
        return SIM_DELIVER;
    run->n_accepts += m->kind == MSG_ACCEPT && node == 0;
    if (from == run->actors[0].client && run->n_sends_left > 0 && --run->n_sends_left == 0)
        run->actors[0].client->killed = true;
    return SIM_DELIVER;
}

static void run_init(struct run *run, struct sim_opts opts, uint32_t timeout_ms)
{
    struct value byte;

    opts.n_nodes = opts.seed % 2 ? 3 : 5;
    opts.replication_factor = 3;
    opts.net.delay_us = 1000;
    opts.clocks_apart_us = 1000000;
    opts.repair = true;
    opts.scrub_us = SCRUB_US;
    opts.tombstone_age_us = opts.tombstone_age_us != 0 ? opts.tombstone_age_us : TOMBSTONE_AGE_US;
    opts.repair_timeout_ms = 1000;
    *run = (struct run){.tap.route = count_sends};
    assert_int_equal(sim_new(&opts, &run->sim), 0);
    if (!opts.may_batch)
        run->sim->tap = &run->tap;
    assert_int_equal(value_copy(span_str("x"), &byte), 0);
    run->byte = pinned_of_value(byte);
    value_fini(&byte);
    for (unsigned i = 0; i < NS_NAMES; i++)
        sim_use_key(run->sim, span_str(names[i]));
    for (unsigned i = 0; i < N_ACTORS; i++) {
        run->actors[i] = (struct actor){.run = run, .next.fire = act};
        run->actors[i].client =
            i + 1 < N_ACTORS ? sim_client_start(run->sim, timeout_ms) : run->actors[0].client;
    }
}

/* Lets repair tidy up before anything is read, checks the history, and frees the run. */
static void run_end(struct run *run)
{
    unsigned n_stored;

    sim_run(run->sim, 1000000); /* for the packets that linger */
    for (unsigned i = 0; i < 100 && !is_tidy(run->sim); i++)
        sim_run(run->sim, 1000000);
    require(run, is_tidy(run->sim), "an alias, a link id or an intent is left over");
    n_stored = count_stored(run->sim).n_names;
    require(run, read_names(run) == n_stored, "a name is stored that does not exist");
    require(run, ns_is_linearizable(&run->history), "no order explains the results");
    if (run->violation != NULL && planted == HONEST)
        ns_print(stderr, &run->history);
    pinned_unref(run->byte);
    sim_free(run->sim);
}

static void run_random(struct run *run, uint64_t seed, enum trouble trouble)
{
    struct troubles troubles;
    bool faults = trouble != NO_TROUBLE;

    /* No forward may be dropped while an actor still has its file open. */
    run_init(run, (struct sim_opts){.seed = seed, .may_batch = true, .tombstone_age_us = 20000000},
             faults ? 700 : 5000);
    perform(&run->actors[0], NS_CREATE, 0, 0);
    perform(&run->actors[0], NS_LINK, 0, 1);
    troubles_start(&troubles, run->sim, trouble, trouble == FAULTS ? 100000 : 200000, 10, 20);
    for (; run->n_busy < N_ACTORS; run->n_busy++) {
        run->actors[run->n_busy].n_left = N_OPS;
        if (planted == HONEST && run->n_busy != 1) /* that one takes the nodes for older ones */
            sim_client_greet(run->actors[run->n_busy].client);
        act(&run->actors[run->n_busy].next);
    }
    await_actors(run);
    troubles_end(&troubles, seed);
    require(run, faults || run->n_failed == 0, "an operation failed without a fault");
    run_end(run);
}

static void run_batch(unsigned usual, enum trouble trouble)
{
    unsigned n_linked_ok[NS_KINDS] = {0};
    struct run run;

    planted = HONEST;
    for (unsigned i = 0; i < schedule_count(usual); i++) {
        uint64_t seed = schedule_first_seed(1) + i;

        run_random(&run, seed, trouble);
        if (run.violation != NULL)
            fail_msg("KVFS_SIM_SEED=%" PRIu64 ": %s", seed, run.violation);
        for (unsigned k = 0; k < NS_KINDS; k++)
            n_linked_ok[k] += run.n_linked_ok[k];
    }
    for (unsigned k = 0; k < NS_KINDS && schedule_count(usual) >= 100; k++)
        assert_true(n_linked_ok[k] > 0 || k == NS_CREATE || k == NS_EXCHANGE);
}

/* --- scripts ---------------------------------------------------------------------------------- */

/*
 * Steps are separated by blanks: a letter for the kind, as in KINDS, and the names' numbers. All
 * but the last are performed here by the second actor. Returns the last, which '+' may join of two.
 */
#define KINDS "rcafulmnwx"

static const char *perform_step(struct actor *a, const char *step)
{
    bool two_names = step[2] >= '0' && step[2] <= '9';

    perform(a, (enum ns_kind)(strchr(KINDS, step[0]) - KINDS), (unsigned)(step[1] - '0'),
            two_names ? (unsigned)(step[2] - '0') : 0);
    return step + 3 + two_names;
}

static const char *set_up(struct run *run, const char *script)
{
    while (strchr(script, ' ') != NULL) {
        script = perform_step(&run->actors[1], script);
        assert_int_equal(run->actors[1].op->outcome, NS_OK);
    }
    sim_run(run->sim, 200000);
    return script;
}

/*
 * Crashes the client after each message of the script's last step in turn. Odd points are left to
 * repair, and even ones are met by a reader at once. Returns the first violation.
 */
static const char *crash_everywhere(const char *script, uint64_t seed)
{
    struct run run = {0};

    for (unsigned n = 1; run.n_sends_left == 0 && run.violation == NULL; n++) {
        const char *last;

        run_init(&run, (struct sim_opts){.seed = seed, .tombstone_age_us = 2000000}, 400);
        last = set_up(&run, script);
        run.n_sends_left = n;
        for (const char *end = last + strlen(last); last < end && run.n_sends_left > 0;)
            last = perform_step(&run.actors[0], last);
        sim_run(run.sim, 200000);
        for (unsigned name = 0; n % 2 == 0 && name < NS_NAMES; name++)
            perform(&run.actors[2], NS_READ, name, 0);
        run.sim->tap = NULL;
        require(&run, run.n_sends_left == 0 || run.n_failed == 0, "it fails without a crash");
        run_end(&run);
    }
    return run.violation;
}

/* Returns how many writes the steps take after the setting, those in the background included. */
static unsigned count_in_schedule(uint64_t seed, const char *setting, const char *steps,
                                  struct stored *left)
{
    struct run run;
    unsigned n;

    planted = HONEST;
    run_init(&run, (struct sim_opts){.seed = seed}, 5000);
    (void)perform_step(&run.actors[1], set_up(&run, setting));
    sim_run(run.sim, 200000);
    run.n_accepts = 0;
    for (const char *end = steps + strlen(steps); steps < end;)
        steps = perform_step(&run.actors[0], steps);
    sim_run(run.sim, 500000);
    n = run.n_accepts;
    *left = count_stored(run.sim);
    run_end(&run);
    assert_null(run.violation);
    assert_int_equal(run.n_failed, 0);
    return n;
}

/* The most in four schedules, since a write in the background is needless in some. */
static unsigned count_writes(const char *setting, const char *steps, struct stored *left)
{
    unsigned most = 0;

    for (uint64_t seed = 1; seed < 8; seed += 2) {
        unsigned n = count_in_schedule(seed, setting, steps, left);

        most = n > most ? n : most;
    }
    return most;
}

/* --- a crowd of names ------------------------------------------------------------------------- */

#define CROWD 100u

struct guest {
    struct run *run;
    char name[8], moved[8];
    struct link_args link;
    struct rename_args rename;
};

static void on_guest_done(void *arg, struct write_result *res)
{
    struct run *run = ((struct guest *)arg)->run;

    if (res->err < 0)
        fail_msg("%s: %s", strerror(-res->err), res->why.msg);
    run->n_busy--;
}

/* --- tests ------------------------------------------------------------------------------------ */

static void link_and_unlink_take_one_write_more_than_a_rename(void **state)
{
    struct stored left;

    (void)state;
    assert_int_equal(count_writes("c0", "m01", &left), 3);
    assert_int_equal(count_writes("c0", "l01 u0", &left), 4);
    assert_int_equal(left.n_names, 1);
    assert_int_equal(left.n_ids + left.n_aliases + left.n_intents + left.n_internal, 0);
}

static void a_write_through_any_name_is_one_write(void **state)
{
    struct stored left;

    (void)state;
    assert_int_equal(count_writes("c0", "a0", &left), 1);
    assert_int_equal(count_writes("c0", "u0", &left), 1);
    assert_int_equal(count_writes("c0 l01 l02", "a0 a1 a2", &left), 3);
    assert_int_equal(count_writes("c0 l01 l02 u1", "a0 a2", &left), 2);
    assert_int_equal(left.n_internal, 1);
}

static void changes_of_names_take_the_documented_writes(void **state)
{
    struct stored left;

    (void)state;
    assert_int_equal(count_writes("c0", "l01", &left), 3);
    assert_int_equal(count_writes("c0 l01", "l02", &left), 3);
    assert_int_equal(count_writes("c0 l01", "u0", &left), 2);
    assert_int_equal(count_writes("c0 l01", "u1", &left), 4);
    assert_int_equal(count_writes("c0 l01", "m02", &left), 5);
    assert_int_equal(count_writes("c0 l01 c2", "m20", &left), 7);
}

static void an_exchange_leaves_ordinary_records(void **state)
{
    struct stored left;

    (void)state;
    assert_int_equal(count_writes("c0 c1", "x01", &left), 10);
    assert_int_equal(left.n_names, 2);
    assert_int_equal(left.n_ids + left.n_aliases + left.n_intents + left.n_internal, 0);
}

static void many_names_of_one_file_are_made_and_renamed_at_once(void **state)
{
    static struct guest crowd[CROWD];
    struct client *c;
    struct run run;

    (void)state;
    planted = HONEST;
    run_init(&run, (struct sim_opts){.seed = schedule_first_seed(2), .may_batch = true}, 5000);
    c = run.actors[0].client->client;
    perform(&run.actors[0], NS_CREATE, 0, 0);
    for (struct guest *m = crowd; m < crowd + CROWD; m++, run.n_busy++) {
        m->run = &run;
        snprintf(m->name, sizeof(m->name), "n%u", run.n_busy);
        snprintf(m->moved, sizeof(m->moved), "m%u", run.n_busy);
        m->link = (struct link_args){.from = span_str(names[0]), .to = span_str(m->name)};
        m->rename = (struct rename_args){m->link.to, span_str(m->moved), .edit = any_target};
        assert_non_null(client_link(c, &m->link, on_guest_done, m));
    }
    await_actors(&run);
    for (struct guest *m = crowd; m < crowd + CROWD; m++, run.n_busy++)
        assert_non_null(client_rename(c, &m->rename, on_guest_done, m));
    await_actors(&run);
    assert_int_equal(perform(&run.actors[1], NS_READ, 0, 0)->seen.n_links, CROWD + 1);
    pinned_unref(run.byte);
    sim_free(run.sim);
}

static void a_crash_at_any_step_loses_and_leaks_nothing(void **state)
{
    static const char *const scripts[] = {
        "c0 l01",     "c0 l01 l02", "c0 l01 u0",     "c0 l01 u1",         "c0 l01 u1 u0",
        "c0 l01 m02", "c0 l01 m12", "c0 l01 c2 m20", "c0 l01 c2 m21",     "c0 l01 u1 c2 m20",
        "c0 c1 x01",  "c0 w01",     "c0 l01 w02",    "c0 l01 c2 l23 x02", "c0 l01 c2 l23 m02"};

    (void)state;
    planted = HONEST;
    for (size_t i = 0; i < sizeof(scripts) / sizeof(scripts[0]); i++) {
        const char *violation = crash_everywhere(scripts[i], 1);

        if (violation != NULL)
            fail_msg("%s: %s", scripts[i], violation);
    }
}

static void a_reserved_alias_is_removed_in_the_background(void **state)
{
    const uint64_t with_reservations = 2;

    (void)state;
    planted = HONEST;
    n_removed_soon = 0;
    assert_null(crash_everywhere("c0 l01+u0", with_reservations));
    assert_true(n_removed_soon > 0);
}

static void concurrent_changes_of_names_are_linearizable(void **state)
{
    (void)state;
    run_batch(1000, NO_TROUBLE);
}

static void they_are_so_amid_faults(void **state)
{
    (void)state;
    run_batch(1000, FAULTS);
}

static void they_are_so_amid_changes_of_the_ring(void **state)
{
    (void)state;
    run_batch(50, FAULTS_AND_CHANGES);
}

static void the_checker_catches_planted_faults(void **state)
{
    (void)state;
    for (planted = ID_UNCHECKED; planted < LEFTOVERS_IGNORED; planted++) {
        struct run run = {0};

        for (uint64_t seed = 1; seed < 100 && run.violation == NULL; seed++)
            run_random(&run, seed, NO_TROUBLE);
        assert_non_null(run.violation);
    }
    assert_non_null(crash_everywhere("c0 l01 u0", 1));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(link_and_unlink_take_one_write_more_than_a_rename),
        cmocka_unit_test(a_write_through_any_name_is_one_write),
        cmocka_unit_test(changes_of_names_take_the_documented_writes),
        cmocka_unit_test(an_exchange_leaves_ordinary_records),
        cmocka_unit_test(many_names_of_one_file_are_made_and_renamed_at_once),
        cmocka_unit_test(a_crash_at_any_step_loses_and_leaks_nothing),
        cmocka_unit_test(a_reserved_alias_is_removed_in_the_background),
        cmocka_unit_test(concurrent_changes_of_names_are_linearizable),
        cmocka_unit_test(they_are_so_amid_faults),
        cmocka_unit_test(they_are_so_amid_changes_of_the_ring),
        cmocka_unit_test(the_checker_catches_planted_faults),
    };

    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests_name("links", tests, NULL, NULL);
}
