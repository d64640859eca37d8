/* cluster_expiry.c - the operations on the rules' key, and a listing that judges each entry. */
#include "common/expiry/cluster_expiry.h"

#include <errno.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/proto/attrs/ctime.h"
#include "common/proto/attrs/marker.h"
#include "common/text/sqlite_names.h"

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

/* --- ages --- */

static uint64_t id_of_version(uint64_t group, struct ballot version)
{
    return hash_fmix64(hash_fmix64(hash_fmix64(group) + version.counter) + version.proposer) | 1U;
}

void expiry_scan_note_unlink(struct expiry_scan *s, uint64_t group, struct ballot version,
                             int64_t changed_s)
{
    /* Without memory, the other names only stay longer. */
    (void)id_map_set(&s->unlinked, id_of_version(group, version), (uint64_t)changed_s);
}

int64_t expiry_scan_last_change_s(const struct expiry_scan *s, const struct record *rec)
{
    uint64_t noted = id_map_get(&s->unlinked, id_of_version(rec->links.group, rec->version));

    return rec->links.group != 0 && noted != 0 ? (int64_t)noted : record_last_change_s(rec);
}

struct judge {
    struct cluster *cluster;
    struct waiter *waiter;
    const struct expiry_rules *rules;
    struct expiry_scan *scan;
    const struct list_result *page;
    struct id_map databases; /* the keys for which the page has a log */
    struct time_reading now;
    struct err *why;
};

static bool is_old(const struct judge *j, const struct record *rec, const struct expiry_rule *rule)
{
    return expiry_rule_is_due(rule, expiry_scan_last_change_s(j->scan, rec), &j->rules->past,
                              j->now);
}

/* 1, also for an absent key; 0, also for a damaged one; or -errno. */
static int is_key_old(const struct judge *j, const struct read_args *args,
                      const struct expiry_rule *rule)
{
    struct read_result res = {};
    int ret = explain(j->why, cluster_read(j->cluster, args, j->waiter, &res), &res.why);

    if (ret == 0)
        ret = !record_is_live(&res.rec.rec) || is_old(j, &res.rec.rec, rule);
    read_result_fini(&res);
    return ret == -EBADMSG ? 0 : ret;
}

/* --- databases --- */

static uint64_t id_of_key(struct span key)
{
    return hash_xxh3(key) | 1U;
}

static int find_databases(struct judge *j)
{
    struct entry e = {};

    for (struct cursor c = cursor_of(buf_span(&j->page->entries)); entry_next(&c, &e) == 1;) {
        struct span database = database_of_log(e.key);

        if (database.len > 0 && id_map_set(&j->databases, id_of_key(database), 1) < 0)
            return err_set(j->why, -ENOMEM, "out of memory");
    }
    return 0;
}

/* False for most keys, which so need no read. A log is listed after its database. */
static bool may_have_log(const struct judge *j, struct span key)
{
    return id_map_get(&j->databases, id_of_key(key)) != 0 ||
           (j->page->more && span_has_prefix(buf_span(&j->page->next), key));
}

/* Commits change only the log, so an old database may be in use. 1, 0 or -errno. */
static int is_database_old(const struct judge *j, struct span database,
                           const struct expiry_rule *rule)
{
    struct buf log = {};
    int ret = is_key_old(j, &(struct read_args){.key = database}, rule);

    for (size_t i = 0; ret == 1 && i < N_SQLITE_SUFFIXES; i++) {
        buf_set(&log, database);
        buf_add_str(&log, sqlite_suffixes[i]);
        if (log.err < 0)
            ret = err_set(j->why, log.err, "out of memory");
        else if (log.len <= KEY_LEN_MAX)
            ret = is_key_old(j, &(struct read_args){.key = buf_span(&log)}, rule);
    }
    buf_fini(&log);
    return ret;
}

/* --- scanning --- */

/* 1, 0 or -errno. */
static int is_due(const struct judge *j, const struct entry *e)
{
    const struct record shown = {.version = e->version,
                                 .mtime_ns = e->mtime_ns,
                                 .ctime_ns = e->ctime_ns,
                                 .links.group = e->group};
    struct expiry_rule rule;
    struct span database = database_of_log(e->key);
    int ret = 1;

    if ((e->flags & ENTRY_DAMAGED) ||
        !expiry_rules_find(j->rules->list, e->key, day_reached(j->now), &rule) ||
        !is_old(j, &shown, &rule))
        return 0;
    /* A listing describes the file of a hard link, which a directory's move leaves as it is. */
    if (e->home.len > 0)
        ret = is_key_old(j, &(struct read_args){.key = e->key, .raw = true}, &rule);
    if (ret == 1 && may_have_log(j, e->key))
        ret = is_database_old(j, e->key, &rule);
    return ret == 1 && database.len > 0 ? is_database_old(j, database, &rule) : ret;
}

static int take_page(struct judge *j)
{
    struct expiry_scan *s = j->scan;
    struct entry e = {};
    int ret = find_databases(j);

    for (struct cursor c = cursor_of(buf_span(&j->page->entries));
         ret >= 0 && entry_next(&c, &e) == 1;) {
        if (key_is_marker(e.key))
            continue;
        s->n_files++;
        ret = is_due(j, &e);
        if (ret == 1) {
            buf_bytes16(&s->due, e.key);
            buf_u64(&s->due, e.group);
            s->n_due++;
            s->n_due_bytes += e.size;
        }
    }
    if (ret < 0)
        return ret;
    s->is_over = !j->page->more;
    return s->due.err < 0 || buf_set(&s->after, buf_span(&j->page->next)) < 0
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
    struct judge j = {c, w, rules, s, &page, .now = cluster_now(c), .why = why};

    buf_fini(&s->due);
    if (err == 0 && !age_is_known(j.now))
        err = err_set(why, -EAGAIN, "the nodes' clocks disagree, so the age of files is unknown");
    if (err == 0)
        err = take_page(&j);
    id_map_fini(&j.databases);
    list_result_fini(&page);
    return err;
}

void expiry_scan_fini(struct expiry_scan *s)
{
    buf_fini(&s->prefix);
    buf_fini(&s->due);
    buf_fini(&s->after);
    id_map_fini(&s->unlinked);
    *s = (struct expiry_scan){};
}
