/*
 * sim_writebehind.c - a write-behind mount makes random calls, and is killed, while others replay
 * its journal and make cuts.
 *
 * Alone, it must see what the model has, and meet no conflict. Each cut, and what is left in the
 * end, must be a state of the model that is no older than the last barrier. With a rival, no
 * version may vanish unless a call has replaced it; its mtime names a version. The rival passes the
 * delegation, as it would once that has expired.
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

#include "common/base/minmax.h"
#include "common/client/cut/cut.h"
#include "common/client/journal/codec.h"
#include "common/client/round/op.h"
#include "common/host/budgets.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "common/proto/roots.h"
#include "node/replica/tables/grants.h"
#include "node/replica/tables/quotas.h"
#include "tests/lib/sim/admin.h"
#include "tests/lib/sim/behind.h"
#include "tests/lib/sim/outcome.h"
#include "tests/lib/sim/schedule.h"
#include "tests/lib/models/tree_model.h"

#define CALLS_MAX 150U
#define VERSIONS_MAX 1024U /* the mount's serials, then the rival's */
#define TIMEOUT_MS 1500U
#define PATIENT_MS 20000U
#define TREE span_str(MODEL_TREE)
#define FOREIGN_KEY span_str(MODEL_TREE "foreign") /* not in the model; the mount only reads it */
#define JOURNAL span_of("\0journal/" MODEL_TREE "batch000000000000004d", 32) /* BEHIND_HOLDER's */
#define HOLD_US 1500000U

enum trouble { NO_TROUBLE, FAULTS, FAULTS_AND_CHANGES, FULL_QUOTA, FULL_DISKS };

struct plan {
    uint64_t seed;
    enum trouble trouble;
    bool has_rival;
    unsigned n_calls;
    unsigned last_message; /* after which the mount is killed; 0: after its last call */
};

/* A process that repeats an operation at random times. */
struct agent {
    struct run *run;
    struct client *client;
    struct op *(*start)(struct agent *a);
    uint64_t gap_us;
    struct timer timer;
    struct op *op;
    struct sim_node *node; /* the expirer's */
    /* The rival's: */
    int64_t version;
    /* The photographer's, who waits until its cut was read: */
    struct cut *cut;
    unsigned oldest, newest; /* of the states that it may show */
};

enum { REPLAYER, SECOND_REPLAYER, PHOTOGRAPHER, RIVAL, EXPIRER, N_ACTORS };
enum presence { ABSENT, PRESENT, UNKNOWN };

struct run {
    struct sim_tap tap;
    struct plan plan;
    struct sim *sim;
    struct behind mount;
    struct client *observer;
    struct agent actors[N_ACTORS];
    bool is_ending, blocks_clears;
    unsigned n_messages;
    unsigned fills_after; /* so many of those, the quota or the disks are full */
    unsigned n_exempt;    /* requests that they have taken all the same */

    struct tree_model model;
    struct tree_image states[CALLS_MAX + 1];
    unsigned latest, stored; /* states: with the call under way, and at the last barrier */
    enum presence foreign;
    enum { UNWRITTEN, WRITTEN, SAFE, REPLACED } versions[VERSIONS_MAX];
    unsigned n_rival_writes;

    /* The call under way, and its result. */
    struct model_call call;
    struct extent extent;
    struct patch patch;
    struct outcome last;

    unsigned n_cuts, n_failed;
    uint64_t n_batches, n_conflicts;
    struct err violation;
};

#define VIOLATE(run, ...)                                                                          \
    ((run)->violation.msg[0] == '\0' ? err_set(&(run)->violation, 0, __VA_ARGS__) : 0)

/* --- planted faults --------------------------------------------------------------------------- */

static enum { HONEST, NO_JOURNAL, NO_CONDITIONS, EARLY_BARRIER, LOSSY_FEED } planted;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
typeof(journal_decode) __real_journal_decode, __wrap_journal_decode;
typeof(redo_outcome) __real_redo_outcome, __wrap_redo_outcome;
typeof(keycache_try_barrier) __real_keycache_try_barrier, __wrap_keycache_try_barrier;

int __wrap_journal_decode(struct span table, struct pinned *stored, struct redo_set *set)
{
    return planted == NO_JOURNAL ? 0 : __real_journal_decode(table, stored, set);
}

enum mutation_outcome __wrap_redo_outcome(const struct redo_set *set, const struct redo *rd,
                                          const struct record *cur, enum appliers others)
{
    if (planted == NO_CONDITIONS && rd->report == NULL && !record_is_recent(cur, redo_id(set, rd)))
        return MUTATION_PENDING;
    return __real_redo_outcome(set, rd, cur, others);
}

bool __wrap_keycache_try_barrier(struct keycache *kc)
{
    return planted == EARLY_BARRIER || __real_keycache_try_barrier(kc);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static enum sim_fate route(struct sim_tap *tap, const struct sim_client *from, unsigned node,
                           const struct message *m, bool is_answer)
{
    struct run *run = container_of(tap, struct run, tap);

    (void)node;
    if (from != run->mount.process || is_answer)
        return SIM_DELIVER;
    if (++run->n_messages == run->plan.last_message)
        run->mount.process->killed = true;
    return run->blocks_clears && m->kind == MSG_ACCEPT && span_eq(m->key, JOURNAL) &&
                   !record_is_live(&m->record)
               ? SIM_RESET
               : SIM_DELIVER;
}

static bool needs_room(const struct message *m)
{
    return m->kind == MSG_STAGE ||
           (m->kind == MSG_ACCEPT && m->record.size > 0 && !(m->flags & MSG_SAME_VALUE));
}

/* The first node's disk never fills, so a refused commit may be left on a minority. */
static int serve_at_limit(struct sim_tap *tap, struct sim_node *n, const struct sim_client *from,
                          struct span request, struct blob **out)
{
    struct run *run = container_of(tap, struct run, tap);
    struct message m;

    if (run->n_messages < run->fills_after || message_decode(request, &m, &(size_t){0}) < 0)
        return sim_node_serve(n, from, request, out);
    run->n_exempt += (m.flags & MSG_EXEMPT) != 0;
    if (run->plan.trouble == FULL_QUOTA && !quotas_exist(replica_quotas(n->replica))) {
        struct usage_table table = {.serial = 1};

        usage_table_add(&table, (struct usage_row){.prefix = TREE, .limit = {1, 1}});
        (void)quotas_install(replica_quotas(n->replica), &table);
    }
    if (run->plan.trouble == FULL_DISKS && n->index > 0 && needs_room(&m) &&
        !(m.flags & MSG_EXEMPT))
        return sim_answer_disk_full(out);
    return sim_node_serve(n, from, request, out);
}

/* --- waiting ---------------------------------------------------------------------------------- */

static uint64_t draw(struct run *run, uint64_t low, uint64_t high)
{
    return rng_between(&run->sim->rng, low, high);
}

static int await(struct run *run, struct op *op)
{
    uint64_t limit_us = run->sim->now_us + 300000000;

    assert_non_null(op);
    for (run->last.done = false; !run->last.done;) {
        if (op->c == run->mount.process->client && run->mount.process->killed)
            op_end_now(op);
        else if (run->sim->now_us < limit_us)
            sim_step(run->sim);
        else
            fail_msg("KVFS_SIM_SEED=%" PRIu64 ": a call hangs", run->plan.seed);
    }
    run->n_failed += run->last.err < 0 && run->last.err != -ESTALE && run->last.err != -EINTR;
    return run->last.err;
}

/* --- the mount's calls ------------------------------------------------------------------------ */

static void note_replaced(struct run *run, const struct record *rec)
{
    if (record_is_live(rec))
        run->versions[rec->mtime_ns] = REPLACED;
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct run *run = ctx;
    const struct model_call *c = &run->call;

    (void)cur_value;
    if (!record_is_live(cur) && c->kind != MODEL_PUT)
        return -ENOENT;
    if (!record_is_live(cur))
        next->rec = (struct record){.mode = c->mode, .rdev = c->serial};
    next->rec.ctime_ns = (int64_t)c->serial;
    if (c->kind == MODEL_CHMOD) {
        next->rec.mode = c->mode;
        next->same_value = true;
        return 0;
    }
    note_replaced(run, cur);
    if (c->kind == MODEL_REMOVE) {
        next->rec = (struct record){.flags = RECORD_TOMBSTONE};
        return 0;
    }
    run->patch = (struct patch){c->kind == MODEL_PATCH ? min_u64(cur->size, c->size) : 0, c->size,
                                &run->extent, c->length > 0};
    next->patch = &run->patch;
    next->replaces = c->kind == MODEL_PUT;
    next->rec.mtime_ns = c->slot >= MODEL_DIRS ? (int64_t)c->serial : 0;
    return 0;
}

static int edit_rename(void *ctx, const struct record *source, const struct record *target,
                       struct record *next)
{
    (void)source, (void)next;
    note_replaced(ctx, target);
    return 0;
}

static int write_key(struct run *run)
{
    const struct model_call *c = &run->call;
    struct write_args args = {.key = model_key(c->slot), .edit = edit, .ctx = run, .patches = true};
    struct blob *blob = blob_new(c->length + 1);
    int err;

    model_fill(c, blob->data);
    run->extent = (struct extent){c->offset, c->length,
                                  pinned_of_value((struct value){blob, blob->data, c->length}), 0};
    blob_unref(blob);
    args.exempt = true;
    args.deferral = draw(run, 0, 19) == 0 ? DEFER_NEVER : DEFER_ALWAYS;
    err = await(run, keycache_write(run->mount.cache, run->mount.process->client, &args,
                                    note_written, &run->last));
    pinned_unref(run->extent.source);
    return err;
}

static int perform(struct run *run, uint64_t number)
{
    const struct model_call *c = &run->call;
    struct keycache *kc = run->mount.cache;
    struct client *client = run->mount.process->client;
    struct span from = model_key(c->slot), to = model_key(c->to);
    struct rename_args rename = {.from = from, .to = to, .edit = edit_rename, .ctx = run};
    struct link_args link = {.from = from, .to = to, .ctime_ns = (int64_t)c->serial};
    struct move_args move = {.from = from, .to = to, .number = number, .ctime_ns = link.ctime_ns};

    if (c->kind == MODEL_LINK)
        return await(run, keycache_link(kc, client, &link, note_written, &run->last));
    if (c->kind != MODEL_RENAME)
        return write_key(run);
    return await(run, c->slot < MODEL_DIRS
                          ? keycache_move(kc, client, &move, note_done, &run->last)
                          : keycache_rename(kc, client, &rename, note_written, &run->last));
}

static bool is_limit(const struct run *run, int err)
{
    return run->plan.trouble >= FULL_QUOTA &&
           err == (run->plan.trouble == FULL_QUOTA ? -EDQUOT : -ENOSPC);
}

/* False: the call may or may not take effect, so the model cannot go on. */
static bool change(struct run *run, struct model_call call)
{
    const struct model_file *f = run->model.slots[call.slot];
    uint64_t number = f != NULL ? f->number : 0;
    bool brings_data = call.slot >= MODEL_DIRS && call.kind <= MODEL_PATCH && call.length > 0;
    int err;

    run->call = call;
    model_apply(&run->model, &call);
    run->states[++run->latest] = model_image(&run->model);
    err = perform(run, number);
    if (getenv("KVFS_SIM_TRACE") != NULL)
        printf("%" PRIu64 " us: state %u by call %d of %s (%s): %d\n", run->sim->now_us,
               run->latest, call.kind, model_key(call.slot).data, model_key(call.to).data, err);
    if (err == 0 && brings_data && run->versions[call.serial] == UNWRITTEN)
        run->versions[call.serial] = WRITTEN;
    if (err < 0 && err != -EHOSTDOWN && err != -EINTR && err != -EBUSY && !is_limit(run, err) &&
        !run->plan.has_rival)
        (void)VIOLATE(run, "call %d of slot %u fails: %s", call.kind, call.slot, strerror(-err));
    return err == 0 || run->plan.has_rival;
}

static int barrier(struct run *run)
{
    struct behind *b = &run->mount;
    int err =
        keycache_try_barrier(b->cache)
            ? 0
            : await(run, keycache_barrier(b->cache, b->process->client, note_done, &run->last));

    if (err == -EDQUOT)
        (void)VIOLATE(run, "a quota holds up a batch");
    if (err < 0 && err != -ESTALE)
        return err;
    run->stored = run->latest;
    for (unsigned i = 0; i < VERSIONS_MAX; i++)
        if (run->versions[i] == WRITTEN)
            run->versions[i] = SAFE;
    return err;
}

/* A mover may leave its last write to others. As a mount does, this waits for that write. */
static bool read_locally(struct run *run, struct span key)
{
    struct client *client = run->mount.process->client;
    struct await_args move = {.key = key};
    struct read_args args = {.key = key,
                             .want_value = true,
                             .length = READ_ALL,
                             .peek = key.data[key.len - 1] != '/' && draw(run, 0, 1)};
    int err = await(run, keycache_read(run->mount.cache, client, &args, note_read, &run->last));

    if (err == 0 && marker_is_moving(key, &run->last.read.rec.rec)) {
        err = await(run, client_await_move(client, &move, note_done, &run->last));
        if (err == 0)
            err = await(run, keycache_read(run->mount.cache, client, &args, note_read, &run->last));
    }
    return err == 0 && !run->plan.has_rival;
}

static void check_read(struct run *run)
{
    unsigned slot = (unsigned)draw(run, 1, MODEL_SLOTS - 1);

    if (read_locally(run, model_key(slot)) &&
        model_digest(&run->last.read.rec.rec, value_span(run->last.read.value)) !=
            run->states[run->latest].slots[slot])
        (void)VIOLATE(run, "the mount reads a wrong %s", model_key(slot).data);
}

/* Lists again after it has waited for the targets of moves, which have no number yet. */
static bool list_locally(struct run *run, const struct list_args *args)
{
    struct client *client = run->mount.process->client;
    bool has_waited = false;
    struct entry e;

    if (await(run, keycache_list(run->mount.cache, client, args, note_listed, &run->last)) < 0 ||
        run->plan.has_rival)
        return false;
    for (struct cursor c = cursor_of(buf_span(&run->last.list.entries)); entry_next(&c, &e) == 1;) {
        if (!key_is_marker(e.key) || e.rdev != 0)
            continue;
        if (!read_locally(run, e.key))
            return false;
        has_waited = true;
    }
    return !has_waited ||
           await(run, keycache_list(run->mount.cache, client, args, note_listed, &run->last)) == 0;
}

static void check_listing(struct run *run, unsigned dir)
{
    struct list_args args = {.prefix = model_key(dir), .delimiter = true, .limit = 100};
    unsigned n = dir > 0 ? run->model.slots[dir] != NULL : run->foreign == PRESENT;
    struct entry e;

    if (!list_locally(run, &args) || (dir == 0 && run->foreign == UNKNOWN))
        return;
    for (unsigned i = 1; i < MODEL_SLOTS; i++)
        n += model_parent(i) == dir && run->model.slots[i] != NULL;
    if (run->last.list.n != n)
        (void)VIOLATE(run, "the mount lists %u keys in %s, not %u", run->last.list.n,
                      args.prefix.data, n);
    for (struct cursor c = cursor_of(buf_span(&run->last.list.entries)); entry_next(&c, &e) == 1;) {
        const struct model_file *f = run->model.slots[model_slot(e.key)];

        if (!span_eq(e.key, FOREIGN_KEY) &&
            (f == NULL || f->number != e.rdev || f->mode != e.mode || f->bytes.len != e.size))
            (void)VIOLATE(run, "the mount lists a wrong %.*s", (int)e.key.len, e.key.data);
    }
}

static int edit_foreign(void *ctx, const struct record *cur, struct value cur_value,
                        struct draft *next)
{
    (void)cur, (void)cur_value;
    next->rec.flags = *(enum presence *)ctx == PRESENT ? 0 : RECORD_TOMBSTONE;
    return 0;
}

/* Another client's key must show under the next delegation. */
static void check_foreign_key(struct run *run)
{
    struct write_args args = {.key = FOREIGN_KEY, .edit = edit_foreign, .ctx = &run->foreign};

    if (run->foreign == UNKNOWN)
        return;
    run->foreign = run->foreign == ABSENT ? PRESENT : ABSENT;
    if (await(run, client_write(run->observer, &args, note_written, &run->last)) < 0)
        run->foreign = UNKNOWN;
    (void)behind_hold(&run->mount, TREE, HOLD_US);
    check_listing(run, 0);
    if (read_locally(run, FOREIGN_KEY) && run->foreign != UNKNOWN &&
        record_is_live(&run->last.read.rec.rec) != (run->foreign == PRESENT))
        (void)VIOLATE(run, "the mount misses another client's change");
}

/* --- what the cluster has --------------------------------------------------------------------- */

static void add_to_image(struct run *run, struct tree_image *image, struct span key,
                         const struct record *rec, struct span value)
{
    if (model_slot(key) != 0)
        image->slots[model_slot(key)] = model_digest(rec, value);
    else if (!span_eq(key, FOREIGN_KEY) && !run->plan.has_rival)
        (void)VIOLATE(run, "the cluster has %.*s", (int)key.len, key.data);
}

static unsigned count_differences(const struct tree_image *a, const struct tree_image *b,
                                  unsigned *slot)
{
    unsigned n = 0;

    for (unsigned i = 0; i < MODEL_SLOTS; i++) {
        n += a->slots[i] != b->slots[i];
        *slot = a->slots[i] != b->slots[i] ? i : *slot;
    }
    return n;
}

static void check_image(struct run *run, const struct tree_image *image, unsigned oldest,
                        unsigned newest, const char *what)
{
    unsigned nearest = 0, least = UINT_MAX, slot = 0;

    for (unsigned i = 0; i <= newest; i++) {
        unsigned n = count_differences(image, &run->states[i], &slot);

        nearest = n <= least ? i : nearest;
        least = n <= least ? n : least;
    }
    if (count_differences(image, &run->states[nearest], &slot) > 0)
        (void)VIOLATE(run, "%s differs from state %u in %u keys, such as %s, which it %s", what,
                      nearest, least, model_key(slot).data,
                      image->slots[slot] != 0 ? "has" : "lacks");
    else if (nearest < oldest)
        (void)VIOLATE(run, "%s is state %u, but %u was stored", what, nearest, oldest);
}

static void check_cut(struct run *run, struct agent *a)
{
    struct cut_range range = {.prefix = TREE};
    struct tree_image image = {{0}};
    struct cut_page page = {0};
    int err = await(run, cut_list(a->cut, &range, &page, note_done, &run->last));

    for (size_t i = 0; err == 0 && i < page.n; i++) {
        const struct cut_row *row = &page.rows[i];
        struct read_args args = cut_read_args(row, READ_ALL);
        bool is_empty = row->rec.rec.size == 0;

        err = is_empty ? 0 : await(run, client_read(a->client, &args, note_read, &run->last));
        add_to_image(run, &image, buf_span(&row->name), &row->rec.rec,
                     is_empty ? (struct span){0} : value_span(run->last.read.value));
    }
    if (err == 0 && !page.more) {
        check_image(run, &image, a->oldest, a->newest, "a cut");
        run->n_cuts++;
    }
    cut_page_fini(&page);
    cut_free(a->cut);
    a->cut = NULL;
}

/* Does what the nodes would: the journal and the moves are completed. */
static void check_remains(struct run *run)
{
    struct list_args list = {.prefix = TREE, .limit = LIST_LIMIT_MAX};
    struct tree_image image = {{0}};
    struct entry e;

    run->observer = sim_client_start(run->sim, PATIENT_MS)->client; /* it knows the last ring */
    client_act_for(run->observer, BEHIND_HOLDER);
    assert_int_equal(await(run, journal_settle(run->observer, JOURNAL, note_done, &run->last)), 0);
    client_act_for(run->observer, 0);
    run->tap.serve = NULL; /* only the journal must get by without room */
    for (unsigned i = 1; i < MODEL_DIRS; i++) {
        struct await_args move = {.key = model_key(i)};

        (void)await(run, client_await_move(run->observer, &move, note_done, &run->last));
    }
    assert_int_equal(await(run, client_list(run->observer, &list, note_listed, &run->last)), 0);
    for (struct cursor c = cursor_of(buf_span(&run->last.list.entries)); entry_next(&c, &e) == 1;) {
        struct read_args read = {.key = e.key, .want_value = true, .length = READ_ALL};

        assert_int_equal(await(run, client_read(run->observer, &read, note_read, &run->last)), 0);
        add_to_image(run, &image, e.key, &run->last.read.rec.rec, value_span(run->last.read.value));
        note_replaced(run, &run->last.read.rec.rec); /* it is accounted for */
    }
    if (!run->plan.has_rival)
        check_image(run, &image, run->stored, run->latest, "what is left");
    for (unsigned i = 1; i < VERSIONS_MAX; i++)
        if (run->versions[i] == SAFE)
            (void)VIOLATE(run, "version %u has vanished", i);
}

/* --- the other processes ---------------------------------------------------------------------- */

static void actor_rest(struct agent *a)
{
    struct sim *s = a->run->sim;

    a->op = NULL;
    if (!a->run->is_ending || a == &a->run->actors[EXPIRER])
        sim_timer_set(s, &a->timer, s->now_us + draw(a->run, 1, a->gap_us), NULL);
}

static void on_actor_timer(struct timer *t)
{
    struct agent *a = container_of(t, struct agent, timer);

    a->op = a->start(a);
    if (a->op == NULL)
        actor_rest(a);
}

static void on_replayed(void *arg, int err, const struct err *why)
{
    struct agent *a = arg;

    if (err == -EILSEQ)
        (void)VIOLATE(a->run, "%s", why->msg);
    actor_rest(a);
}

/* Unlike a node, it does not wait until the batch is abandoned. */
static struct op *start_replay(struct agent *a)
{
    return journal_replay(a->client, JOURNAL, on_replayed, a);
}

static void on_settled(void *arg, int err, const struct err *why)
{
    struct agent *a = arg;

    if (a->node->replica != NULL)
        grants_drop_expired(replica_grants(a->node->replica), BEHIND_HOLDER, JOURNAL);
    on_replayed(a, err, why);
}

/* Does for each node what its upkeep would. */
static struct op *start_expiry(struct agent *a)
{
    struct sim *s = a->run->sim;
    struct buf journal = {0};
    uint64_t holder = 0;

    for (unsigned i = 0; holder == 0 && i < s->opts.n_nodes; i++) {
        a->node = &s->nodes[i];
        if (a->node->replica != NULL)
            holder = grants_expire(replica_grants(a->node->replica), 0, &journal, &(uint64_t){0});
    }
    buf_fini(&journal);
    return holder != 0 ? journal_settle(a->client, JOURNAL, on_settled, a) : NULL;
}

static void on_cut(void *arg, int err, const struct err *why)
{
    struct agent *a = arg;

    (void)why;
    a->newest = a->run->latest;
    a->run->n_failed += err < 0 && a->run->mount.cache != NULL;
    actor_rest(a);
}

static struct op *start_cut(struct agent *a)
{
    if (a->cut != NULL)
        return NULL;
    a->oldest = a->run->stored;
    return cut_open(a->client, TREE, &a->cut, on_cut, a);
}

static int edit_rival(void *ctx, const struct record *cur, struct value cur_value,
                      struct draft *next)
{
    struct agent *a = ctx;

    (void)cur_value;
    note_replaced(a->run, cur);
    next->rec.flags = a->version % 4 == 0 ? RECORD_TOMBSTONE : 0;
    next->rec.mtime_ns = a->version;
    next->replaces = true;
    return value_copy(span_of(&a->version, sizeof(a->version)), &next->value);
}

static void on_rival_wrote(void *arg, struct write_result *res)
{
    struct agent *a = arg;

    if (res->err == 0 && a->version % 4 != 0 && a->run->versions[a->version] == UNWRITTEN)
        a->run->versions[a->version] = SAFE;
    actor_rest(a);
}

/* Half of its writes hit the key that the mount has just changed. */
static struct op *start_rival(struct agent *a)
{
    struct run *run = a->run;
    struct write_args args = {.edit = edit_rival, .ctx = a};
    bool follows = run->call.slot >= MODEL_DIRS && draw(run, 0, 1) == 0;

    a->version = CALLS_MAX + ++run->n_rival_writes;
    args.key =
        model_key(follows ? run->call.slot : (unsigned)draw(run, MODEL_DIRS, MODEL_SLOTS - 1));
    return a->version < VERSIONS_MAX ? client_write(a->client, &args, on_rival_wrote, a) : NULL;
}

static void actor_start(struct run *run, unsigned i, struct op *(*start)(struct agent *),
                        uint64_t gap_us)
{
    struct client *client =
        sim_client_start(run->sim, i == PHOTOGRAPHER ? 4000 : TIMEOUT_MS)->client;

    if (i != PHOTOGRAPHER)
        client_act_for(client, BEHIND_HOLDER);
    run->actors[i] = (struct agent){run, client, start, gap_us, .timer.fire = on_actor_timer};
    actor_rest(&run->actors[i]);
}

static void actors_end(struct run *run)
{
    run->is_ending = true;
    for (struct agent *a = run->actors; a < run->actors + EXPIRER; a++)
        sim_timer_clear(run->sim, &a->timer);
    op_cancel(run->actors[PHOTOGRAPHER].op);
    for (struct agent *a = run->actors; a < run->actors + EXPIRER; a++) {
        while (a->op != NULL)
            sim_step(run->sim);
        if (a->cut != NULL)
            check_cut(run, a);
    }
}

/* --- runs ------------------------------------------------------------------------------------- */

static struct run *run_new(struct plan plan)
{
    static const uint32_t delays_ms[] = {2, 50, 1000};
    struct sim_opts opts = {.seed = plan.seed,
                            .n_nodes = plan.seed % 2 ? 3 : 5,
                            .replication_factor = 3,
                            .least_factor = plan.trouble == FAULTS_AND_CHANGES ? 3 : 0,
                            .net = {.delay_us = 1000},
                            .clocks_apart_us = 1000000,
                            .repair = plan.trouble != NO_TROUBLE,
                            .clients_probe_all = true,
                            .has_feeds = true,
                            .may_batch = plan.trouble < FULL_QUOTA,
                            .scrub_us = 2000000,
                            .repair_timeout_ms = 1000};
    struct keycache_opts cache = {.tree = TREE, .delay_ms = delays_ms[plan.seed / 2 % 3]};
    struct run *run = sim_alloc(sizeof(*run));

    run->plan = plan;
    run->tap.route = route;
    assert_int_equal(sim_new(&opts, &run->sim), 0);
    cache.clean_bytes_max = plan.seed % 5 == 0 ? 6000 : memory_budget(MEMORY_KEY_CACHE);
    behind_start(&run->mount, sim_client_start(run->sim, TIMEOUT_MS), cache);
    run->mount.unreported = planted == LOSSY_FEED ? FOREIGN_KEY : (struct span){0};
    run->observer = sim_client_start(run->sim, PATIENT_MS)->client;
    actor_start(run, EXPIRER, start_expiry, 100000);
    assert_true(behind_hold(&run->mount, TREE, HOLD_US));
    run->sim->tap = &run->tap;
    return run;
}

static void kill_mount(struct run *run)
{
    struct keycache_status status = keycache_status(run->mount.cache, NULL, NULL);

    run->n_batches = status.n_batches;
    run->n_conflicts = status.n_conflicts;
    if (status.n_conflicts > 0 && !run->plan.has_rival)
        (void)VIOLATE(run, "a conflict without a rival");
    behind_kill(&run->mount);
}

static void run_free(struct run *run)
{
    outcome_fini(&run->last);
    sim_run(run->sim, 3000000); /* for the clearing of renames */
    while (run->actors[EXPIRER].op != NULL)
        sim_step(run->sim);
    sim_timer_clear(run->sim, &run->actors[EXPIRER].timer);
    sim_free(run->sim);
    model_fini(&run->model);
    free(run);
}

static bool take_step(struct run *run)
{
    uint64_t choice = draw(run, 0, 99);

    if (draw(run, 0, 3) == 0)
        (void)behind_hold(&run->mount, TREE, HOLD_US);
    if (run->actors[PHOTOGRAPHER].cut != NULL && run->actors[PHOTOGRAPHER].op == NULL)
        check_cut(run, &run->actors[PHOTOGRAPHER]);
    else if (choice < 55)
        return change(run, model_draw(&run->model, &run->sim->rng));
    else if (choice < 70)
        check_read(run);
    else if (choice < 78)
        check_listing(run, (unsigned)draw(run, 0, MODEL_DIRS - 1));
    else if (choice < 82)
        (void)barrier(run);
    else if (choice < 83)
        keycache_invalidate(run->mount.cache);
    else if (choice < 85 && !run->plan.has_rival)
        check_foreign_key(run);
    else
        sim_run(run->sim, draw(run, 0, draw(run, 0, 3) == 0 ? 100000 : 5000));
    return true;
}

static struct run *run_random(struct plan plan)
{
    struct run *run = run_new(plan);
    struct chaos chaos = {.sim = run->sim,
                          .faults = CHAOS_ALL & ~(CHAOS_SET_CLOCK | CHAOS_KILL_CLIENT),
                          .gap_us = 300000,
                          .length_us = plan.seed % 4 == 0 ? 2500000 : 300000,
                          .only_node = CHAOS_ANY_NODE,
                          .loss = 100};
    struct admin admin = {.sim = run->sim, .n_left = 3, .gap_us = 500000};

    actor_start(run, REPLAYER, start_replay, plan.seed % 3 == 0 ? 3000000 : 30000);
    actor_start(run, SECOND_REPLAYER, start_replay, 500000);
    if (plan.has_rival)
        actor_start(run, RIVAL, start_rival, 40000);
    else
        actor_start(run, PHOTOGRAPHER, start_cut, 3000000);
    admin_start(&admin);
    if (plan.trouble >= FULL_QUOTA) {
        run->fills_after = (unsigned)draw(run, 1, 600);
        run->tap.serve = serve_at_limit;
    } else if (plan.trouble != NO_TROUBLE) {
        run->sim->net = (struct sim_net){.delay_us = 1000,
                                         .lose = 3,
                                         .duplicate = 50,
                                         .linger = 30,
                                         .linger_us = 100000,
                                         .straggle = 50};
        chaos_start(&chaos);
    }
    while (run->latest < plan.n_calls && !run->mount.process->killed && take_step(run))
        continue;
    sim_run(run->sim, draw(run, 0, 8000));
    kill_mount(run);
    chaos_end(&chaos);
    admin_assert_finished(&admin, plan.seed);
    actors_end(run);
    check_remains(run);
    return run;
}

struct totals {
    uint64_t n_calls, n_batches, n_conflicts, n_cuts, n_messages, n_exempt;
};

static void run_honestly(struct plan plan, struct totals *sum)
{
    struct run *run;

    planted = HONEST;
    run = run_random(plan);
    if (run->violation.msg[0] != '\0')
        fail_msg("KVFS_SIM_SEED=%" PRIu64 ", last message %u: %s", plan.seed, plan.last_message,
                 run->violation.msg);
    if (plan.trouble == NO_TROUBLE && !plan.has_rival && plan.last_message == 0)
        assert_int_equal(run->n_failed, 0);
    sum->n_calls += run->latest;
    sum->n_batches += run->n_batches;
    sum->n_conflicts += run->n_conflicts;
    sum->n_exempt += run->n_exempt;
    sum->n_cuts += run->n_cuts;
    sum->n_messages += run->n_messages;
    run_free(run);
}

static void run_batch(unsigned usual, enum trouble trouble, bool has_rival)
{
    unsigned n = schedule_count(usual);
    struct totals sum = {0};

    for (unsigned i = 0; i < n; i++)
        run_honestly((struct plan){schedule_first_seed(1) + i, trouble, has_rival, CALLS_MAX, 0},
                     &sum);
    print_message("%" PRIu64 " calls, %" PRIu64 " batches, %" PRIu64 " conflicts, %" PRIu64
                  " cuts\n",
                  sum.n_calls, sum.n_batches, sum.n_conflicts, sum.n_cuts);
    assert_true(n == 1 || (sum.n_batches > 0 && (has_rival ? sum.n_conflicts : sum.n_cuts) > 0));
    assert_true(n < 10 || trouble < FULL_QUOTA || sum.n_exempt > 0);
}

/* --- tests ------------------------------------------------------------------------------------ */

static void no_call_or_cut_fails_without_faults(void **state)
{
    (void)state;
    run_batch(100, NO_TROUBLE, false);
}

static void a_kill_after_any_message_leaves_a_prefix(void **state)
{
    struct plan plan = {.seed = schedule_first_seed(1), .n_calls = 25};
    unsigned step = schedule_count(10) < 10 ? 5 : 1;
    struct totals whole = {0}, sum = {0};

    (void)state;
    run_honestly(plan, &whole);
    while (whole.n_batches < 2 && plan.n_calls < 200) { /* some seeds draw no barrier for long */
        plan.n_calls += 25;
        whole = (struct totals){0};
        run_honestly(plan, &whole);
    }
    assert_true(whole.n_batches > 1);
    for (plan.last_message = 1; plan.last_message <= whole.n_messages; plan.last_message += step)
        run_honestly(plan, &sum);
}

static void a_prefix_is_left_amid_faults(void **state)
{
    (void)state;
    run_batch(100, FAULTS, false);
}

static void a_prefix_is_left_amid_changes_of_the_ring(void **state)
{
    (void)state;
    run_batch(30, FAULTS_AND_CHANGES, false);
}

static void a_full_quota_holds_up_no_batch(void **state)
{
    (void)state;
    run_batch(40, FULL_QUOTA, false);
}

static void a_prefix_is_left_when_the_disks_fill(void **state)
{
    (void)state;
    run_batch(150, FULL_DISKS, false);
}

static void no_version_vanishes_beside_a_rival(void **state)
{
    (void)state;
    run_batch(60, NO_TROUBLE, true);
    run_batch(40, FAULTS, true);
}

static void later_batches_do_not_overtake_a_journal_that_is_left(void **state)
{
    struct run *run = run_new((struct plan){.seed = 5});

    (void)state;
    planted = HONEST;
    run->blocks_clears = true;
    for (unsigned i = 0; i < RECENT_MAX + 3; i++) {
        struct model_call put = {MODEL_PUT, MODEL_DIRS + (i == 0), .serial = i + 1,
                                 .mode = S_IFREG};

        assert_true(change(run, put));
        assert_int_equal(i > 0 ? barrier(run) : 0, 0);
        sim_run(run->sim, i == 1 ? 2000 * TIMEOUT_MS : 0);
        run->blocks_clears = i < 1;
    }
    kill_mount(run);
    check_remains(run);
    assert_string_equal(run->violation.msg, "");
    run_free(run);
}

static void the_checker_catches_planted_faults(void **state)
{
    (void)state;
    for (planted = NO_JOURNAL; planted <= LOSSY_FEED; planted++) {
        struct plan plan = {.has_rival = planted == NO_CONDITIONS, .n_calls = 60};
        struct err violation = {""};

        while (++plan.seed < 300 && violation.msg[0] == '\0') {
            struct run *run = run_random(plan);

            violation = run->violation;
            run_free(run);
        }
        assert_string_not_equal(violation.msg, "");
        print_message("fault %d, seed %" PRIu64 ": %s\n", planted, plan.seed - 1, violation.msg);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_call_or_cut_fails_without_faults),
        cmocka_unit_test(a_kill_after_any_message_leaves_a_prefix),
        cmocka_unit_test(a_prefix_is_left_amid_faults),
        cmocka_unit_test(a_prefix_is_left_amid_changes_of_the_ring),
        cmocka_unit_test(a_full_quota_holds_up_no_batch),
        cmocka_unit_test(a_prefix_is_left_when_the_disks_fill),
        cmocka_unit_test(no_version_vanishes_beside_a_rival),
        cmocka_unit_test(later_batches_do_not_overtake_a_journal_that_is_left),
        cmocka_unit_test(the_checker_catches_planted_faults),
    };

    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests_name("writebehind", tests, NULL, NULL);
}
