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

struct victim {
    struct client *client;
    struct expiry_rule rule;
    const struct corrections *past;
    const struct expiry_scan *scan;
    struct span key;
    uint64_t group;    /* of the record that the last edit has judged ... */
    int64_t changed_s; /* ... and its last change */
};

struct batch {
    struct culling *culling;
    struct expiry_scan *scan;
    struct buf keys, victims; /* in the same order */
    struct buf later;         /* further names of their files, like scan->due */
    size_t n_started;
    struct buf dirs; /* that may have lost a name */
    struct span last_dir;
    int err; /* ends the page */
};

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct victim *v = ctx;
    struct time_reading now = client_time(v->client);
    int64_t now_ns = (int64_t)now.now_us * 1000;

    (void)cur_value;
    v->group = cur->links.group;
    v->changed_s = expiry_scan_last_change_s(v->scan, cur);
    if (!record_is_live(cur) || !age_is_certain(now) ||
        !expiry_rule_is_due(&v->rule, v->changed_s, v->past, now))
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

static void note_unlink(struct batch *b, struct span key, struct ballot version)
{
    const struct victim *v = (const struct victim *)(const void *)b->victims.data + b->n_started;

    while (!span_eq((--v)->key, key))
        continue;
    expiry_scan_note_unlink(b->scan, v->group, version, v->changed_s);
}

static bool ended(struct client *client, void *ctx, struct span key, const struct write_result *res)
{
    struct batch *b = ctx;
    struct culling *c = b->culling;
    struct span dir = key_parent(key);

    (void)client;
    c->n_deleted += res->err == 0;
    if (res->err == 0 && !ballot_is_none(res->relinked))
        note_unlink(b, key, res->relinked);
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

/* The names of one file take turns, since each deletion must be noted before the next is judged. */
static bool postpone(struct batch *b, struct id_map *groups, struct span key, uint64_t group)
{
    if (group == 0 || id_map_get(groups, group) == 0) {
        if (group != 0)
            (void)id_map_set(groups, group, 1); /* or its other names only stay longer */
        return false;
    }
    buf_bytes16(&b->later, key);
    buf_u64(&b->later, group);
    return true;
}

static int choose(struct batch *b, const struct expiry_rules *rules, struct span due,
                  struct err *why)
{
    struct holders holders = {b->culling->cluster, .prefix = buf_span(&b->scan->prefix)};
    uint64_t today = day_reached(cluster_now(b->culling->cluster));
    struct id_map groups = {};
    int err = 0;

    for (struct cursor c = cursor_of(due); err == 0 && cursor_left(&c) > 0;) {
        struct victim v = {.past = &rules->past, .scan = b->scan, .key = cursor_bytes16(&c)};

        if (postpone(b, &groups, v.key, cursor_u64(&c)) ||
            !expiry_rules_find(rules->list, v.key, today, &v.rule))
            continue;
        err = holders_check_key(&holders, v.key, why);
        if (err == -EBUSY) {
            b->culling->n_held++;
            b->culling->holder = *why;
            err = 0;
        } else if (err == 0) {
            buf_bytes16(&b->keys, v.key);
            buf_add(&b->victims, &v, sizeof(v));
        }
    }
    id_map_fini(&groups);
    holders_forget(&holders);
    return b->keys.err < 0 || b->victims.err < 0 || b->later.err < 0
               ? err_set(why, -ENOMEM, "out of memory")
               : err;
}

/* Leaves in scan->due what it has postponed. */
static int run_batch(struct culling *c, const struct expiry_rules *rules, struct expiry_scan *scan,
                     struct err *why)
{
    struct batch b = {.culling = c, .scan = scan};
    int err = choose(&b, rules, buf_span(&scan->due), why);

    if (err == 0 && b.keys.len > 0)
        err = cluster_run(c->cluster, start_batch, &b, c->waiter, why);
    if (err == 0 && b.err < 0)
        err = err_set(why, b.err, "%s", c->failure.msg);
    if (err != -EINTR && b.dirs.len > 0 && b.dirs.err == 0)
        (void)dir_stamps_store(c->cluster, buf_span(&b.dirs)); /* it logs what it loses */
    buf_fini(&b.keys);
    buf_fini(&b.victims);
    buf_fini(&b.dirs);
    buf_fini(&scan->due);
    scan->due = b.later;
    return err;
}

int culling_run(struct culling *c, const struct expiry_rules *rules, struct expiry_scan *scan,
                struct err *why)
{
    int err = 0;

    while (err == 0 && scan->due.len > 0)
        err = run_batch(c, rules, scan, why);
    return err;
}
