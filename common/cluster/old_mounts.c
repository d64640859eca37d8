/* old_mounts.c - Only for 0.11.0: takes and reads the locks of a tree's prefixes. */
#include "common/cluster/old_mounts.h"

#include <semaphore.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/log.h"
#include "common/lock/keys.h"

#define PAUSE_NS 100000000 /* between two tries */
#define GRACE_US 1000000U  /* time for a holder that was just unmounted to report closing */
#define RELEASE_US 2000000U
#define RELEASE_STEP_NS 1000000

struct old_mounts_bar {
    struct old_mounts_opts opts;
    struct lock_manager *manager;
    struct fence fence;
    char host[LOCK_HOST_LEN_MAX + 1];
    struct loop_job run;
    atomic_bool is_interrupted;
};

/* --- taking --- */

struct attempt {
    struct lock_request rq;
    sem_t done;
    int err;
};

static void on_decided(struct lock_request *rq, int err)
{
    struct attempt *a = container_of(rq, struct attempt, rq);

    a->err = err;
    sem_post(&a->done);
}

/* Waits for the result, which is as for lock_submit(). *l becomes the lock that is in the way. */
static int try_lock(struct old_mounts_bar *b, struct span prefix, struct lock *l)
{
    struct attempt a = {.rq = {.op = LOCK_OP_TRY,
                               .file = hash_xxh3(prefix),
                               .key = span_str(TREE_LOCK_KEY),
                               .lock = *l,
                               .done = on_decided}};
    int err;

    sem_init(&a.done, 0, 0);
    err = lock_submit(b->manager, &a.rq);
    if (err == -EINPROGRESS) {
        while (sem_wait(&a.done) < 0)
            continue;
        err = a.err;
    }
    sem_destroy(&a.done);
    *l = a.rq.conflict;
    return err;
}

static int name_holder(struct span prefix, const struct lock *holder, struct err *why)
{
    struct buf path = {0};

    buf_u8(&path, '/');
    buf_add_span(&path, prefix);
    err_set(why, -EBUSY,
            "process %u on %s has a write-behind mount %s %s, and its release cannot share a tree",
            holder->pid, log_text(holder->host), holder->type == LOCK_SHARED ? "below" : "of",
            log_quote(path.data, path.len));
    buf_fini(&path);
    return -EBUSY;
}

/* Repeated tries revoke the lease of a holder that is silent. */
static int lock_prefix(struct old_mounts_bar *b, struct span prefix, struct lock own,
                       struct err *why)
{
    uint64_t grace_end_us = clock_now_us() + GRACE_US;
    struct lock holder = {.flags = LOCK_FLOCK, .end = LOCK_EOF};
    bool is_logged = false;
    int err;

    if (b->opts.inherited_lease != 0) /* that worker may have locked it all */
        (void)try_lock(b, prefix, &holder);
    for (holder = own; (err = try_lock(b, prefix, &holder)) == -EAGAIN; holder = own) {
        (void)name_holder(prefix, &holder, why);
        if (b->is_interrupted || b->opts.is_interrupted())
            return err_wrap(why, -EINTR, "interrupted");
        if (clock_now_us() > grace_end_us) {
            if (!(holder.flags & LOCK_CLOSING) &&
                lock_manager_saw_renewal(b->manager, holder.lease))
                return -EBUSY;
            if (!is_logged)
                log_event(EVENT_WAITING_FOR_TREE, "host=%s pid=%u state=%s", log_text(holder.host),
                          holder.pid, holder.flags & LOCK_CLOSING ? "closing" : "silent");
            is_logged = true;
        }
        (void)nanosleep(&(struct timespec){.tv_nsec = PAUSE_NS}, NULL);
    }
    if (err == 0)
        return 0;
    return err_set(why, err, "locking the tree: %s",
                   err == -ENOLCK ? "too many write-behind mounts" : strerror(-err));
}

int old_mounts_bar(struct old_mounts_bar *b, struct err *why)
{
    struct span tree = b->opts.tree;
    uint64_t byte = client_options(cluster_unfenced_client(b->opts.cluster))->holder >> 2;
    struct lock own = {.flags = LOCK_FLOCK, .start = byte, .end = byte, .pid = (uint32_t)getpid()};
    int err = 0;

    for (size_t len = 0; err == 0 && len <= tree.len; len++) {
        own.type = len == tree.len ? LOCK_EXCLUSIVE : LOCK_SHARED;
        if (len == 0 || tree.data[len - 1] == '/')
            err = lock_prefix(b, span_of(tree.data, len), own, why);
    }
    return err;
}

/* --- lifetime --- */

static void run(struct loop_job *job)
{
    lock_manager_run(container_of(job, struct old_mounts_bar, run)->manager);
}

static void wake(void *arg)
{
    struct old_mounts_bar *b = arg;

    (void)cluster_post(b->opts.cluster, &b->run);
}

int old_mounts_new(const struct old_mounts_opts *opts, struct old_mounts_bar **out)
{
    struct old_mounts_bar *b = calloc(1, sizeof(*b));
    struct lock_manager_opts manager = {.client = cluster_unfenced_client(opts->cluster),
                                        .lease_ms = opts->lease_ms,
                                        .never_delegates = true,
                                        .wake = wake,
                                        .arg = b};

    if (b == NULL)
        return -ENOMEM;
    b->opts = *opts;
    b->run.fn = run;
    (void)gethostname(b->host, sizeof(b->host));
    manager.fence = &b->fence;
    manager.host = b->host;
    if (lock_manager_new(&manager, &b->manager) < 0) {
        free(b);
        return -ENOMEM;
    }
    lock_manager_adopt_lease(b->manager, opts->inherited_lease);
    *out = b;
    return 0;
}

struct lock_manager *old_mounts_manager(struct old_mounts_bar *b)
{
    return b->manager;
}

void old_mounts_interrupt(struct old_mounts_bar *b)
{
    if (b != NULL)
        b->is_interrupted = true;
}

void old_mounts_admit(struct old_mounts_bar *b)
{
    uint64_t until_us = clock_now_us() + RELEASE_US;

    if (b == NULL)
        return;
    lock_manager_drain(b->manager);
    while (!lock_manager_is_drained(b->manager) && clock_now_us() < until_us)
        (void)nanosleep(&(struct timespec){.tv_nsec = RELEASE_STEP_NS}, NULL);
}

void old_mounts_stop(struct old_mounts_bar *b, void (*idle)(void *arg), void *arg)
{
    if (b == NULL)
        idle(arg);
    else
        lock_manager_stop(b->manager, idle, arg);
}

void old_mounts_free(struct old_mounts_bar *b)
{
    if (b != NULL)
        lock_manager_free(b->manager);
    free(b);
}

/* --- other mounts' locks --- */

struct survey {
    struct cluster *cluster;
    struct span tree;
    uint32_t timeout_ms;
    tree_lock_visit_fn *visit;
    void *arg;
};

/* -ENOENT: there is no such table or lease. The caller frees *out, even after an error. */
static int read_by_id(const struct survey *s, struct span class, uint64_t id,
                      struct read_result *out)
{
    struct lock_key room;
    struct read_args args = {.key = lock_key_make(class, id, &room),
                             .want_value = true,
                             .length = READ_ALL,
                             .timeout_ms = s->timeout_ms,
                             .caching = CACHE_NEVER};
    int err = cluster_read(s->cluster, &args, NULL, out);

    return err < 0 || record_is_live(&out->rec.rec) ? err : -ENOENT;
}

/* A lock stays in its table for a while after its lease was revoked. */
static int visit_if_leased(const struct survey *s, struct span prefix, const struct lock *l)
{
    struct read_result lease = {0};
    int err = read_by_id(s, LOCK_LEASE_PREFIX, l->lease, &lease);

    read_result_fini(&lease);
    if (err < 0)
        return err == -ENOENT ? 0 : err;
    return s->visit(s->arg, prefix, l);
}

static int visit_level(const struct survey *s, struct span prefix)
{
    struct read_result res = {0};
    struct lock_table table = {0};
    int err = read_by_id(s, LOCK_TABLE_PREFIX, hash_xxh3(prefix), &res);

    if (err == 0)
        err = lock_table_decode(value_span(res.value), &table);
    for (size_t i = 0; err == 0 && i < table.n; i++) {
        const struct lock *l = &table.locks[i];

        if (l->wait_id == 0 && (l->type == LOCK_EXCLUSIVE || prefix.len == s->tree.len))
            err = visit_if_leased(s, prefix, l);
    }
    lock_table_fini(&table);
    read_result_fini(&res);
    return err == -ENOENT ? 0 : err;
}

int tree_locks_visit(struct cluster *c, struct span tree, uint32_t timeout_ms,
                     tree_lock_visit_fn *visit, void *arg)
{
    struct survey s = {c, tree, timeout_ms, visit, arg};
    int err = visit_level(&s, tree);

    while (err == 0 && tree.len > 0) {
        tree = key_parent(tree);
        err = visit_level(&s, tree);
    }
    return err;
}
