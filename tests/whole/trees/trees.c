/*
 * trees.c - gives the turns in each tree. A program that has the turn drives the tree's own actors,
 * on whichever machines they are, so that their calls follow each other without a pause.
 */
#include "tests/whole/trees/trees.h"

#include <stdlib.h>

#include "tests/whole/faults/faults.h"
#include "tests/whole/net/net.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/trees/requests.h"

#define PLOTS_MAX 24U
#define TREES_MAX 60U      /* in an area, with the retired ones */
#define FAMILY_WEIGHT 200U /* of each operation in a tree that keeps to one family */
#define N_YOUNG_TREES 14U
#define N_YOUNG_OPERATIONS 3U /* in each */
#define BURST_MAX 24U
#define SOLO_MAX 40U
#define SOLO_CHANCE 150U
#define N_CALM_OPERATIONS 240U        /* in a world, after its faults */
#define FEED_LAG_MAX_US (700 * VT_MS) /* as that of the fault */

static operation_fn op_rest;

enum traits { CHANGES = 1, BY_CLIENT = 2, OF_NAMES = 4, OF_BYTES = 8 };

static const struct operation {
    const char *name;
    operation_fn *run;
    unsigned weight, traits;
} operations[] = {
    {"open", op_open, 20, CHANGES | OF_BYTES},
    {"open a directory", op_open_directory, 2, 0},
    {"O_TMPFILE", op_tmpfile, 2, CHANGES},
    {"redirect", op_redirect, 12, CHANGES},
    {"close", op_close, 12, OF_BYTES},
    {"dup", op_dup, 2, 0},
    {"fsync", op_fsync, 5, OF_BYTES},
    {"fsync a directory", op_sync_directory, 2, 0},
    {"sync a mount", op_sync_mount, 1, 0},
    {"read the status", op_read_status, 1, 0},
    {"read", op_read, 24, OF_BYTES},
    {"cat", op_cat, 14, OF_BYTES},
    {"write", op_write, 22, OF_BYTES},
    {"write a deleted file", op_write_orphan, 8, 0},
    {"ftruncate", op_ftruncate, 7, OF_BYTES},
    {"truncate", op_truncate, 3, CHANGES},
    {"fallocate", op_fallocate, 6, OF_BYTES},
    {"copy_file_range", op_copy_range, 12, CHANGES | OF_BYTES},
    {"lseek", op_seek, 4, 0},
    {"mknod or symlink", op_make, 2, CHANGES},
    {"mkdir", op_mkdir, 4, CHANGES},
    {"link", op_link, 7, CHANGES | OF_NAMES},
    {"unlink", op_unlink, 7, CHANGES | OF_NAMES},
    {"rmdir", op_rmdir, 2, CHANGES},
    {"rename", op_rename, 8, CHANGES | OF_NAMES},
    {"rename a directory", op_move_directory, 3, CHANGES},
    {"use an old path", op_use_old_path, 3, CHANGES},
    {"replace", op_replace, 5, CHANGES | OF_NAMES},
    {"list", op_list, 6, 0},
    {"readlink", op_readlink, 6, 0},
    {"stat", op_stat, 14, 0},
    {"fstat", op_fstat, 10, 0},
    {"poll a directory", op_poll_directory, 10, 0},
    {"chmod", op_chmod, 3, CHANGES},
    {"chown", op_chown, 2, CHANGES},
    {"utimens", op_utimens, 3, CHANGES},
    {"set an xattr", op_set_xattr, 4, CHANGES},
    {"read xattrs", op_get_xattr, 4, 0},
    {"access", op_access, 1, 0},
    {"statfs", op_statfs, 1, 0},
    {"lock", op_lock, 8, CHANGES},
    {"unlock", op_unlock, 6, CHANGES},
    {"F_GETLK", op_test_lock, 3, 0},
    {"wait for a lock", op_wait_for_lock, 6, CHANGES},
    {"deadlock", op_deadlock, 1, CHANGES},
    {"rest", op_rest, 1, 0},
    {"GET", op_get, 10, BY_CLIENT},
    {"list keys", op_list_keys, 2, BY_CLIENT},
    {"PUT or append", op_put, 6, BY_CLIENT | CHANGES | OF_BYTES},
    {"DELETE", op_delete, 2, BY_CLIENT | CHANGES},
    {"copy a key", op_copy, 2, BY_CLIENT | CHANGES},
    {"move a key", op_move, 2, BY_CLIENT | CHANGES},
    {"multipart upload", op_upload, 2, BY_CLIENT | CHANGES},
};

#define N_OPERATIONS (sizeof(operations) / sizeof(operations[0]))

/* Each hinders a whole mount, so they follow the faults. */
static operation_fn *const last_operations[] = {
    op_use_old_path_with_late_feed,
    op_use_old_path_in_locked_parent,
    op_follow_holder_with_late_feed,
};

#define N_LAST_OPERATIONS (sizeof(last_operations) / sizeof(last_operations[0]))

/* Has one tree after another. */
struct plot {
    struct tree *tree; /* NULL: none yet */
    struct actor actors[ACTORS_MAX + 1];
    unsigned n_actors; /* on mounts */
    unsigned weights[N_OPERATIONS], total_weight;
    unsigned family; /* of all its trees; 0: each draws one */
    unsigned n_solo; /* operations that are left to the actor below, so that it gets delegations */
    struct actor *soloist;
    bool is_taken;
};

struct forest {
    struct site site;
    struct plot plots[PLOTS_MAX];
    unsigned n_plots, n_trees;
};

static struct tree *newest_tree; /* of all areas */
static unsigned n_huge_writes;   /* that are left */

size_t take_huge_len(void)
{
    if (n_huge_writes == 0)
        return 0;
    n_huge_writes--;
    tally_add(TOPIC_TOTAL, "writes of many MiB", 1);
    return (draw_between(5, 9) << 20) + (chance(500) ? 0 : draw_scale(1, 1U << 20));
}

bool trees_note_discard(const struct session *s, const struct loss *loss)
{
    bool is_explained = false;

    for (struct tree *t = newest_tree; t != NULL; t = t->older)
        if (key_is_internal(loss->key) ||
            span_has_prefix(loss->key, span_str(key_of("%s/", t->dir.text).text)))
            is_explained |= model_note_discard(t, s, loss);
    return is_explained;
}

void trees_note_lapse(const struct session *s)
{
    for (struct tree *t = newest_tree; t != NULL; t = t->older)
        model_note_lapse(t, s);
}

bool trees_have_orphan(const struct session *s)
{
    for (struct tree *t = newest_tree; t != NULL; t = t->older)
        FOR_EACH_HANDLE (h, t)
            if (h->party.session == s && can_write(h) &&
                (h->state >= ORPHANED || h->item == t->victim))
                return true;
    return false;
}

bool trees_have_lost_writes(const struct session *s)
{
    for (struct tree *t = newest_tree; t != NULL; t = t->older)
        FOR_EACH_HANDLE (h, t)
            if (h->party.session == s && can_write(h) && h->state >= ORPHANED &&
                !h->item->has_lost_nothing)
                return true;
    return false;
}

/* --- actors --- */

bool is_cut_off(const struct actor *a)
{
    return world.outage.depth > 0 ||
           (a->program->session != NULL && a->program->session->seat->cut_off.depth > 0);
}

void act_as(struct tree *t, struct actor *a)
{
    t->actor = a;
    t->victim = NULL;
    t->paths = PATHS_CURRENT;
}

void run_with_late_feed(struct tree *t, operation_fn *run)
{
    const struct vt_machine *machine = session_of(t)->seat->machine;
    uint64_t lag_us = draw_between(0, FEED_LAG_MAX_US);

    net_set_stream_lag(machine, lag_us);
    run(t);
    net_set_stream_lag(machine, 0);
    vt_sleep(lag_us);
}

static struct session *draw_session(const struct area *a)
{
    struct session *drawn = NULL;
    unsigned n = 0;

    for (const struct seat *s = world.seats; s < world.seats + world.n_seats; s++)
        if (s->area == a && is_serving(s->session) && draw_between(0, n++) == 0)
            drawn = s->session;
    return drawn;
}

static struct actor actor_on(struct session *s)
{
    return (struct actor){program_new(s),
                          .process =
                              vt_process_new(s != NULL ? s->seat->machine : world.operator, false)};
}

static bool has_descriptors(struct tree *t, const struct actor *a)
{
    FOR_EACH_HANDLE (h, t)
        if (h->actor == a)
            return true;
    return false;
}

static void close_own(struct tree *t)
{
    FOR_EACH_HANDLE (h, t)
        if (h->actor == t->actor)
            close_handle(t, h);
}

struct performance {
    struct tree *tree;
    operation_fn *run;
};

static void perform_here(void *arg)
{
    const struct performance *p = arg;
    struct tree *t = p->tree;

    p->run(t);
    t->actor = t->rival = NULL;
    t->handle = NULL;
    t->victim = NULL;
    t->path_places[0] = t->path_places[1] = 0;
    t->paths = PATHS_CURRENT;
    t->is_doubtful = false;
    vt_wake(&t->watchers);
}

/* A request leaves from the machine of its thread. */
static void perform(struct tree *t, struct actor *a, operation_fn *run)
{
    struct performance p = {t, run};

    t->actor = a;
    t->begun_us = vt_now();
    vt_spawn_in(a->process, "actor", perform_here, &p);
    (void)vt_wait(&t->watchers, VT_NEVER);
}

/* Replaces the actors whose mounts have ended, and now and then one that has no descriptors. */
static bool cast(struct plot *plot, const struct area *area)
{
    for (struct actor *a = plot->actors; a < plot->actors + plot->n_actors; a++) {
        bool is_alive = a->program != NULL && is_serving(a->program->session);
        bool is_busy = plot->tree != NULL && has_descriptors(plot->tree, a);
        bool stays = is_alive && (is_busy || chance(980));
        struct session *s;

        if (!is_alive && is_busy)
            perform(plot->tree, a, close_own);
        if (!stays && (s = draw_session(area)) == NULL)
            return false;
        if (!stays && (!is_alive || s != a->program->session))
            *a = actor_on(s);
    }
    return true;
}

/* --- operations --- */

/* Lets the caches catch up, after which the mount must show exactly the model. */
static void op_rest(struct tree *t)
{
    vt_sleep(CACHE_LAG_US);
    for (unsigned place = 0; place < N_PLACES && !is_cut_off(t->actor); place++) {
        if (place > 0 && (!has_parent(t, place) || t->places[place]->older == NULL))
            continue;
        stat_place(t, place);
        if (is_a(item_at(t, place), S_IFDIR))
            list_place(t, place);
    }
    t->paths = PATHS_CURRENT;
    FOR_EACH_HANDLE (h, t) {
        t->actor = h->actor;
        t->handle = h;
        if (can_read(h) && h->item->type == S_IFREG && !is_cut_off(h->actor))
            read_handle(t, h, 0, 2 * t->len_max);
    }
}

static void close_all(struct tree *t)
{
    FOR_EACH_HANDLE (h, t)
        close_handle(t, h);
}

static struct actor *find_rival(struct plot *plot, const struct actor *a)
{
    for (struct actor *other = plot->actors; other < plot->actors + plot->n_actors; other++)
        if (other->program->session != a->program->session && !is_cut_off(other))
            return other;
    return NULL;
}

/* A failed change retires the tree, so few are tried in an outage, which descriptors outlive. */
static void operate(struct plot *plot)
{
    uint64_t ticket = draw_between(0, plot->total_weight - 1);
    unsigned n_calls = plot->tree->n_calls;
    const struct operation *op = operations;
    struct actor *a;

    for (; ticket >= plot->weights[op - operations]; op++)
        ticket -= plot->weights[op - operations];
    a = &plot->actors[op->traits & BY_CLIENT ? ACTORS_MAX : draw_between(0, plot->n_actors - 1)];
    if (plot->n_solo > 0 && (op->traits & BY_CLIENT))
        return;
    if (plot->n_solo > 0) {
        plot->n_solo--;
        a = plot->soloist;
    } else if (defers_changes(a->program->session) && chance(SOLO_CHANCE)) {
        plot->n_solo = (unsigned)draw_between(SOLO_MAX / 4, SOLO_MAX);
        plot->soloist = a;
    }
    if (is_cut_off(a) && chance(op->traits & CHANGES ? 850 : 500))
        return;
    plot->tree->rival = find_rival(plot, a);
    perform(plot->tree, a, op->run);
    tally_add(TOPIC_WORKLOAD, key_of("trees: %s", op->name).text, plot->tree->n_calls > n_calls);
    /* The next call after a change of names should rather overtake the change feed. */
    if ((!(op->traits & CHANGES) || op->run == op_unlock) && chance(plot->n_solo > 0 ? 30 : 700))
        perform(plot->tree, &plot->actors[ACTORS_MAX], witness_flush);
}

/* --- turns --- */

static void make_root(struct tree *t)
{
    if (takes_effect(
            t, CALL(t, STORES, sys_mkdir(task_of(t), path_at(t, 0).text), "mkdir %s", t->dir.text),
            0))
        model_init(t);
    t->older = newest_tree;
    newest_tree = t;
}

/* Each tree favours some operations and lacks others, so that rare sequences come up. */
static void plant(struct forest *f, struct plot *plot)
{
    unsigned family = plot->family != 0 || chance(800) ? plot->family : OF_BYTES;
    struct tree *t = malloc(sizeof(*t));

    assert(t != NULL);
    *t = (struct tree){.area = f->site.area, key_of("%s%u", f->site.dir.text, f->n_trees++)};
    t->len_max = chance(250) ? draw_between(70U << 10, 300U << 10)
                             : min_u64(world.value_len_max, 400U << 10);
    if (family == OF_NAMES)
        t->len_max = 100;
    plot->total_weight = 0;
    for (unsigned i = 0; i < N_OPERATIONS; i++) {
        unsigned factor = operations[i].run == op_open ? 1 : chance(200) ? 0 : chance(200) ? 4 : 1;

        plot->weights[i] = operations[i].traits & family ? (factor + 2) * FAMILY_WEIGHT
                                                         : factor * operations[i].weight;
        plot->total_weight += plot->weights[i];
    }
    perform(t, &plot->actors[0], make_root);
    plot->tree = t;
}

static void take_turn(struct forest *f, struct plot *plot, uint64_t n_operations)
{
    enum phase phase = world.phase;

    plot->is_taken = true;
    while (n_operations-- > 0 && world.phase == phase && cast(plot, f->site.area)) {
        struct tree *t = plot->tree;

        if (t != NULL)
            model_review(t);
        if (t != NULL && t->state == TREE_ACTIVE) {
            operate(plot);
        } else if (t != NULL) {
            perform(t, plot->actors, close_all);
            plot->tree = NULL;
        } else if (phase > PHASE_FAULTS ||
                   (f->n_trees < TREES_MAX &&
                    ((!is_cut_off(plot->actors) && world.full.depth == 0) || chance(50)))) {
            plant(f, plot);
        }
    }
    plot->is_taken = false;
}

/* Fills the mount's caches while the tree changes. Later calls show if they stay outdated. */
static void peek(struct tree *t, struct program *p)
{
    unsigned place = t->focus[chance(300)];
    struct buf names = {0};

    if (place == 0 || chance(600))
        (void)do_stat(p, key_at(t, place).text, &(struct file_info){0});
    else
        (void)do_list(p, key_at(t, parent_of(place)).text, &names);
    buf_fini(&names);
}

static void step(void *model, struct program *p)
{
    struct forest *f = model;
    struct plot *plot = &f->plots[draw_between(0, f->n_plots - 1)];

    if (!plot->is_taken)
        take_turn(f, plot, draw_scale(2, BURST_MAX));
    else if (plot->tree != NULL)
        (p->session != NULL ? peek : audit_focus)(plot->tree, p);
}

/* --- the beginning and the end --- */

static void set_up(void *model, struct program *p)
{
    struct forest *f = model;
    unsigned n_programs = 0;

    (void)p;
    for (const struct seat *s = world.seats; s < world.seats + world.n_seats; s++)
        n_programs += s->area == f->site.area ? s->n_programs : 0;
    f->n_plots = (unsigned)min_u64(draw_between(1, 2) + n_programs / 3, PLOTS_MAX);
    for (struct plot *plot = f->plots; plot < f->plots + f->n_plots; plot++) {
        plot->n_actors = (unsigned)draw_between(2, ACTORS_MAX);
        plot->actors[ACTORS_MAX] = actor_on(NULL);
    }
    for (unsigned i = 0; i < N_OPERATIONS; i++)
        tally_add(TOPIC_WORKLOAD, key_of("trees: %s", operations[i].name).text, 0);
    n_huge_writes = !faults_include(SLOWS_TRANSFERS) && chance(100) ? 2 : 0;
    requests_set_up();
}

static void read_all(struct tree *t)
{
    unsigned first = (unsigned)draw_between(0, N_NAMES - 1);

    for (unsigned i = 0; i < N_NAMES; i++) {
        unsigned place = child_of(0, (first + i) % N_NAMES);

        if (t->places[place]->older != NULL)
            cat_place(t, place);
    }
}

/*
 * One mount makes the first names, and mostly the other changes them. Reading them all after a
 * change both tests the caches, and fills them for the next.
 */
static void grow_young_tree(struct forest *f, struct plot *plot)
{
    struct actor *reader = &plot->actors[0];
    struct tree *t;

    plant(f, plot);
    plot->n_solo = 0;
    t = plot->tree;
    for (unsigned i = 0; i < 2 && t->state == TREE_ACTIVE; i++)
        perform(t, reader, i == 0 || chance(500) ? op_redirect : op_link);
    for (unsigned i = 0; i < N_YOUNG_OPERATIONS && t->state == TREE_ACTIVE; i++) {
        operate(plot);
        model_review(t);
        if (chance(800))
            perform(t, reader, read_all);
    }
    perform(t, plot->actors, close_all);
}

/*
 * A mount stops caching a name once that has misled it, so old trees have few stale names. Here two
 * mounts therefore work on the names of one short-lived tree after another.
 */
static void grow_young_trees(struct forest *f)
{
    struct session *a = draw_session(f->site.area), *b = draw_session(f->site.area);
    struct plot *plot = &f->plots[0];

    for (unsigned i = 0; i < ACTORS_MAX && a == b; i++)
        b = draw_session(f->site.area);
    if (a == b || f->site.area->kind != AREA_SHARED)
        return;
    plot->family = OF_NAMES;
    plot->n_actors = ACTORS_MAX;
    for (unsigned i = 0; i < ACTORS_MAX; i++)
        plot->actors[i] = actor_on(i == 0 ? a : b);
    for (unsigned i = 0; i < N_YOUNG_TREES && is_serving(a) && is_serving(b); i++)
        grow_young_tree(f, plot);
    for (unsigned i = 0; i < N_LAST_OPERATIONS && is_serving(a) && is_serving(b); i++) {
        plant(f, plot);
        plot->tree->rival = find_rival(plot, plot->actors);
        perform(plot->tree, plot->actors, last_operations[i]);
    }
}

static void finish(void *model)
{
    struct forest *f = model;

    for (struct plot *plot = f->plots; plot < f->plots + f->n_plots; plot++) {
        take_turn(f, plot, N_CALM_OPERATIONS / world.n_areas / f->n_plots);
        if (plot->tree != NULL)
            perform(plot->tree, plot->actors, close_all);
    }
    grow_young_trees(f);
}

/* Snapshots, backups and the last mount read all trees. Others take a sample. */
static void check(void *model, struct program *p)
{
    const struct forest *f = model;

    if (p->copy == NULL && p->session == NULL) {
        step(model, p);
        return;
    }
    for (struct tree *t = newest_tree; t != NULL; t = t->older) {
        if (t->area != f->site.area)
            continue;
        if (world.phase == PHASE_UNMOUNT) {
            model_review(t);
            vt_sleep(1);
        }
        if (p->copy != NULL || world.phase == PHASE_UNMOUNT || chance(300))
            audit_tree(t, p);
    }
}

static void read_attributes(struct tree *t)
{
    for (unsigned place = 0; place < N_PLACES; place++) {
        if (item_at(t, place) == NULL)
            continue;
        stat_place(t, place);
        read_xattrs(t, place);
        if (is_a(item_at(t, place), S_IFDIR))
            list_place(t, place);
    }
}

static void check_at_end(void *model, struct program *p)
{
    struct forest *f = model;
    struct actor checker = {p, .process = vt_process()};
    struct tree bucket = {.area = f->site.area};

    for (struct tree *t = newest_tree; t != NULL; t = t->older) {
        if (t->area == f->site.area && t->state == TREE_RETIRED)
            audit_instant(t, p);
        if (t->area == f->site.area && t->state != TREE_DAMAGED)
            perform(t, &checker, read_attributes);
    }
    check_reported_losses();
    perform(&bucket, &f->plots[0].actors[ACTORS_MAX], abort_uploads);
    net_response_fini(&bucket.response);
}

const struct workload trees = {"trees", ANY_AREA, sizeof(struct forest), set_up, step,
                               step,    check,    check_at_end,          finish};
