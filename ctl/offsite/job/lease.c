/* lease.c - each step is one conditional write of the table, and is safe to repeat. */
#include "ctl/offsite/job/lease.h"

#include <poll.h>
#include <stdio.h>
#include <sys/random.h>
#include <unistd.h>

#include "common/base/private_errors.h"
#include "ctl/base/output.h"
#include "ctl/base/stop.h"

#define RENEWAL_MS 3000U
#define WATCH_MS 1000U
#define N_WATCHES_TO_EXPIRY 30U
#define LOST_TEXT "another run has taken over the repository, or the job was disabled"

/* --- holding --- */

struct step {
    const struct run_lease *lease;
    uint64_t now_us;
    const struct snap *saved; /* to record, or NULL */
    const char *failure;      /* unless NULL, the lease ends */
};

static int apply_step(void *ctx, struct backup_table *t, struct backup_job *entry)
{
    const struct step *s = ctx;

    (void)t;
    if (entry->run.id != s->lease->id)
        return LEASE_IS_LOST;
    entry->run.n_renewals++;
    entry->run.renewed_us = s->now_us;
    if (s->saved != NULL) {
        entry->n_good_runs = s->lease->n_good_runs + 1;
        entry->last_good.taken_us = s->saved->time_us;
        entry->last_good.n_keys = s->saved->n_keys;
        entry->last_good.n_bytes = s->saved->n_bytes;
    }
    if (s->failure != NULL) {
        entry->failure = span_str(s->failure);
        entry->run = (struct backup_run){0};
    }
    return 0;
}

static int take_step(struct step s, struct err *err)
{
    int rc;

    s.now_us = cluster_now(s.lease->job->cluster).now_us;
    rc = offsite_change(s.lease->job, apply_step, &s, err);
    return rc == LEASE_IS_LOST ? err_set(err, rc, LOST_TEXT) : rc;
}

/* An outage does not end the run: nobody else can take the lease then either. */
static void *renew(void *lease)
{
    const struct run_lease *l = lease;

    for (unsigned n = 1; !l->is_ending; n++) {
        if (n % (RENEWAL_MS / STOP_POLL_MS) == 0 &&
            take_step((struct step){.lease = l}, NULL) == LEASE_IS_LOST)
            stop_request(LOST_TEXT);
        (void)poll(NULL, 0, STOP_POLL_MS);
    }
    return NULL;
}

int run_lease_record_backup(const struct run_lease *l, const struct snap *saved, struct err *err)
{
    return take_step((struct step){l, .saved = saved}, err);
}

int run_lease_end(struct run_lease *l, const char *failure, struct err *err)
{
    l->is_ending = true;
    pthread_join(l->renewer, NULL);
    return take_step((struct step){l, .failure = failure}, err);
}

/* --- acquiring --- */

struct holder {
    uint64_t id, n_renewals;
    bool has_same_prefix;
    char host[HOST_NAME_MAX + 1];
};

struct attempt {
    struct run_lease *lease;
    uint64_t now_us;
    struct holder expired; /* id 0: none */
    struct holder found;   /* after -EBUSY */
};

static bool is_in_the_way(const struct backup_job *other, const struct backup_job *entry,
                          const struct run_lease *l)
{
    return other->run.id != 0 && other->run.id != l->id &&
           (other == entry || other->run.repository == l->job->repository.id);
}

static int acquire(void *ctx, struct backup_table *t, struct backup_job *entry)
{
    struct attempt *a = ctx;
    struct run_lease *l = a->lease;

    for (struct backup_job *other = t->jobs; other < t->jobs + t->n; other++) {
        struct backup_run *run = &other->run;

        if (!is_in_the_way(other, entry, l))
            continue;
        if (run->id == a->expired.id && run->n_renewals == a->expired.n_renewals) {
            *run = (struct backup_run){0};
            other->failure = span_str("the run was killed, or has lost contact with the cluster");
            return 0; /* a further one may be in the way */
        }
        a->found =
            (struct holder){run->id, run->n_renewals, span_eq(other->prefix, entry->prefix), ""};
        snprintf(a->found.host, sizeof(a->found.host), "%.*s", (int)run->host.len, run->host.data);
        return -EBUSY;
    }
    if (a->expired.id != 0)
        return 0;
    entry->run = (struct backup_run){l->id, l->job->repository.id, 0, a->now_us, span_str(l->host)};
    l->origin = t->origin;
    l->n_good_runs = entry->n_good_runs;
    l->enabled_us = entry->enabled_us;
    return 0;
}

/* An attempt either ends an expired lease or takes the free one, never both. */
static int await_lease(struct run_lease *l, struct err *err)
{
    struct holder last = {0};

    for (unsigned n_still = 0;;) {
        struct attempt a = {.lease = l, .now_us = cluster_now(l->job->cluster).now_us};
        int rc;

        if (n_still >= N_WATCHES_TO_EXPIRY)
            a.expired = last;
        rc = offsite_change(l->job, acquire, &a, err);
        if (rc == 0 && a.expired.id != 0) {
            n_still = 0;
            continue;
        }
        if (rc != -EBUSY)
            return rc;
        if (a.found.id != last.id)
            output_warn("a run on %s holds the repository; waiting", a.found.host);
        else if (a.found.n_renewals != last.n_renewals && last.has_same_prefix)
            return err_set(err, -EBUSY, "this backup is still running on %s; let it finish",
                           last.host);
        n_still = a.found.id == last.id && a.found.n_renewals == last.n_renewals ? n_still + 1 : 0;
        last = a.found;
        if (stop_wait(WATCH_MS, err) < 0)
            return -EINTR;
    }
}

int run_lease_begin(struct run_lease *l, const struct offsite_job *job, struct err *err)
{
    int rc;

    *l = (struct run_lease){.job = job};
    if (getrandom(&l->id, sizeof(l->id), 0) < 0 || gethostname(l->host, sizeof(l->host)) < 0)
        return -errno;
    l->id |= 1;
    rc = await_lease(l, err);
    return rc < 0 ? rc : -pthread_create(&l->renewer, NULL, renew, l);
}
