/*
 * replay.c - carries out the plan of an undo. Each write is conditional on what the plan saw, and a
 * name that others have changed since becomes a failure.
 */
#include <errno.h>

#include "common/base/minmax.h"
#include "common/base/private_errors.h"
#include "common/base/text.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/keypath.h"
#include "ctl/archive/member.h"
#include "ctl/undo/ancestry.h"
#include "ctl/undo/undo.h"

struct replay {
    struct undo *u;
    struct id_map barred; /* by hash: the directories that are too open to get anything */
};

void undo_renew_vacancy(struct undo *u)
{
    vacancy_fini(&u->vacancy);
    vacancy_init_at(&u->vacancy, u->past.cluster, buf_span(&u->target), u->past.path.len > 0,
                    u->past.err);
}

enum obstacle undo_obstacle_of(enum difference d)
{
    return d == DIFF_KEPT      ? OBSTACLE_OCCUPIED
           : d == DIFF_BLOCKED ? OBSTACLE_CLASH
           : d == DIFF_OLD_LOG ? OBSTACLE_OLD_LOG
                               : OBSTACLE_NONE;
}

/* Takes a change out of the report. Without an obstacle, its name is back all the same. */
static int withdraw(struct replay *r, const struct key_change *c, enum obstacle obstacle)
{
    struct undo_report *report = &r->u->report;

    if (c->tag == ROLE_PARENT)
        return 0;
    report->summary.counts[c->kind == CHANGE_CREATE ? DIFF_MISSING : DIFF_CHANGED]--;
    report->summary.counts[DIFF_NONE] += obstacle == OBSTACLE_NONE;
    report->n_bytes -= min_u64(c->n_bytes, report->n_bytes);
    report->n_moved_back -= c->former_name.len > 0;
    return obstacle != OBSTACLE_NONE
               ? undo_report_fail(report, text_from(c->key, r->u->into.len), obstacle)
               : 0;
}

/* Somebody else has made the directory since the plan. */
static int meet_directory(struct replay *r, const struct key_change *c)
{
    const struct cut_row saved = {.rec.rec = c->rec};
    struct cut_row live = {0};
    bool is_closed = false, is_back = false;
    int rc = past_read(&r->u->past, c->key, 0, &live);

    if (rc == 0 && record_is_live(&live.rec.rec))
        rc = marker_is_as_closed(&live.rec.rec, &c->rec, &is_closed);
    if (rc == 0 && is_closed && c->rec.size == 0)
        rc = pick_is_back(&r->u->past, c->key, &saved, &live, &is_back);
    if (rc == 0 && !is_closed)
        rc = id_map_set(&r->barred, undo_name_id(c->key), OBSTACLE_MORE_OPEN);
    row_fini(&live);
    return rc < 0 ? rc : withdraw(r, c, is_back ? OBSTACLE_NONE : OBSTACLE_OCCUPIED);
}

static int on_end(void *replay, const struct key_change *c, int rc)
{
    struct replay *r = replay;
    enum obstacle obstacle = rc == -EEXIST                               ? OBSTACLE_OCCUPIED
                             : rc == DELETION_OVERTAKEN || rc == -ENOENT ? OBSTACLE_OVERTAKEN
                             : rc == -ESTALE || rc == -EBADMSG           ? OBSTACLE_UNREADABLE
                                                                         : OBSTACLE_NONE;

    r->u->has_written |= rc == 0;
    if (rc == 0)
        r->u->progress.n_bytes += c->n_bytes;
    if (obstacle == OBSTACLE_NONE)
        return rc;
    if (key_is_marker(c->key) && rc == -EEXIST)
        return meet_directory(r, c);
    rc = key_is_marker(c->key) ? id_map_set(&r->barred, undo_name_id(c->key), obstacle)
                               : restorer_note_failure(&r->u->restorer, c);
    return rc < 0 ? rc : withdraw(r, c, obstacle);
}

/* Waits for the directories above the name, and returns what they hold against it, or -errno. */
static int find_barrier(struct replay *r, struct span name)
{
    int rc = tree_writer_await(r->u->writer, name);

    while (rc == 0 && r->barred.n_used > 0 && (name = key_parent(name)).len > 0)
        rc = (int)id_map_get(&r->barred, undo_name_id(name));
    return rc;
}

static bool is_superseded(const struct undo *u, const struct step *s)
{
    uint64_t last = s->pair.same_file ? id_map_get(&u->last_overwrites, s->live_number) : 0;

    return last != 0 && last != undo_name_id(buf_span(&s->pair.saved->key));
}

static struct key_change change_of(struct replay *r, const struct step *s)
{
    const struct name_pair *p = &s->pair;
    bool creates = p->difference == DIFF_MISSING;
    struct usage added = creates ? s->growth : usage_of(p->name, &p->saved->rec.rec);

    return (struct key_change){creates        ? CHANGE_CREATE
                               : p->same_file ? CHANGE_OVERWRITE
                                              : CHANGE_REPLACE,
                               p->name,
                               .rec.expires_ns = p->saved->rec.rec.expires_ns,
                               .is_copy = true,
                               .listed = creates ? (struct listed_state){0} : s->listed,
                               .home = p->home,
                               .former_name = p->former_name,
                               .on_end = on_end,
                               .ctx = r,
                               .tag = p->tag,
                               .n_bytes = (uint64_t)added.bytes};
}

/* A directory may get only some of its entries back, so its old mtime would mislead. */
static int restore(struct undo *u, const struct step *s, struct key_change c)
{
    struct cut_row saved = *s->pair.saved;
    struct step renewed = *s;

    if (key_is_marker(c.key) && saved.rec.rec.mode != 0)
        saved.rec.rec.mtime_ns = (int64_t)cluster_now(u->past.cluster).now_us * 1000;
    renewed.pair.saved = &saved;
    return restorer_add(&u->restorer, &renewed, c);
}

static int apply(void *replay, const struct step *s)
{
    struct replay *r = replay;
    struct undo *u = r->u;
    struct name_pair now = s->pair;
    struct key_change c;
    int rc = vacancy_check(&u->vacancy, &now);

    if (rc < 0 || !difference_is_change(s->pair.difference))
        return rc;
    c = change_of(r, s);
    u->progress.done = u->progress.n_keys += c.tag == ROLE_SELECTED;
    progress_update(&u->progress);
    if (is_superseded(u, s))
        return withdraw(r, &c, OBSTACLE_NONE);
    /* The write finds out whether a name is taken, and by what. */
    rc = now.difference == DIFF_KEPT ? OBSTACLE_NONE : (int)undo_obstacle_of(now.difference);
    if (rc == 0)
        rc = find_barrier(r, c.key);
    return rc < 0 ? rc : rc > 0 ? withdraw(r, &c, (enum obstacle)rc) : restore(u, s, c);
}

static int make_into(struct undo *u)
{
    struct cut_row root = {0};
    int rc = past_read(&u->past, span_str(ROOT_KEY), 0, &root);
    bool has_rights = rc == 0 && record_is_live(&root.rec.rec) &&
                      member_is_root(span_str(ROOT_KEY), &root.rec.rec);

    if (rc == -EACCES)
        *u->past.err = (struct err){0};
    if (rc == 0 || rc == -EACCES)
        rc = tree_writer_make_root(u->writer, has_rights ? &root.rec.rec : NULL, u->into);
    row_fini(&root);
    return rc;
}

int undo_replay(struct undo *u)
{
    struct replay r = {.u = u};
    int rc = u->into.len > 0 ? make_into(u) : 0;

    undo_renew_vacancy(u);
    if (rc == 0)
        rc = tree_writer_replay(u->writer, apply, &r);
    rc = tree_writer_finish(u->writer, rc);
    id_map_fini(&r.barred);
    return rc;
}
