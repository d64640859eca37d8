/*
 * admission.c - a bar is a note in the mount's record. It is written before this worker becomes the
 * last holder again, since the ledger then no longer shows that there was another.
 */
#include "csi/plugin/admission.h"

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/log.h"
#include "common/base/text.h"

#define NOTE_BARRED "barred"
#define NOTE_REPORTED "reported"

struct note_name {
    char text[32];
};

static struct note_name note_of(const char *kind, const char *target)
{
    struct note_name name;

    (void)snprintf(name.text, sizeof(name.text), "%s-%016" PRIx64, kind,
                   hash_xxh3(span_str(target)));
    return name;
}

int admission_check(const struct volume *v, const char *target, struct err *why)
{
    struct err reason;

    if (!record_has_note(&v->record, note_of(NOTE_BARRED, target).text, &reason))
        return 0;
    return err_set(why, -EBUSY, "%s, so only a new pod can mount it; delete this pod", reason.msg);
}

const struct mount_entry *admission_next_target(const struct volume *v,
                                                const struct mount_entry *after)
{
    do
        after = volume_next_target(v, after);
    while (after != NULL && admission_check(v, after->path, NULL) < 0);
    return after;
}

bool admission_report_once(const struct volume *v, const char *target)
{
    struct note_name name = note_of(NOTE_REPORTED, target);

    if (record_has_note(&v->record, name.text, NULL))
        return false;
    (void)record_save_note(&v->record, name.text, ""); /* a failure only repeats the report */
    return true;
}

void admission_forget(const struct volume *v, const char *target)
{
    record_remove_note(&v->record, note_of(NOTE_REPORTED, target).text);
    record_remove_note(&v->record, note_of(NOTE_BARRED, target).text);
}

static int bar(struct volume *v, const char *target, const char *reason, struct err *why)
{
    struct span pod = path_pod_uid(&v->plugin->paths, target);
    int err = record_save_note(&v->record, note_of(NOTE_BARRED, target).text, reason);

    if (err < 0)
        return err_set(why, -EIO, "cannot write to %s: %s", v->record.dir, strerror(-err));
    log_event(EVENT_POD_BARRED, "volume=%s pod=%s reason=%s", v->name.text,
              log_quote(pod.data, pod.len), log_text(reason));
    v->memory->idle_us = 0; /* a mount that was started for this pod is in another's way */
    return 0;
}

int admission_bar_all(struct volume *v, const char *reason, struct err *why)
{
    int err = 0;

    for (const struct mount_entry *m = NULL; err == 0 && (m = admission_next_target(v, m)) != NULL;)
        err = bar(v, m->path, reason, why);
    return err;
}

/* --- the last holder --- */

struct holder {
    enum { HOLDER_NONE, HOLDER_SELF, HOLDER_OTHER } who; /* NONE: unrecorded, or denied */
    uint64_t seq;
    struct err reason; /* for a bar */
};

static struct ledger_key key_of(const struct volume *v)
{
    return (struct ledger_key){LEDGER_HOLDER, v->name.handle, ""};
}

static int explain(const struct volume *v, int err, const char *action, struct err *why)
{
    if (err == 0 || volumes_lack_ledger(v->plugin, err, why))
        return 0;
    return err_wrap(why, err == -EHOSTDOWN || err == -ESTALE ? -ETIMEDOUT : -EIO,
                    "cannot %s the last holder%s", action,
                    err == -EHOSTDOWN ? ", since the kvfs cluster is unreachable" : "");
}

static int read_holder(const struct volume *v, struct holder *out, struct err *why)
{
    struct ledger ledger = volume_ledger(v);
    struct ledger_entry entry = {0};
    int err = ledger_read(&ledger, key_of(v), &entry, why);
    struct span rest = buf_span(&entry.text), id = text_until(&rest, '\n');
    struct span name = text_until(&rest, '\n');

    *out = (struct holder){.who = HOLDER_NONE, .seq = entry.seq};
    if (err == 0)
        out->who = span_eq(id, span_str(v->plugin->id)) ? HOLDER_SELF : HOLDER_OTHER;
    err_set(&out->reason, 0, "the worker %s has taken the volume over",
            log_quote(name.data, name.len));
    buf_fini(&entry.text);
    return err == -ENOENT ? 0 : explain(v, err, "read", why);
}

static const struct mount_entry *next_stale_target(const struct volume *v,
                                                   const struct mount_entry *after)
{
    do
        after = admission_next_target(v, after);
    while (after != NULL && volume_serves(v, after));
    return after;
}

static int bar_if_replaced(struct volume *v, struct holder *holder, struct err *why)
{
    int err = read_holder(v, holder, why);

    if (err < 0 || holder->who != HOLDER_OTHER)
        return err;
    for (const struct mount_entry *m = NULL; err == 0 && (m = next_stale_target(v, m)) != NULL;)
        err = bar(v, m->path, holder->reason.msg, why);
    return err;
}

int admission_review(struct volume *v, struct err *why)
{
    struct holder holder;

    if (v->spec.sharing != SHARING_EXCLUSIVE || next_stale_target(v, NULL) == NULL)
        return 0;
    return bar_if_replaced(v, &holder, why);
}

int admission_take(struct volume *v, struct err *why)
{
    struct ledger ledger = volume_ledger(v);
    struct holder holder;
    char text[sizeof(v->plugin->id) + sizeof(v->plugin->node_name) + 1];
    int err;

    assert(v->state == VOLUME_MOUNTED);
    if (v->spec.sharing != SHARING_EXCLUSIVE)
        return 0;
    err = bar_if_replaced(v, &holder, why);
    if (err < 0 || holder.who == HOLDER_SELF)
        return err;
    (void)snprintf(text, sizeof(text), "%s\n%s\n", v->plugin->id, v->plugin->node_name);
    err = ledger_write(&ledger, key_of(v), holder.seq, span_str(text), why);
    return explain(v, err, "record", why);
}
