/* ledger.c - a record's key is PREFIX.csi/KIND:HANDLE, followed by :WORKER if it is per worker. */
#include "csi/base/ledger.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/text.h"
#include "common/cluster/cluster.h"

#define READY_TIMEOUT_MS 1000U
#define TEXT_LEN_MAX (1U << 20)

struct key_text {
    char text[VOLUME_PREFIX_LEN_MAX + VOLUME_HANDLE_LEN_MAX + LEDGER_WORKER_LEN_MAX + 32];
};

static struct span format_key(const struct ledger *l, struct ledger_key key, struct key_text *room)
{
    static const char *const kinds[] = {[LEDGER_CLAIM] = "claim",
                                        [LEDGER_HOLDER] = "holder",
                                        [LEDGER_USER] = "user",
                                        [LEDGER_LOSS] = "loss"};

    (void)snprintf(room->text, sizeof(room->text), "%s.csi/%s:%s%s%s", l->prefix, kinds[key.kind],
                   key.handle, key.worker[0] != '\0' ? ":" : "", key.worker);
    return span_str(room->text);
}

/* Fails sooner than a request would, if no key is available. */
static int check_ready(const struct ledger *l, struct err *why)
{
    int err = cluster_wait_ready(l->cluster, READY_TIMEOUT_MS, why);

    return err == -EHOSTDOWN && cluster_is_partly_ready(l->cluster) ? 0 : err;
}

/* For the result of a request, which follows check_ready(). */
static int explain(int err, const struct key_text *key, const struct err *cause, struct err *why)
{
    if (err == 0)
        return 0;
    return err_set(why, err == -EACCES ? -EPERM : err, "%s: %s", key->text,
                   cause->msg[0] != '\0' ? cause->msg : strerror(-err));
}

int ledger_read(const struct ledger *l, struct ledger_key key, struct ledger_entry *out,
                struct err *why)
{
    struct key_text room;
    struct read_args args = {.key = format_key(l, key, &room),
                             .want_value = true,
                             .length = TEXT_LEN_MAX,
                             .timeout_ms = l->timeout_ms};
    struct read_result res = {0};
    int err = check_ready(l, why);

    if (err < 0)
        return err;
    err = cluster_read(l->cluster, &args, NULL, &res);
    if (err == 0) {
        out->seq = res.rec.rec.seq;
        out->mtime_ns = res.rec.rec.mtime_ns;
        err = record_is_live(&res.rec.rec) ? buf_set(&out->text, value_span(res.value)) : -ENOENT;
    }
    err = explain(err, &room, &res.why, why);
    read_result_fini(&res);
    return err;
}

/* --- writing --- */

struct change {
    uint64_t seq;
    struct record rec;
    struct span text;
};

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    const struct change *c = ctx;

    (void)cur_value;
    if (c->seq != LEDGER_ANY_SEQ && c->seq != cur->seq)
        return -ESTALE;
    next->rec = c->rec;
    next->replaces = true;
    return c->text.len > 0 ? value_copy(c->text, &next->value) : 0;
}

/* The write is exempt from quotas, since pods must be able to start in order to make room. */
static int apply(const struct ledger *l, struct ledger_key key, struct change c, struct err *why)
{
    struct key_text room;
    struct write_args args = {.key = format_key(l, key, &room),
                              .edit = edit,
                              .ctx = &c,
                              .timeout_ms = l->timeout_ms,
                              .exempt = true};
    struct write_result res = {0};
    int err = check_ready(l, why);

    if (err < 0)
        return err;
    c.rec.mtime_ns = (int64_t)cluster_now(l->cluster).now_us * 1000;
    c.rec.ctime_ns = c.rec.atime_ns = c.rec.mtime_ns;
    err = explain(cluster_write(l->cluster, &args, NULL, &res), &room, &res.why, why);
    write_result_fini(&res);
    return err;
}

int ledger_write(const struct ledger *l, struct ledger_key key, uint64_t seq, struct span text,
                 struct err *why)
{
    return apply(l, key, (struct change){seq, {.mode = S_IFREG | 0600}, text}, why);
}

int ledger_remove(const struct ledger *l, struct ledger_key key, uint64_t seq, struct err *why)
{
    return apply(l, key, (struct change){.seq = seq, .rec.flags = RECORD_TOMBSTONE}, why);
}

/* --- listing --- */

struct visit {
    const struct ledger *ledger;
    enum ledger_kind kind;
    size_t kind_len; /* of the keys' part before the handle */
    ledger_visit_fn *fn;
    void *arg;
    struct err *why;
};

static bool copy_name(struct span name, char *out, size_t cap)
{
    if (name.len >= cap)
        return false;
    (void)snprintf(out, cap, "%.*s", (int)name.len, name.len > 0 ? (const char *)name.data : "");
    return true;
}

/* Skips a file that the driver cannot have written. */
static int visit_key(const struct visit *v, struct span listed)
{
    char handle[VOLUME_HANDLE_LEN_MAX + 1], worker[LEDGER_WORKER_LEN_MAX + 1];
    struct span rest = text_from(listed, v->kind_len);
    struct ledger_key key = {v->kind, handle, worker};
    struct ledger_entry entry = {0};
    struct err cause = {""};
    struct key_text room;
    int err;

    if (!copy_name(text_until(&rest, ':'), handle, sizeof(handle)) ||
        !copy_name(rest, worker, sizeof(worker)) || volume_check_handle(handle, NULL) < 0 ||
        !span_eq(format_key(v->ledger, key, &room), listed))
        return 0;
    err = ledger_read(v->ledger, key, &entry, &cause);
    if (err == 0)
        err = v->fn(v->arg, key, &entry);
    else
        err = err == -ENOENT ? 0 : err_set(v->why, err, "%s", cause.msg);
    buf_fini(&entry.text);
    return err;
}

int ledger_visit(const struct ledger *l, enum ledger_kind kind, const char *handle,
                 ledger_visit_fn *visit, void *arg, struct err *why)
{
    struct key_text room;
    struct list_args args = {.prefix = format_key(l, (struct ledger_key){kind, "", ""}, &room),
                             .limit = LIST_LIMIT_DEFAULT,
                             .timeout_ms = l->timeout_ms};
    struct visit v = {l, kind, args.prefix.len, visit, arg, why};
    struct list_result page = {0};
    int err = check_ready(l, why);

    if (handle != NULL)
        (void)snprintf(room.text + v.kind_len, sizeof(room.text) - v.kind_len, "%s:", handle);
    args.prefix = span_str(room.text);
    for (bool more = true; err == 0 && more; more = page.more) {
        struct list_result last = page;
        struct cursor entries;
        struct entry e;

        args.start_after = buf_span(&last.next);
        err = explain(cluster_list(l->cluster, &args, NULL, &page), &room, &page.why, why);
        list_result_fini(&last);
        entries = cursor_of(buf_span(&page.entries));
        while (err == 0 && entry_next(&entries, &e) > 0)
            err = visit_key(&v, e.key);
    }
    list_result_fini(&page);
    return err;
}

static int remove_visited(void *arg, struct ledger_key key, struct ledger_entry *entry)
{
    const struct visit *v = arg;

    (void)entry;
    return ledger_remove(v->ledger, key, LEDGER_ANY_SEQ, v->why);
}

int ledger_forget(const struct ledger *l, const char *handle, struct err *why)
{
    struct visit v = {.ledger = l, .why = why};
    int err = ledger_visit(l, LEDGER_USER, handle, remove_visited, &v, why);

    if (err == 0)
        err = ledger_visit(l, LEDGER_LOSS, handle, remove_visited, &v, why);
    if (err == 0)
        err = ledger_remove(l, (struct ledger_key){LEDGER_HOLDER, handle, ""}, LEDGER_ANY_SEQ, why);
    if (err == 0)
        err = ledger_remove(l, (struct ledger_key){LEDGER_CLAIM, handle, ""}, LEDGER_ANY_SEQ, why);
    return err;
}
