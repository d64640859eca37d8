/* loss.c - each step leaves its successor's note before it removes its own, in case of a kill. */
#include "csi/plugin/loss.h"

#include <dirent.h>
#include <errno.h>
#include <string.h>

#include "common/base/log.h"

#define NOTE_UNFLUSHED "unflushed"
#define NOTE_LOSS "loss"
#define OUTBOX ".losses" /* no valid name of a mount */

static int note(const char *run_dir, const char *dir, const char *name, const char *text)
{
    struct volume_record record;

    record_locate(&record, run_dir, dir);
    return record_has_note(&record, name, NULL) ? 0 : record_save_note(&record, name, text);
}

static int note_both(const char *run_dir, const struct mount_name *name, const char *text)
{
    int err = note(run_dir, OUTBOX, name->handle, text);

    return err < 0 ? err : note(run_dir, name->text, NOTE_LOSS, text);
}

/* A worker that never returns cannot report its loss, so its successor does, but fails no call. */
void loss_inspect_line(const char *run_dir, const struct mount_name *name, bool writes_behind,
                       const struct log_line *line)
{
    struct err text;

    if (line->event == EVENT_NOT_STORED || (line->event == EVENT_SUBDIR_REMOVED && writes_behind)) {
        err_set(&text, 0, "unflushed changes are lost: %s", line->message);
        (void)note_both(run_dir, name, text.msg);
    } else if (line->event == EVENT_TREE_TAKEN_OVER) {
        err_set(&text, 0, "the previous mount's unflushed changes may be lost: %s", line->message);
        (void)note(run_dir, OUTBOX, name->handle, text.msg);
    }
}

static int explain(const struct volume *v, int err, struct err *why)
{
    if (err == 0)
        return 0;
    return err_set(why, -EIO, "cannot write to %s: %s", v->plugin->paths.run_dir, strerror(-err));
}

bool loss_is_possible(const struct volume *v)
{
    return record_has_note(&v->record, NOTE_UNFLUSHED, NULL);
}

int loss_expect_flush(const struct volume *v, struct err *why)
{
    return explain(v, note(v->plugin->paths.run_dir, v->name.text, NOTE_UNFLUSHED, ""), why);
}

int loss_review(const struct volume *v, struct err *why)
{
    const char *diagnostic = v->keeper.diagnostic.msg;
    struct err text;
    int err = 0;

    if (v->keeper.pid != 0 || !loss_is_possible(v))
        return 0;
    if (v->keeper.phase != KEEPER_FINISHED) {
        err_set(&text, 0, "the mount has ended without a flush, so changes may be lost: %s",
                diagnostic[0] != '\0' ? diagnostic : "its keeper was killed");
        log_event(EVENT_NOT_FLUSHED, "volume=%s reason=%s", v->name.text, log_text(diagnostic));
        err = note_both(v->plugin->paths.run_dir, &v->name, text.msg);
    }
    if (err == 0)
        record_remove_note(&v->record, NOTE_UNFLUSHED);
    return explain(v, err, why);
}

int loss_take(const struct volume *v, struct err *why)
{
    struct err text;

    if (!record_has_note(&v->record, NOTE_LOSS, &text))
        return 0;
    record_remove_note(&v->record, NOTE_LOSS);
    return err_set(why, -ENODATA, "%s", text.msg);
}

/* --- the outbox --- */

/* -ESTALE: the provisioner has not yet taken this worker's previous loss. */
static int send_one(const struct plugin *p, const char *handle, struct err *text, struct err *why)
{
    struct ledger ledger = {.cluster = p->client.cluster, .prefix = p->opts.prefix};
    struct ledger_key key = {LEDGER_LOSS, handle, p->id};
    struct ledger_entry old = {0};
    int err = ledger_read(&ledger, key, &old, why);

    buf_fini(&old.text);
    if (err != -ENOENT)
        return err == 0 ? -ESTALE : err;
    err_wrap(text, 0, "on the worker %s", p->node_name);
    return ledger_write(&ledger, key, old.seq, span_str(text->msg), why);
}

int loss_send_all(const struct plugin *p, struct err *why)
{
    struct volume_record outbox;
    int result = 0;
    DIR *notes;

    record_locate(&outbox, p->paths.run_dir, OUTBOX);
    notes = opendir(outbox.dir);
    if (notes == NULL)
        return 0;
    for (const struct dirent *entry; (entry = readdir(notes)) != NULL;) {
        struct err text, cause = {""};
        int err;

        if (volume_check_handle(entry->d_name, NULL) < 0 ||
            !record_has_note(&outbox, entry->d_name, &text))
            continue;
        err = send_one(p, entry->d_name, &text, &cause);
        if (err == 0)
            record_remove_note(&outbox, entry->d_name);
        else if (err != -ESTALE)
            result = err_set(why, err, "%s", cause.msg);
    }
    closedir(notes);
    return result;
}
