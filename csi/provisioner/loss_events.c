/*
 * loss_events.c - polls the records, and removes each once Kubernetes has its event. A record that
 * matches no volume stays, because another Kubernetes may share the prefix.
 */
#include "csi/provisioner/loss_events.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/base/log.h"
#include "csi/kube/event.h"
#include "csi/kube/watch.h"

#define PERIOD_MS 3000
#define LEFTOVERS_PERIOD_US 60000000U

struct loss {
    char handle[VOLUME_HANDLE_LEN_MAX + 1], worker[LEDGER_WORKER_LEN_MAX + 1];
    uint64_t seq, id;
    struct err text;
    bool has_event;
};

struct loss_events {
    struct ledger ledger;
    struct kube *kube;
    int stop_fd;
    pthread_t thread;

    /* Only the thread uses these: */
    struct buf losses;     /* of struct loss */
    uint64_t leftovers;    /* the sum of the ids of the records that the last attempt has left */
    uint64_t leftovers_us; /* when those alone justify another attempt */
};

static struct loss *next_loss(const struct loss_events *e, const struct loss *after)
{
    struct loss *all = (void *)e->losses.data;
    size_t i = after != NULL ? (size_t)(after - all) + 1 : 0;

    return i < e->losses.len / sizeof(*all) ? &all[i] : NULL;
}

static int collect(void *arg, struct ledger_key key, struct ledger_entry *entry)
{
    struct loss_events *e = arg;
    struct loss l = {.seq = entry->seq};

    buf_u8(&entry->text, 0);
    if (entry->text.err < 0)
        return entry->text.err;
    (void)snprintf(l.handle, sizeof(l.handle), "%s", key.handle);
    (void)snprintf(l.worker, sizeof(l.worker), "%s", key.worker);
    err_set(&l.text, 0, "%s", (const char *)entry->text.data);
    l.id = hash_fmix64(hash_fnv1a(span_str(l.worker)) + (uint64_t)entry->mtime_ns + l.seq);
    buf_add(&e->losses, &l, sizeof(l));
    return e->losses.err;
}

/* The users of a namespace see the events of its claims, but not those of volumes. */
static json_t *subject_of(const json_t *volume)
{
    bool is_bound = kube_is(volume, "status.phase", "Bound");

    return json_pack("{s:s, s:O*}", "kind", is_bound ? "PersistentVolumeClaim" : "PersistentVolume",
                     "metadata", kube_member(volume, is_bound ? "spec.claimRef" : "metadata"));
}

static int report(void *arg, const json_t *volume)
{
    struct loss_events *e = arg;

    for (struct loss *l = NULL; (l = next_loss(e, l)) != NULL;) {
        json_t *subject;

        if (!kube_is(volume, "spec.csi.driver", CSI_DRIVER_NAME) ||
            !kube_is(volume, "spec.csi.volumeHandle", l->handle))
            continue;
        subject = subject_of(volume);
        if (subject == NULL)
            return -ENOMEM;
        if (kube_report_incident(e->kube, subject, EVENT_VOLUME_DATA_LOST, l->id, l->text.msg) == 0)
            l->has_event = true;
        json_decref(subject);
    }
    return 0;
}

static uint64_t sum_unreported(const struct loss_events *e)
{
    uint64_t sum = 0;

    for (const struct loss *l = NULL; (l = next_loss(e, l)) != NULL;)
        sum += l->has_event ? 0 : l->id;
    return sum;
}

static int forward(struct loss_events *e, struct err *why)
{
    struct kube_watch volumes = {.kind = KUBE_VOLUME, .visit = report, .arg = e};
    int err;

    buf_clear(&e->losses);
    err = ledger_visit(&e->ledger, LEDGER_LOSS, NULL, collect, e, why);
    if (err < 0 || e->losses.len == 0 ||
        (sum_unreported(e) == e->leftovers && clock_now_us() < e->leftovers_us))
        return err;
    err = kube_list(e->kube, &volumes, why);
    kube_watch_fini(&volumes);
    if (err < 0)
        return err;
    e->leftovers = sum_unreported(e);
    e->leftovers_us = clock_now_us() + LEFTOVERS_PERIOD_US;
    for (const struct loss *l = NULL; (l = next_loss(e, l)) != NULL;) {
        if (l->has_event) /* after a failure, the next attempt updates the same event */
            (void)ledger_remove(&e->ledger, (struct ledger_key){LEDGER_LOSS, l->handle, l->worker},
                                l->seq, NULL);
    }
    return 0;
}

static void *run(void *arg)
{
    struct loss_events *e = arg;
    struct pollfd stop = {.fd = e->stop_fd, .events = POLLIN};
    int logged_err = 0;

    while (poll(&stop, 1, PERIOD_MS) <= 0) {
        struct err why = {"out of memory"};
        int err = forward(e, &why);

        if (err < 0 && err != logged_err && poll(&stop, 1, 0) <= 0)
            log_event(EVENT_WATCH_FAILED, "kind=losses error=%s", log_text(why.msg));
        logged_err = err;
    }
    return NULL;
}

int loss_events_new(const struct controller_opts *opts, struct loss_events **out, struct err *why)
{
    struct loss_events *e = calloc(1, sizeof(*e));
    int err;

    if (e == NULL)
        return -ENOMEM;
    e->ledger = (struct ledger){.cluster = opts->cluster, .prefix = opts->prefix};
    e->stop_fd = opts->kube.stop_fd;
    err = kube_new(&opts->kube, &e->kube, why);
    if (err == 0)
        err = -pthread_create(&e->thread, NULL, run, e);
    if (err < 0) {
        kube_free(e->kube);
        free(e);
        return err;
    }
    (void)pthread_setname_np(e->thread, "loss-events");
    *out = e;
    return 0;
}

void loss_events_free(struct loss_events *e)
{
    if (e == NULL)
        return;
    pthread_join(e->thread, NULL);
    kube_free(e->kube);
    buf_fini(&e->losses);
    free(e);
}
