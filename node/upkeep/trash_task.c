/* trash_task.c - reads the policy when there is a sign of a change, and moves the horizon. */
#include "node/upkeep/trash_task.h"

#include <errno.h>
#include <string.h>

#include "node/replica/eviction.h"

#define LOOK_US 500000U

/* NTP may yet correct a provisional time, and a disputed one may be that of wrong clocks. */
static bool is_trusted(struct time_reading time)
{
    return time.basis != TIME_OWN_CLOCK && !time.is_provisional && !time_is_disputed(time);
}

static int install(struct trash_task *t, struct trash_policy policy)
{
    struct time_reading time = cluster_now(t->cluster);
    struct buf rules = {0};
    int err;

    if (is_trusted(time)) { /* or a wrong date would return with each change of the policy */
        if (policy.horizon_us > time.latest_us + TRASH_LEAD_MAX_US)
            policy.horizon_us = 1;
        trash_rules_prune(&rules, &policy, time.latest_us);
        policy.rules = buf_span(&rules);
    }
    err = rules.err < 0 ? rules.err : retention_install(replica_retention(t->replica), &policy);
    buf_fini(&rules);
    return err;
}

static int read_policy(struct trash_task *t, struct err *why)
{
    struct read_args args = {.key = TRASH_POLICY_KEY, .want_value = true, .length = READ_ALL};
    struct read_result res = {0};
    struct trash_policy policy;
    int err = cluster_read(t->cluster, &args, t->waiter, &res);

    if (err == 0)
        err = trash_policy_decode(value_span(res.value), &policy);
    if (err == 0)
        err = install(t, policy);
    read_result_fini(&res);
    return err < 0 ? err_set(why, err, "cannot take the trash's policy: %s", strerror(-err)) : 0;
}

/* A replica of the key sees a change in its store, and the other nodes hear of it from that one. */
static int follow_policy(struct trash_task *t, uint64_t heard_serial, struct err *why)
{
    uint64_t n_asked = eviction_request(replica_eviction(t->replica))->asked;
    uint64_t known = max_u64(retention_serial(replica_retention(t->replica)), t->sought_serial);
    struct ballot version = replica_own_version(t->replica, TRASH_POLICY_KEY);
    int err;

    if (heard_serial <= max_u64(known, TRASH_SERIAL_OF_NEW) && n_asked == t->n_asked &&
        (ballot_is_none(version) || ballot_cmp(version, t->own_version) == 0))
        return 0;
    err = read_policy(t, why);
    if (err < 0)
        return err;
    t->own_version = version;
    t->n_asked = n_asked;
    t->sought_serial = max_u64(t->sought_serial, heard_serial);
    return 0;
}

static uint64_t aged_horizon_us(struct trash_task *t, struct time_reading time)
{
    uint64_t keep_us = retention_keep_us(replica_retention(t->replica));

    return keep_us != 0 && is_trusted(time)
               ? trash_aged_horizon_us(keep_us, time_surely_reached_us(time))
               : 0;
}

static int follow_time(struct trash_task *t, uint64_t heard_us, struct err *why)
{
    struct retention *retention = replica_retention(t->replica);
    struct time_reading time = cluster_now(t->cluster);
    /* An idle node writes nothing, so that its disk may rest. */
    bool is_durable = eviction_may_have_entries(replica_eviction(t->replica));
    int err;

    if (time.basis == TIME_OWN_CLOCK)
        return 0;
    err = retention_bring_back(retention, time.latest_us);
    if (err == 0 && heard_us <= time.latest_us + TRASH_LEAD_MAX_US)
        err = retention_raise(retention, heard_us, is_durable);
    if (err < 0 || aged_horizon_us(t, time) <= retention_horizon_us(retention))
        return err;
    /* All follow this horizon, so it must not be that of a retention which has since grown. */
    err = read_policy(t, why);
    return err < 0 ? err : retention_raise(retention, aged_horizon_us(t, time), is_durable);
}

static int look(struct trash_task *t, struct err *why)
{
    struct retention_news news = retention_take_news(replica_retention(t->replica));
    int err = follow_policy(t, news.serial, why);

    return err < 0 ? err : follow_time(t, news.horizon_us, why);
}

int trash_task_step(struct trash_task *t, struct bg_step *step)
{
    struct eviction *e = replica_eviction(t->replica);
    bool is_asked = eviction_request(e)->asked != t->n_asked && t->err == 0;
    int result;

    /* Whatever is filling the disk would take the reserve. A client's write evicts by itself. */
    if (!is_asked && eviction_would_spend_reserve(e)) {
        step->pause_us = LOOK_US;
        return BG_UNCHANGED;
    }
    if (is_asked || t->clock->mono_us(t->clock) >= t->look_us) {
        t->err = look(t, &step->why);
        t->look_us = t->clock->mono_us(t->clock) + LOOK_US;
    }
    result = eviction_step(e, cluster_now(t->cluster).now_us, t->n_asked, step);
    /* Others report a lack of quorum. */
    return result == BG_IDLE && t->err < 0 && t->err != -EHOSTDOWN ? t->err : result;
}
