/* discards.c - the table of causes in docs/guide/outages.md, as conditions. */
#include "tests/whole/checks/discards.h"

#include <stdlib.h>
#include <string.h>

#include "fs/base/errors.h"
#include "fs/base/losses.h"
#include "tests/whole/checks/history.h"
#include "tests/whole/checks/leases.h"
#include "tests/whole/checks/reach.h"
#include "tests/whole/checks/staging.h"
#include "tests/whole/machines/mounts.h"
#include "tests/whole/sched/replaces.h"
#include "tests/whole/trees/trees.h"

/* A discard, or a request that has failed. */
struct mishap {
    struct mishap *older;
    const struct session *session;
    struct buf key;
    uint64_t named_us; /* the file has had that key at some time since then */
    uint64_t begun_us, ended_us;
    const char *request;
    enum loss_cause cause;
    int err;
};

static struct mishap *discards, *failures;

static void add_mishap(struct mishap **list, struct file_ref file, struct mishap m)
{
    m.older = *list;
    m.named_us = file.since_us;
    m.ended_us = vt_now();
    buf_add_span(&m.key, file.key);
    *list = malloc(sizeof(m));
    assert(*list != NULL);
    **list = m;
}

static struct file_ref file_of(const struct mishap *m)
{
    return (struct file_ref){buf_span(&m->key), m->named_us};
}

/* --- causes that are known at once --- */

/*
 * outages.md, `unstorable`: "Data that the mount had uploaded ahead of the flush has expired or is
 * damaged". configuration.md on a short `--block-lease`: "open files and uploads may lose data".
 */
static bool may_be_unstorable(const struct session *s, struct file_ref file)
{
    bool has_met_outage = may_have_lacked_quorum(s->seat, s->started_us);

    if (has_upload_expired(s, file) ||
        (world.block_lease_s != 0 && file_has_met(file, FILE_WRITTEN, s, s->started_us)))
        return true;
    return has_met_outage && has_uploaded(s, file) &&
           (world.block_lease_s != 0 || episode_touches(&world.damage, s->started_us) ||
            world.node_started_us > s->started_us);
}

/* outages.md, `file-replaced`: "or a call of this mount did so after it had failed". */
static bool has_failed_to_remove(const struct session *s, struct file_ref file)
{
    for (const struct mishap *m = failures; m != NULL; m = m->older)
        if (m->session == s &&
            (strcmp(m->request, "UNLINK") == 0 || strncmp(m->request, "RENAME", 6) == 0) &&
            may_be_one_file(file_of(m), file))
            return true;
    return false;
}

static bool is_explained_at_once(const struct session *s, const struct loss *loss)
{
    struct file_ref file = {loss->key, s->started_us};

    switch (loss->cause) {
    case LOSS_LOCK_REVOKED: /* a mount that stops gives its locks up */
        return may_have_lost_lease(s->seat, s->started_us) || s->state != SESSION_MOUNTED;
    case LOSS_FILE_REPLACED: /* limits.md, A node's response is lost: it "can be inconclusive" */
        return file_has_met(file, FILE_OVERWRITTEN, s, s->started_us) ||
               name_may_be_taken(file, s) || has_failed_to_remove(s, file) ||
               (may_have_lacked_quorum(s->seat, s->started_us) &&
                file_has_met(file, FILE_WRITTEN, s, s->started_us));
    case LOSS_UNSTORABLE:
        return may_be_unstorable(s, file);
    case LOSS_EXIT:
        return s->state != SESSION_MOUNTED || s->has_lost_tree;
    case LOSS_UNLOCK_FAILED:
    case LOSS_OVERWRITE_FAILED:
        return true; /* until discards_check() */
    case LOSS_CRASH:
        break;
    }
    return false;
}

REPLACES(losses_record);
void __wrap_losses_record(struct losses *l, const struct loss *loss)
{
    struct session *s = session_of_thread();
    struct file_ref file = {loss->key, s->started_us};

    add_mishap(&discards, file,
               (struct mishap){.session = s, .cause = loss->cause, .err = loss->err});
    history_note_setback(s, file);
    if (mode_is_write_behind(s->seat->mode) &&
        (loss->cause == LOSS_UNSTORABLE || loss->cause == LOSS_EXIT))
        history_note_upset(s, (struct span){0});
    __real_losses_record(l, loss);
    REQUIRE(DURABLE, trees_note_discard(s, loss) || is_explained_at_once(s, loss),
            "%s discards data of %.*s, which no fault explains", s->seat->machine->name,
            (int)loss->key.len, (const char *)loss->key.data);
}

/* --- causes that a failed request proves --- */

void discards_note_failure(const struct session *s, struct file_ref file, const char *request,
                           uint64_t sent_us)
{
    add_mishap(&failures, file,
               (struct mishap){.session = s, .begun_us = sent_us, .request = request});
}

static bool changes_data(const struct mishap *failure)
{
    return strstr("WRITE SETATTR FALLOCATE COPY_FILE_RANGE", failure->request) != NULL;
}

bool has_failed_to_write(const struct session *s)
{
    for (const struct mishap *m = failures; m != NULL; m = m->older)
        if (m->session == s && changes_data(m))
            return true;
    return false;
}

static bool is_cause_of(const struct mishap *failure, const struct mishap *discard)
{
    if (failure->session != discard->session || failure->begun_us > discard->ended_us)
        return false;
    if (discard->cause == LOSS_UNLOCK_FAILED)
        return strncmp(failure->request, "SETLK", strlen("SETLK")) == 0 &&
               failure->ended_us >= discard->ended_us;
    return changes_data(failure) && may_be_one_file(file_of(failure), file_of(discard));
}

static bool has_failure_as_cause(const struct mishap *discard)
{
    for (const struct mishap *m = failures; m != NULL; m = m->older)
        if (is_cause_of(m, discard))
            return true;
    return false;
}

/* A mount that is killed or stopped may not have sent that reply. */
void discards_check(const struct session *s)
{
    for (const struct mishap *m = discards; m != NULL; m = m->older)
        if (m->session == s && s->state != SESSION_KILLED && !s->has_got_signal &&
            !s->has_lost_tree &&
            (m->cause == LOSS_UNLOCK_FAILED || m->cause == LOSS_OVERWRITE_FAILED))
            REQUIRE(DURABLE, has_failure_as_cause(m),
                    "%s has discarded data of %.*s at %.6f, although no unlock or write failed",
                    s->seat->machine->name, (int)m->key.len, (const char *)m->key.data,
                    (double)m->ended_us / 1e6);
}

/* --- what a discard excuses: mount.md, When a flush fails --- */

static bool is_reported_as(const struct mishap *discard, int err)
{
    return err == -EIO || err == discard->err ||
           (err == -EHOSTDOWN && error_is_outage(discard->err));
}

bool has_discarded_since(const struct session *s, uint64_t since_us, int err)
{
    for (const struct mishap *m = discards; m != NULL && m->ended_us >= since_us; m = m->older)
        if (m->session == s && m->err == err)
            return true;
    return false;
}

bool discard_explains(const struct session *s, struct file_ref file, int err)
{
    for (const struct mishap *m = discards; m != NULL; m = m->older)
        if (m->session == s && is_reported_as(m, err) && may_be_one_file(file_of(m), file))
            return true;
    return false;
}
