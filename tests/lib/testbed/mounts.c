/* mounts.c - two mounts of one testbed, without a kernel. */
#include "tests/lib/testbed/mounts.h"

#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "common/base/transition.h"
#include "common/host/budgets.h"
#include "fs/cache/feeding.h"

#define POLL_US 20
#define BEHIND_DELAY_MS 60000u /* so that only barriers store the changes */

static void mount_one(struct world *w, struct mounted *m, const char *subdir, bool write_behind)
{
    struct fs_opts opts = {.cluster =
                               (write_behind ? testbed_connect_holder : testbed_connect)(w->bed),
                           .subdir = span_str(subdir),
                           .defaults.umask = 022,
                           .policy = policy_of(write_behind ? MOUNT_WRITE_BEHIND : MOUNT_DEFAULT),
                           .writeback.timeout_ms = TESTBED_TIMEOUT_MS};

    m->cluster = opts.cluster;
    assert_int_equal(fs_new(&opts, &m->fs), 0);
    caller_begin(w->callers, CALL_NONE, 0, 0, 0, &m->root);
    caller_begin(w->callers, CALL_NONE, 10, 20, 0, &m->user);
}

static struct world *world_new(unsigned n_nodes, bool write_behind)
{
    struct world *w = calloc(1, sizeof(*w));

    assert_non_null(w);
    checks_invariants = true;
    w->bed = testbed_new(n_nodes, MOUNTS_VALUE_MAX);
    assert_int_equal(callers_new(&w->callers), 0);
    if (write_behind)
        testbed_put(w->bed, MOUNTS_DELEGATED, "");
    mount_one(w, &w->a, write_behind ? MOUNTS_DELEGATED : "", write_behind);
    mount_one(w, &w->b, write_behind ? MOUNTS_DELEGATED : "", false);
    return w;
}

int mounts_setup(void **state)
{
    *state = world_new(TESTBED_NODES_MAX, false);
    return 0;
}

int mounts_setup_one_node(void **state)
{
    *state = world_new(1, false);
    return 0;
}

int mounts_setup_write_behind(void **state)
{
    struct world *w = world_new(TESTBED_NODES_MAX, true);
    struct keycache_opts opts = {.defers_changes = true,
                                 .tree = span_str(MOUNTS_DELEGATED),
                                 .delay_ms = BEHIND_DELAY_MS,
                                 .clean_bytes_max = memory_budget(MEMORY_KEY_CACHE),
                                 .changed = cache_on_change,
                                 .diverged = feeding_on_diverged,
                                 .arg = fs_inodes(w->a.fs),
                                 .setback = file_on_setback,
                                 .identified = file_on_identified,
                                 .unstored = file_on_unstored,
                                 .files_arg = w->a.fs};

    assert_int_equal(cluster_start_keycache(w->a.cluster, opts), 0);
    testbed_follow(w->bed);
    keycache_note_live(cluster_keycache(w->a.cluster), true);
    cache_on_live(fs_inodes(w->a.fs), true);
    testbed_delegate(w->bed, w->a.cluster, MOUNTS_DELEGATED);
    *state = w;
    return 0;
}

static void unmount_one(struct mounted *m)
{
    caller_end(&m->root);
    caller_end(&m->user);
    fs_free(m->fs);
}

int mounts_teardown(void **state)
{
    struct world *w = *state;

    testbed_stop(w->bed);
    unmount_one(&w->a);
    unmount_one(&w->b);
    callers_free(w->callers);
    testbed_free(w->bed);
    free(w);
    return 0;
}

struct handle *mounted_create(struct mounted *m, const char *name, uint32_t mode, int flags,
                              uint64_t *id)
{
    struct fs_entry e;
    struct handle *h;

    assert_int_equal(fs_create(m->fs, &m->root, 1, name, mode, O_RDWR | O_CREAT | flags, &e, &h),
                     0);
    if (id != NULL)
        *id = e.id;
    return h;
}

struct handle *mounted_open(struct mounted *m, const char *name, int flags, uint64_t *id)
{
    struct fs_entry e;
    struct handle *h;
    int err = -ESTALE;

    for (unsigned i = 0; err == -ESTALE && i < 2; i++) { /* as the kernel does */
        assert_int_equal(fs_lookup(m->fs, &m->root, 1, name, &e), 0);
        err = fs_open(m->fs, &m->root, e.id, flags, &h);
    }
    assert_int_equal(err, 0);
    if (id != NULL)
        *id = e.id;
    return h;
}

void mounted_write(struct mounted *m, struct handle *h, uint64_t off, const char *text)
{
    assert_int_equal(fs_write(m->fs, &m->root, h, off, span_str(text), false), 0);
}

void mounted_close(struct mounted *m, struct handle *h)
{
    assert_int_equal(fs_flush(m->fs, &m->root, h), 0);
    assert_int_equal(fs_release(m->fs, &m->root, h), 0);
}

struct handle *mounted_overwrite(struct mounted *m, const char *name)
{
    struct fs_entry e;

    if (fs_lookup(m->fs, &m->root, 1, name, &e) == -ENOENT)
        return mounted_create(m, name, 0644, O_TRUNC, NULL);
    return mounted_open(m, name, O_RDWR | O_TRUNC, NULL);
}

void mounted_put(struct mounted *m, const char *name, const char *text)
{
    struct handle *h = mounted_overwrite(m, name);

    mounted_write(m, h, 0, text);
    mounted_close(m, h);
}

/* --- threads that wait in the core --- */

struct waiting {
    struct list link;
    pthread_t thread;
};

static struct list all_waiting = {&all_waiting, &all_waiting};

__typeof__(caller_wait_step) __real_caller_wait_step, __wrap_caller_wait_step;
void __wrap_caller_wait_step(pthread_cond_t *cond, pthread_mutex_t *lock)
{
    struct waiting me = {.thread = pthread_self()};

    list_insert(&all_waiting, &me.link);
    __real_caller_wait_step(cond, lock);
    list_remove(&me.link);
}

static bool is_waiting(pthread_t thread)
{
    bool is = false;

    for (struct list *l = all_waiting.next; l != &all_waiting; l = l->next)
        is |= pthread_equal(container_of(l, struct waiting, link)->thread, thread) != 0;
    return is;
}

bool ended_early(pthread_t thread)
{
    while (pthread_tryjoin_np(thread, NULL) != 0) {
        if (is_waiting(thread))
            return false;
        vt_sleep(POLL_US);
    }
    return true;
}

void side_call_begin(void *call)
{
    struct side_call *c = call;

    assert_int_equal(pthread_create(&c->thread, NULL, c->fn, c->arg), 0);
    c->state = ended_early(c->thread) ? SIDE_ENDED : SIDE_WAITING;
}

bool side_call_end(struct side_call *call)
{
    if (call->state == SIDE_WAITING) {
        assert_int_equal(pthread_join(call->thread, NULL), 0);
        call->state = SIDE_ENDED;
    }
    return call->state == SIDE_ENDED;
}

uint64_t mounted_id(struct mounted *m, uint64_t parent, const char *name)
{
    struct fs_entry e;

    assert_int_equal(fs_lookup(m->fs, &m->root, parent, name, &e), 0);
    return e.id;
}

void assert_holds(struct world *w, const char *key, const char *want)
{
    struct span value;

    assert_int_equal(testbed_get(w->bed, key, &value), want != NULL);
    assert_true(want == NULL || span_eq(value, span_str(want)));
}
