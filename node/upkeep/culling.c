/*
 * culling.c - each deletion judges the record that it would replace. So a file that was written
 * since the listing stays, and two nodes that both take themselves for the scanner do no harm.
 */
#include "node/upkeep/culling.h"

#include <errno.h>
#include <string.h>

#include "common/activity/actor.h"
#include "common/base/log.h"
#include "common/client/keys/each.h"
#include "common/cluster/dir_stamps.h"
#include "common/cluster/holders.h"
#include "common/proto/attrs/ctime.h"

struct victim {
    struct client *client;
    struct expiry_rule rule;
    const struct corrections *past;
};

struct batch {
    struct culling *culling;
    struct buf keys, victims; /* in the same order */
    size_t n_started;
    struct buf dirs; /* that may have lost a name */
    struct span last_dir;
    int err; /* ends the page */
};

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    const struct victim *v = ctx;
    struct time_reading now = client_time(v->client);
    int64_t now_ns = (int64_t)now.now_us * 1000;

    (void)cur_value;
    if (!record_is_live(cur) || !age_is_certain(now) ||
        !age_is_reached(v->rule.days, record_last_change_s(cur), v->past, now))
        return NOT_DUE;
    next->rec = (struct record){.flags = RECORD_TOMBSTONE, .mtime_ns = now_ns, .ctime_ns = now_ns};
    next->by = actor_of_expiry_rule(v->rule.prefix);
    return 0;
}

static struct op *start(struct client *c, void *ctx, struct span key, write_done_fn *done,
                        void *arg)
{
    struct batch *b = ctx;
    struct victim *v = (struct victim *)(void *)b->victims.data + b->n_started++;
    const struct write_args args = {.key = key, .edit = edit, .ctx = v, .as_keys = true};

    v->client = c;
    return client_write(c, &args, done, arg);
}

static bool ended(struct client *client, void *ctx, struct span key, const struct write_result *res)
{
    struct batch *b = ctx;
    struct culling *c = b->culling;
    struct span dir = key_parent(key);

    (void)client;
    c->n_deleted += res->err == 0;
    if ((res->err == 0 || !res->certain) && !span_eq(dir, b->last_dir)) {
        buf_bytes16(&b->dirs, dir);
        b->last_dir = dir;
    }
    if (res->err == 0 || res->err == NOT_DUE)
        return b->err == 0;
    c->n_failed++;
    err_set(&c->failure, 0, "%.100s: %s", log_quote(key.data, key.len),
            res->why.msg[0] != '\0' ? res->why.msg : strerror(-res->err));
    if (res->err == -EHOSTDOWN) /* each further key would take its timeout */
        b->err = res->err;
    return b->err == 0;
}

static struct op *start_batch(struct client *c, void *batch, op_done_fn *done, void *arg)
{
    struct batch *b = batch;

    return write_each(c, &(struct each_args){buf_span(&b->keys), start, ended, b}, done, arg);
}

static int choose(struct batch *b, const struct expiry_rules *rules, const struct expiry_scan *scan,
                  struct err *why)
{
    struct holders holders = {b->culling->cluster, .prefix = buf_span(&scan->prefix)};
    int err = 0;

    for (struct cursor c = cursor_of(buf_span(&scan->due)); err == 0 && cursor_left(&c) > 0;) {
        struct span key = cursor_bytes16(&c);
        struct victim v = {.past = &rules->past};

        if (!expiry_rules_find(rules->list, key, &v.rule))
            continue;
        err = holders_check_key(&holders, key, why);
        if (err == -EBUSY) {
            b->culling->n_held++;
            b->culling->holder = *why;
            err = 0;
        } else if (err == 0) {
            buf_bytes16(&b->keys, key);
            buf_add(&b->victims, &v, sizeof(v));
        }
    }
    holders_forget(&holders);
    return b->keys.err < 0 || b->victims.err < 0 ? err_set(why, -ENOMEM, "out of memory") : err;
}

int culling_run(struct culling *c, const struct expiry_rules *rules, const struct expiry_scan *scan,
                struct err *why)
{
    struct batch b = {.culling = c};
    int err = choose(&b, rules, scan, why);

    if (err == 0 && b.keys.len > 0)
        err = cluster_run(c->cluster, start_batch, &b, c->waiter, why);
    if (err == 0 && b.err < 0)
        err = err_set(why, b.err, "%s", c->failure.msg);
    if (err != -EINTR && b.dirs.len > 0 && b.dirs.err == 0)
        (void)dir_stamps_store(c->cluster, buf_span(&b.dirs)); /* it logs what it loses */
    buf_fini(&b.keys);
    buf_fini(&b.victims);
    buf_fini(&b.dirs);
    return err;
}
