/* controller.c - a watch only says which objects to look at. Each pass reads its object anew. */
#include "csi/provisioner/controller.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/minmax.h"
#include "csi/kube/event.h"
#include "csi/kube/watch.h"
#include "csi/provisioner/holders.h"
#include "csi/provisioner/queue.h"
#include "csi/provisioner/rules.h"

#define RECONNECT_MIN_MS 200U
#define RECONNECT_MAX_MS 10000U

#define N_THREADS 9U
#define WATCHER 0U /* the other threads are workers */

static_assert(QUEUE_WAIT_MS == HOLDERS_PERIOD_MS, "a waiting pass checks the holders");

struct thread {
    struct controller *controller;
    struct kube *kube;
    pthread_t id;
};

struct controller {
    struct controller_opts opts;
    enum kube_kind kind;
    struct queue *queue;
    struct thread threads[N_THREADS];
    unsigned n_started;
};

static bool stops_within(const struct controller *c, uint64_t ms)
{
    return poll(&(struct pollfd){.fd = c->opts.kube.stop_fd, .events = POLLIN}, 1, (int)ms) > 0;
}

/* --- the watcher --- */

static int notice(void *arg, const json_t *object)
{
    struct controller *c = arg;
    bool needs_work = c->kind == KUBE_CLAIM ? claim_need(object) != CLAIM_NEEDS_NOTHING
                                            : volume_need(object) != VOLUME_NEEDS_NOTHING;

    return needs_work ? queue_add(c->queue, kube_name_of(object)) : 0;
}

static void list_and_watch(struct controller *c)
{
    struct kube_watch watch = {.kind = c->kind, .visit = notice, .arg = c};
    const char *kind = c->kind == KUBE_CLAIM ? "claims" : "volumes";
    struct err why = {"out of memory"};
    int err = kube_list(c->threads[WATCHER].kube, &watch, &why);

    if (err == 0)
        log_event(EVENT_WATCHING, "kind=%s", kind);
    while (err == 0) {
        err = kube_watch(c->threads[WATCHER].kube, &watch, &why);
        if (err == 0 && stops_within(c, RECONNECT_MIN_MS))
            err = -EINTR;
    }
    if (err != -EINTR && err != -ESTALE)
        log_event(EVENT_WATCH_FAILED, "kind=%s error=%s", kind, log_text(why.msg));
    kube_watch_fini(&watch);
}

static void *run_watcher(void *arg)
{
    struct controller *c = ((struct thread *)arg)->controller;
    uint64_t delay_ms = 0;

    while (!stops_within(c, delay_ms)) {
        uint64_t began_us = clock_now_us();

        list_and_watch(c);
        if (delay_ms == 0 || (clock_now_us() - began_us) / 1000 > RECONNECT_MAX_MS)
            delay_ms = RECONNECT_MIN_MS;
        else
            delay_ms = min_u64(2 * delay_ms, RECONNECT_MAX_MS);
    }
    return NULL;
}

/* --- the workers --- */

static void report_failure(struct reconcile_pass *p, struct kube_name name, int err)
{
    if (p->why.msg[0] == '\0' || err == -ENOMEM)
        err_set(&p->why, err, "%s", strerror(-err));
    if (err == -EHOSTDOWN)
        err_wrap(&p->why, err, "the kvfs cluster is unavailable");
    else if (err == -ENOSPC)
        err_wrap(&p->why, err, "the kvfs cluster is full");
    else if (err == -EACCES)
        err_wrap(&p->why, err, "the provisioner needs an admin token of kvfs");
    if (p->failure != EVENT_NONE)
        kube_report(p->kube, p->object, p->failure, err, p->why.msg);
    else
        log_event(EVENT_REQUEST_FAILED, "namespace=%s name=%s error=%s", log_text(name.space),
                  log_text(name.name), log_text(p->why.msg));
}

static enum work_result run_pass(void *arg, struct kube_name name, struct buf *memory)
{
    const struct thread *t = arg;
    const struct controller *c = t->controller;
    struct reconcile_pass p = {.kube = t->kube,
                               .cluster = c->opts.cluster,
                               .prefix = c->opts.prefix,
                               .kvfs = c->opts.kvfs,
                               .observations = memory};
    int err = kube_get(p.kube, c->kind, name, &p.object, &p.why);
    enum work_result result = WORK_DONE;

    if (err == -ENOENT)
        return WORK_DONE;
    if (err == 0)
        err = c->kind == KUBE_CLAIM ? reconcile_claim(&p) : reconcile_volume(&p);
    if (err == HOLDERS_UNDECIDED)
        result = WORK_WAITING;
    else if (err < 0)
        result = err == -ESTALE || err == -EINPROGRESS ? WORK_UNFINISHED : WORK_FAILED;
    if (result == WORK_FAILED && !stops_within(c, 0))
        report_failure(&p, name, err);
    json_decref(p.object);
    return result;
}

static void *run_worker(void *arg)
{
    struct thread *t = arg;

    queue_run(t->controller->queue, run_pass, t);
    return NULL;
}

/* --- start and stop --- */

int controller_new(const struct controller_opts *opts, enum kube_kind kind, struct controller **out,
                   struct err *why)
{
    struct controller *c = malloc(sizeof(*c));
    int err;

    if (c == NULL)
        return -ENOMEM;
    *c = (struct controller){.opts = *opts, .kind = kind};
    err = queue_new(&c->queue);
    for (unsigned i = 0; err == 0 && i < N_THREADS; i++) {
        c->threads[i].controller = c;
        err = kube_new(&opts->kube, &c->threads[i].kube, why);
    }
    if (err < 0)
        controller_free(c);
    else
        *out = c;
    return err;
}

int controller_start(struct controller *c)
{
    for (unsigned i = 0; i < N_THREADS; i++) {
        struct thread *t = &c->threads[i];
        int code = pthread_create(&t->id, NULL, i == WATCHER ? run_watcher : run_worker, t);

        if (code != 0)
            return -code;
        (void)pthread_setname_np(t->id, i == WATCHER ? "kube-watcher" : "kube-worker");
        c->n_started++;
    }
    return 0;
}

void controller_free(struct controller *c)
{
    if (c == NULL)
        return;
    if (c->queue != NULL)
        queue_stop(c->queue);
    for (unsigned i = 0; i < N_THREADS; i++) {
        if (i < c->n_started)
            pthread_join(c->threads[i].id, NULL);
        kube_free(c->threads[i].kube);
    }
    queue_free(c->queue);
    free(c);
}
