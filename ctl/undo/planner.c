/*
 * planner.c - picks the last selected removal of each key, and decides what that takes.
 *
 * A removal is of a name, except that the overwrite of a linked file is of the file. It is stated
 * at the file's home, whichever name the writer has used, and is undone wherever the file is now.
 */
#include <errno.h>

#include "common/base/text.h"
#include "common/client/register/expiry.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/rename_note.h"
#include "ctl/undo/ancestry.h"
#include "ctl/undo/former_names.h"
#include "ctl/undo/linked.h"
#include "ctl/undo/own_files.h"
#include "ctl/undo/undo.h"

/* The last selected removal at the home of a linked file. */
struct file_pick {
    struct buf home;
    struct pick pick; /* REMOVAL_DELETED: the file's end, which its names bring back */
};

struct planner {
    struct undo *u;
    struct ancestry ancestry;
    struct former_names former_names;
    struct own_files own_files;
    struct id_map overwritten_us; /* by a file's number: the time of its u->last_overwrites */
    struct buf target;            /* see target_of() */
    /* Of the present name: */
    bool has_pick, has_earlier;
    bool was_repeated; /* the next removal, since its repetitions come just before it */
    struct pick pick;
    struct buf files; /* an array of struct file_pick */
    struct buf home;  /* of the latest removal */
    struct cut_row occupant, saved;
    struct linked_file linked;
};

/* What is to become of one name. */
struct wish {
    struct span name;
    const struct pick *pick;
    const struct cut_row *saved;
    const struct cut_row *live; /* in the target */
};

static size_t n_files(const struct planner *p)
{
    return p->files.len / sizeof(struct file_pick);
}

static struct file_pick *file_at(const struct planner *p, size_t i)
{
    return (struct file_pick *)(void *)p->files.data + i;
}

/* Returns the name that gets the file; valid until the next call. Empty: out of memory. */
static struct span target_of(struct planner *p, struct span name)
{
    buf_set(&p->target, p->u->into);
    buf_add_span(&p->target, name);
    return p->target.err == 0 ? buf_span(&p->target) : (struct span){0};
}

static int fail(struct planner *p, struct span name, enum obstacle obstacle)
{
    return undo_report_fail(&p->u->report, name, obstacle);
}

/* --- picking --- */

/* A time may select a removal without its repetitions, but it is then not the last version. */
static int take(const struct planner *p, struct pick *pick, const struct trash_event *e,
                enum match match)
{
    int rc = pick_set(pick, e);

    if (p->was_repeated)
        pick->obstacle = OBSTACLE_REPEATED;
    if (match == MATCH_PERHAPS && pick->obstacle == OBSTACLE_NONE)
        pick->obstacle = OBSTACLE_AUTHOR_UNKNOWN;
    return rc;
}

static int pick_for_file(struct planner *p, const struct trash_event *e)
{
    struct trash_event of_name = *e;
    enum match match;

    of_name.group = e->removal.kind == REMOVAL_DELETED ? 0 : e->group;
    match = choice_match(&p->u->choice, &of_name);
    buf_clear(&p->home);
    if (e->group != 0)
        link_internal_key(&p->home, e->group, e->name);
    else
        buf_add_span(&p->home, e->name);
    if (match == MATCH_NO || p->home.err < 0)
        return p->home.err;
    if (n_files(p) > 0 &&
        span_eq(buf_span(&file_at(p, n_files(p) - 1)->home), buf_span(&p->home))) {
        p->has_earlier = true;
        return 0;
    }
    buf_add(&p->files, &(struct file_pick){.home = p->home}, sizeof(struct file_pick));
    if (p->files.err < 0)
        return p->files.err;
    p->home = (struct buf){0};
    return take(p, &file_at(p, n_files(p) - 1)->pick, e, match);
}

static int pick_for_name(struct planner *p, const struct trash_event *e)
{
    enum match match = choice_match(&p->u->choice, e);

    if (match == MATCH_NO)
        return 0;
    if (p->has_pick) {
        p->has_earlier |= match == MATCH_YES && !key_is_marker(e->name);
        return 0;
    }
    p->has_pick = true;
    return take(p, &p->pick, e, match);
}

static int on_removal(void *planner, struct span name, const struct trash_event *e)
{
    struct planner *p = planner;
    int rc = key_is_marker(name) ? ancestry_note_removal(&p->ancestry, e) : 0;

    if (rc == 0)
        rc = e->group == 0 && span_eq(name, e->name) ? pick_for_name(p, e) : pick_for_file(p, e);
    p->was_repeated = e->fate == TRASH_REPEATED;
    return rc;
}

/* --- steps --- */

static int add_parent(void *planner, const struct parent *dir)
{
    struct planner *p = planner;
    struct undo *u = p->u;
    struct name_pair pair = {dir->saved != NULL ? DIFF_MISSING : DIFF_KEPT, target_of(p, dir->dir),
                             dir->live, dir->saved, .tag = ROLE_PARENT};
    int rc = pair.name.len > 0 ? vacancy_check(&u->vacancy, &pair) : -ENOMEM;

    if (rc == 0 && pair.difference == DIFF_KEPT && dir->saved != NULL)
        pair.difference = DIFF_MISSING; /* the write will find what has just appeared */
    if (rc < 0 || pair.difference == DIFF_BLOCKED)
        return rc;
    u->report.n_parents += dir->live == NULL;
    u->report.n_substitutes += dir->is_substitute;
    return tree_writer_plan(u->writer, &pair);
}

/* Returns 1 if it has found an obstacle. */
static int add_step(struct planner *p, struct span name, struct name_pair pair)
{
    struct undo *u = p->u;
    int64_t n_before = tree_writer_usage_after(u->writer).bytes;
    int rc;

    pair.name = target_of(p, name);
    rc = pair.name.len > 0 ? vacancy_check(&u->vacancy, &pair) : -ENOMEM;
    if (rc == 0 && undo_obstacle_of(pair.difference) != OBSTACLE_NONE)
        return (rc = fail(p, name, undo_obstacle_of(pair.difference))) < 0 ? rc : 1;
    if (rc == 0)
        rc = undo_report_add(&u->report, &pair);
    if (rc == 0)
        rc = tree_writer_plan(u->writer, &pair);
    if (pair.difference != DIFF_NONE)
        u->report.n_bytes += (uint64_t)(tree_writer_usage_after(u->writer).bytes - n_before);
    return rc;
}

static int add_unchanged(struct planner *p, const struct wish *w)
{
    const struct record *saved = &w->saved->rec.rec;
    int rc = 0;

    if (saved->links.role == LINK_COPY)
        rc = restorer_add_anchor(&p->u->restorer, saved->links.group, target_of(p, w->name),
                                 w->live->rec.rec.rdev);
    return rc < 0 ? rc
                  : add_step(p, w->name,
                             (struct name_pair){DIFF_NONE, .live = w->live, .saved = w->live});
}

/* Only other interfaces than a mount can have had a file and a directory of one name. */
static bool would_hide_file(struct planner *p, const struct wish *w)
{
    const unsigned selected_file = KNOWN_RESTORED | KNOWN_SHADOWED_FILE | KNOWN_SHADOWED_SYMLINK;
    struct span target = target_of(p, w->name);

    for (size_t len = 1; w->pick->is_by_mount && len < target.len; len++)
        if (target.data[len] == '/' && target.data[len - 1] != '/' &&
            (known_keys_peek(&p->u->vacancy.keys, span_of(target.data, len)) & selected_file))
            return true;
    return false;
}

/* Returns 1 if the name cannot lie below its directories. */
static int add_parents(struct planner *p, const struct wish *w)
{
    enum obstacle obstacle = OBSTACLE_CLASH;
    int rc = would_hide_file(p, w);

    if (rc == 0) {
        rc = ancestry_prepare(&p->ancestry, w->name, w->pick->time_us);
        obstacle = OBSTACLE_MORE_OPEN;
    }
    return rc == 1 && (rc = fail(p, w->name, obstacle)) == 0 ? 1 : rc;
}

static struct span home_of_link(const struct cut_row *saved)
{
    return record_is_alias(&saved->rec.rec) ? saved->rec.rec.links.home : (struct span){0};
}

static int add_creation(struct planner *p, const struct wish *w)
{
    int rc = add_parents(p, w);

    if (rc == 0)
        rc = add_step(p, w->name,
                      (struct name_pair){DIFF_MISSING, .live = w->live, .saved = w->saved,
                                         .home = home_of_link(w->saved)});
    return rc == 0 && key_is_marker(w->name)
               ? ancestry_note_planned(&p->ancestry, w->name, w->saved)
               : rc;
}

/* Format 1 has large values that are no trees. */
static bool would_be_kept(const struct planner *p, const struct record *live)
{
    return live->size <= p->u->past.reach.room && record_flat_size(live) <= INLINE_VALUE_MAX;
}

static int add_replacement(struct planner *p, const struct wish *w)
{
    const struct record *live = &w->live->rec.rec;
    struct name_pair pair = {DIFF_CHANGED, .live = w->live, .saved = w->saved,
                             .home = home_of_link(w->saved)};
    int rc = 0;

    if (w->pick->kind == REMOVAL_REPLACED)
        rc = former_name_find(&p->former_names, &p->u->vacancy.keys, w->name, record_file_id(live),
                              w->pick->time_us, &pair.former_name);
    if (rc == 0 && pair.former_name.len == 0 && record_n_links(live) == 1 &&
        !would_be_kept(p, live))
        return fail(p, w->name, OBSTACLE_WOULD_LOSE);
    if (rc == 0)
        rc = add_parents(p, w);
    return rc != 0 ? rc : add_step(p, w->name, pair);
}

/* --- an overwritten file --- */

static bool has_expired(const struct planner *p, const struct cut_row *saved)
{
    return expiry_is_due(saved->rec.rec.expires_ns, cluster_now(p->u->past.cluster));
}

/* Several of a file's keys may have had overwrites. The replay skips all but the last. */
static int plan_overwrite(struct planner *p, const struct wish *w)
{
    struct undo *u = p->u;
    uint64_t number = w->live->rec.rec.rdev;
    bool is_back = false;
    int rc = 0;

    if (w->live->rec.rec.links.group != 0) {
        if (id_map_get(&p->overwritten_us, number) >= w->pick->time_us)
            return 0;
        rc = id_map_set(&p->overwritten_us, number, w->pick->time_us);
        if (rc == 0)
            rc = id_map_set(&u->last_overwrites, number, undo_name_id(buf_span(&w->saved->key)));
    }
    if (rc == 0)
        rc = pick_is_back(&u->past, w->name, w->saved, w->live, &is_back);
    if (rc < 0 || is_back)
        return rc < 0 ? rc : add_unchanged(p, w);
    if (has_expired(p, w->saved) || !would_be_kept(p, &w->live->rec.rec))
        return fail(p, w->name, has_expired(p, w->saved) ? OBSTACLE_EXPIRED : OBSTACLE_WOULD_LOSE);
    return add_step(p, w->name,
                    (struct name_pair){DIFF_CHANGED, .live = w->live, .saved = w->saved,
                                       .same_file = true, .home = buf_span(&w->live->key)});
}

/* Sets w->live to the overwritten file, or to NULL if that has no name left. */
static int find_overwritten(struct planner *p, struct span home, struct wish *w)
{
    uint64_t number = w->saved->rec.rec.rdev;
    bool is_own = true;
    int rc;

    if (w->live != NULL && number != 0 && w->live->rec.rec.rdev == number &&
        !cut_row_is_denied(w->live))
        return 0;
    w->live = NULL;
    if (!w->pick->was_linked)
        return 0;
    rc = past_read(&p->u->past, home, number, &p->occupant);
    if (rc == 0 && record_is_live(&p->occupant.rec.rec)) {
        w->live = &p->occupant;
        rc = own_files_have_live(&p->own_files, w->live, &is_own);
    }
    if (rc != -EACCES && (rc < 0 || is_own))
        return rc;
    *p->u->past.err = (struct err){0};
    return (rc = fail(p, w->name, OBSTACLE_DENIED)) < 0 ? rc : 1;
}

static int plan_file(struct planner *p, struct span name, const struct file_pick *f,
                     const struct cut_row *live)
{
    struct wish w = {name, &f->pick, &f->pick.saved, live};
    int rc;

    if (f->pick.obstacle != OBSTACLE_NONE)
        return fail(p, name, f->pick.obstacle);
    rc = find_overwritten(p, buf_span(&f->home), &w);
    return rc != 0          ? rc
           : w.live != NULL ? plan_overwrite(p, &w)
                            : fail(p, name, OBSTACLE_FILE_GONE);
}

/* --- a name --- */

/* Gives a file its number as the group, by which the restorer joins its names. */
static int set_saved(struct planner *p, struct wish *w, const struct cut_row *file, uint64_t group)
{
    struct record rec = file->rec.rec;

    rec.links = group != 0 ? (struct links){LINK_COPY, group, .id = 2} : (struct links){0};
    w->saved = &p->saved;
    return row_set(&p->saved, buf_span(&file->key), &rec);
}

static int set_link(struct planner *p, struct wish *w, const struct cut_row *file)
{
    const struct record *rec = &file->rec.rec;
    struct record alias =
        record_as_alias(rec, &(struct alias){rec->rdev, rec->rdev, 1, buf_span(&file->key)});

    w->saved = &p->saved;
    return row_set(&p->saved, w->name, &alias);
}

/* Sets w->saved. Returns 1 if the name's file is lost. */
static int find_saved(struct planner *p, struct wish *w)
{
    const struct record *rec = &w->pick->saved.rec.rec;
    struct linked_file *f = &p->linked;
    bool is_own = true;
    int rc;

    if (!record_is_alias(rec)) {
        bool is_linked = w->pick->kind != REMOVAL_OVERWRITTEN && rec->rdev != 0 &&
                         id_map_get(&p->u->linked, rec->rdev) != 0;

        return is_linked ? set_saved(p, w, &w->pick->saved, rec->rdev) : 0;
    }
    rc = linked_file_find(&p->u->past, rec->links.home, rec->rdev, rec->links.group, f);
    if (rc == 0 && record_is_live(&f->survivor.rec.rec))
        rc = own_files_have_live(&p->own_files, &f->survivor, &is_own);
    else if (rc == 0 && f->end.obstacle == OBSTACLE_NONE)
        rc = own_files_have_version(&p->own_files, &f->end, &is_own);
    if (rc == 0 && !is_own)
        return (rc = fail(p, w->name, OBSTACLE_DENIED)) < 0 ? rc : 1;
    if (rc == 0 && record_is_live(&f->survivor.rec.rec))
        return p->u->into.len > 0 ? set_saved(p, w, &f->survivor, rec->rdev)
                                  : set_link(p, w, &f->survivor);
    if (rc == 0 && f->end.obstacle != OBSTACLE_NONE)
        return (rc = fail(p, w->name, f->end.obstacle)) < 0 ? rc : 1;
    return rc < 0 ? rc : set_saved(p, w, &f->end.saved, rec->rdev);
}

static int find_occupant(struct planner *p, struct wish *w)
{
    struct span target = target_of(p, w->name);
    unsigned flags = 0;
    int rc = target.len > 0 ? known_keys_find(&p->u->vacancy.keys, target, &flags) : -ENOMEM;

    w->live = NULL;
    if (rc == 0 && (flags & KNOWN_EXISTS) &&
        (rc = past_read(&p->u->past, target, 0, &p->occupant)) == 0 &&
        record_is_live(&p->occupant.rec.rec))
        w->live = &p->occupant;
    return rc;
}

static int is_back(struct planner *p, const struct wish *w, bool *out)
{
    const struct cut_row *file =
        record_is_alias(&w->saved->rec.rec) ? &p->linked.survivor : w->saved;

    *out = file != w->saved && w->live->rec.rec.rdev == file->rec.rec.rdev;
    return *out ? 0 : pick_is_back(&p->u->past, w->name, file, w->live, out);
}

struct succession {
    const struct choice *choice;
    uint64_t time_us;
    bool is_found;
};

static int visit_other(void *succession, const struct trash_event *e)
{
    struct succession *s = succession;

    s->is_found |= e->group == 0 && e->time_us > s->time_us && e->removal.kind == REMOVAL_DELETED &&
                   choice_match(s->choice, e) != MATCH_NO;
    return 0;
}

/* Fails the name, and returns 1, if a later deletion of the other key is selected. */
static int yield_to(struct planner *p, const struct wish *w, struct span other,
                    enum obstacle obstacle)
{
    struct succession s = {&p->u->choice, .time_us = w->pick->time_us};
    int rc = past_of_name(&p->u->past, other, visit_other, &s);

    return rc == 0 && s.is_found && (rc = fail(p, w->name, obstacle)) == 0 ? 1 : rc;
}

/*
 * SQLite commits by deleting its journal, and rolls back if it finds that again. Whoever removes a
 * whole directory meets the database first.
 */
static int check_journal(struct planner *p, const struct wish *w)
{
    struct span database = database_of_log(w->name);

    return database.len > 0 && text_is(text_from(w->name, database.len), "-journal") &&
                   past_has_name(&p->u->past, database)
               ? yield_to(p, w, database, OBSTACLE_SPENT_JOURNAL)
               : 0;
}

/* Of a file and a directory of one name, the one that was removed last comes back. */
static int check_directory(struct planner *p, const struct wish *w)
{
    struct buf dir = {0};
    int rc;

    if (id_map_get(&p->u->removed_dirs, undo_name_id(w->name)) == 0)
        return 0;
    buf_add_span(&dir, w->name);
    buf_u8(&dir, '/');
    rc = dir.err < 0 ? dir.err : yield_to(p, w, buf_span(&dir), OBSTACLE_CLASH);
    buf_fini(&dir);
    return rc;
}

static int plan_absent(struct planner *p, const struct wish *w)
{
    int rc = w->pick->is_by_mount ? check_journal(p, w) : 0;

    if (rc == 0 && w->pick->is_by_mount)
        rc = check_directory(p, w);
    return rc != 0 ? rc : add_creation(p, w);
}

static int refuse_occupied(struct planner *p, const struct wish *w)
{
    struct name_pair staying = {DIFF_KEPT, target_of(p, w->name), .saved = w->saved};
    int rc = vacancy_check(&p->u->vacancy, &staying);

    return rc < 0
               ? rc
               : fail(p, w->name, cut_row_is_denied(w->live) ? OBSTACLE_DENIED : OBSTACLE_OCCUPIED);
}

static int plan_name(struct planner *p, struct wish w)
{
    bool is_absent, is_same = false;
    int rc;

    if (p->u->into.len + w.name.len > KEY_LEN_MAX)
        return fail(p, w.name, OBSTACLE_TOO_LONG);
    rc = find_saved(p, &w);
    if (rc == 0 && p->u->into.len > 0)
        rc = find_occupant(p, &w);
    is_absent = w.live == NULL || key_is_soft_deleted(w.name, w.live->rec.rec.mode);
    if (rc == 0 && !is_absent)
        rc = is_back(p, &w, &is_same);
    if (rc != 0 || is_same)
        return rc != 0 ? rc : add_unchanged(p, &w);
    if (has_expired(p, w.saved))
        return fail(p, w.name, OBSTACLE_EXPIRED);
    if (is_absent)
        return plan_absent(p, &w);
    if (w.pick->kind == REMOVAL_DELETED || p->u->into.len > 0 || cut_row_is_denied(w.live))
        return refuse_occupied(p, &w);
    return add_replacement(p, &w);
}

static int plan_pick(struct planner *p, struct span name, const struct pick *pick,
                     const struct cut_row *live)
{
    struct wish w = {name, pick, &pick->saved, live}, of_file = w;
    int rc;

    if (pick->obstacle != OBSTACLE_NONE)
        return fail(p, name, pick->obstacle);
    if (pick->kind != REMOVAL_OVERWRITTEN || p->u->into.len > 0)
        return plan_name(p, w);
    rc = find_overwritten(p, name, &of_file);
    return rc != 0 ? rc : of_file.live != NULL ? plan_overwrite(p, &of_file) : plan_name(p, w);
}

/* Returns 1 if the linked file had left the token's prefix before this version. */
static int check_version(struct planner *p, struct span name, const struct pick *pick)
{
    bool is_own;
    int rc = own_files_have_version(&p->own_files, pick, &is_own);

    return rc < 0 || is_own ? rc : (rc = fail(p, name, OBSTACLE_DENIED)) < 0 ? rc : 1;
}

/* A copy has no other names to write through, so it gets the last version of all. */
static int plan_picks(struct planner *p, struct span name, const struct cut_row *live)
{
    const struct pick *pick = p->has_pick ? &p->pick : NULL;
    int rc = 0;

    for (size_t i = n_files(p); rc >= 0 && i-- > 0;) {
        const struct file_pick *f = file_at(p, i);

        if (f->pick.kind == REMOVAL_DELETED)
            continue;
        if (p->u->into.len == 0)
            rc = (rc = plan_file(p, name, f, live)) < 0 ? rc : 0;
        else if (pick == NULL || f->pick.time_us > pick->time_us)
            pick = &f->pick;
    }
    if (rc >= 0 && pick != NULL && pick != &p->pick && pick->obstacle == OBSTACLE_NONE)
        rc = check_version(p, name, pick);
    if (rc == 0 && pick != NULL)
        rc = plan_pick(p, name, pick, live);
    return rc < 0 ? rc : 0;
}

static void forget_name(struct planner *p)
{
    for (size_t i = 0; i < n_files(p); i++) {
        buf_fini(&file_at(p, i)->home);
        pick_fini(&file_at(p, i)->pick);
    }
    buf_clear(&p->files);
    p->has_pick = p->has_earlier = p->was_repeated = false;
}

static int on_name(void *planner, struct span name, const struct cut_row *live)
{
    struct planner *p = planner;
    int rc = key_is_marker(name) ? ancestry_note_marker(&p->ancestry, name, live) : 0;

    p->u->report.n_with_earlier += p->has_earlier && p->pick.obstacle != OBSTACLE_REPEATED;
    if (rc == 0)
        rc = plan_picks(p, name, live);
    forget_name(p);
    p->u->progress.n_keys++;
    progress_update(&p->u->progress);
    return rc;
}

int undo_plan(struct undo *u)
{
    struct planner p = {u,
                        {&u->past, u->into, add_parent, .ctx = &p},
                        .former_names = {&u->past, .choice = &u->choice},
                        .own_files.past = &u->past};
    int rc;

    undo_renew_vacancy(u);
    rc = past_walk(&u->past,
                   &(struct past_visitor){on_removal, on_name, &p, u->choice.has_overwritten});
    forget_name(&p);
    ancestry_fini(&p.ancestry);
    former_names_fini(&p.former_names);
    own_files_fini(&p.own_files);
    id_map_fini(&p.overwritten_us);
    pick_fini(&p.pick);
    linked_file_fini(&p.linked);
    row_fini(&p.occupant);
    row_fini(&p.saved);
    buf_fini(&p.target);
    buf_fini(&p.files);
    buf_fini(&p.home);
    return rc;
}
