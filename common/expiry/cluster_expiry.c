/* cluster_expiry.c - the operations on the rules' key, and a listing that judges each entry. */
#include "common/expiry/cluster_expiry.h"

#include <errno.h>
#include <string.h>

#include "common/proto/attrs/ctime.h"
#include "common/proto/attrs/marker.h"

#define PAGE_LEN 1000U

static int explain(struct err *why, int err, const struct err *cause)
{
    return err < 0 ? err_set(why, err, "%s", cause->msg[0] != '\0' ? cause->msg : strerror(-err))
                   : 0;
}

struct read_args expiry_read_args(void)
{
    return (struct read_args){.key = EXPIRY_RULES_KEY, .want_value = true, .length = READ_ALL};
}

int cluster_read_expiry(struct cluster *c, const struct read_args *args, struct waiter *w,
                        struct buf *list, struct corrections *past, struct err *why)
{
    struct read_result res = {};
    struct expiry_rules found;
    int err = cluster_read(c, args, w, &res);

    if (err == 0 && expiry_rules_decode(value_span(res.value), &found) < 0)
        err = err_set(&res.why, -EBADMSG, EXPIRY_RULES_DAMAGED);
    if (err == 0) {
        buf_fini(list);
        err = buf_set(list, found.list);
        if (past != nullptr)
            *past = found.past;
    }
    (void)explain(why, err, &res.why);
    read_result_fini(&res);
    return err;
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct expiry_edit *e = ctx;
    struct buf value = {};
    struct expiry_rules rules;
    int err;

    e->refusal.msg[0] = '\0';
    if (e->is_first && record_is_live(cur))
        return -EEXIST;
    if (expiry_rules_decode(value_span(cur_value), &rules) < 0)
        return err_set(&e->refusal, -EBADMSG, EXPIRY_RULES_DAMAGED);
    err = expiry_rules_change(&rules, &e->change, &value, &e->refusal);
    if (err == 0)
        err = value_copy(buf_span(&value), &next->value);
    next->replaces = true;
    buf_fini(&value);
    return err;
}

struct write_args expiry_write_args(struct expiry_edit *e)
{
    return (struct write_args){.key = EXPIRY_RULES_KEY, .edit = edit, .ctx = e, .want_value = true};
}

int cluster_change_expiry(struct cluster *c, struct expiry_edit *e, struct waiter *w,
                          struct err *why)
{
    struct write_args args = expiry_write_args(e);
    struct write_result res = {};
    int err = cluster_write(c, &args, w, &res);

    if (explain(why, err, e->refusal.msg[0] != '\0' ? &e->refusal : &res.why) < 0)
        err_wrap(why, err,
                 res.certain ? "nothing was changed" : "the change may or may not have been made");
    write_result_fini(&res);
    return err;
}

/* --- scanning --- */

struct judge {
    struct cluster *cluster;
    struct waiter *waiter;
    const struct expiry_rules *rules;
    struct time_reading now;
    struct err *why;
};

/* A listing describes the file of a hard link, which a directory's move leaves as it is. */
static int is_name_old(const struct judge *j, struct span key, uint32_t days)
{
    struct read_args args = {.key = key, .raw = true};
    struct read_result res = {};
    int ret = explain(j->why, cluster_read(j->cluster, &args, j->waiter, &res), &res.why);

    if (ret == 0)
        ret =
            age_is_reached(days, last_change_s(0, 0, res.rec.rec.version), &j->rules->past, j->now);
    read_result_fini(&res);
    return ret;
}

/* 1, 0 or -errno. */
static int is_due(const struct judge *j, const struct entry *e)
{
    struct expiry_rule rule;

    if ((e->flags & ENTRY_DAMAGED) || !expiry_rules_find(j->rules->list, e->key, &rule) ||
        !age_is_reached(rule.days, last_change_s(e->mtime_ns, e->ctime_ns, e->version),
                        &j->rules->past, j->now))
        return 0;
    return e->home.len > 0 ? is_name_old(j, e->key, rule.days) : 1;
}

static int take_page(const struct judge *j, const struct list_result *page, struct expiry_scan *s)
{
    struct entry e = {};
    int ret = 0;

    for (struct cursor c = cursor_of(buf_span(&page->entries));
         ret >= 0 && entry_next(&c, &e) == 1;) {
        if (key_is_marker(e.key))
            continue;
        s->n_files++;
        ret = is_due(j, &e);
        if (ret == 1) {
            buf_bytes16(&s->due, e.key);
            s->n_due++;
            s->n_due_bytes += e.size;
        }
    }
    if (ret < 0)
        return ret;
    s->is_over = !page->more;
    return s->due.err < 0 || buf_set(&s->after, buf_span(&page->next)) < 0
               ? err_set(j->why, -ENOMEM, "out of memory")
               : 0;
}

int cluster_scan_expiry(struct cluster *c, const struct expiry_rules *rules, struct expiry_scan *s,
                        struct waiter *w, struct err *why)
{
    const struct list_args args = {.prefix = buf_span(&s->prefix),
                                   .start_after = buf_span(&s->after),
                                   .limit = PAGE_LEN,
                                   .may_pause = true,
                                   .as_keys = true,
                                   .at_rest = true};
    struct list_result page = {};
    int err = explain(why, cluster_list(c, &args, w, &page), &page.why);
    const struct judge j = {c, w, rules, cluster_now(c), why};

    buf_fini(&s->due);
    if (err == 0 && !age_is_known(j.now))
        err = err_set(why, -EAGAIN, "the nodes' clocks disagree, so the age of files is unknown");
    if (err == 0)
        err = take_page(&j, &page, s);
    list_result_fini(&page);
    return err;
}

void expiry_scan_fini(struct expiry_scan *s)
{
    buf_fini(&s->prefix);
    buf_fini(&s->due);
    buf_fini(&s->after);
    *s = (struct expiry_scan){};
}
