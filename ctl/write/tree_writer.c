/* tree_writer.c - passes each change through the rules, and then on to key_writes.h. */
#include "ctl/write/tree_writer.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/private_errors.h"
#include "common/cluster/holders.h"
#include "common/io/spool.h"
#include "common/proto/key_class.h"
#include "common/proto/rename_note.h"
#include "ctl/base/output.h"
#include "ctl/base/stop.h"
#include "ctl/write/directories.h"
#include "ctl/write/forecast.h"
#include "ctl/write/heritage.h"
#include "ctl/write/markers.h"
#include "ctl/write/parents.h"
#include "ctl/write/removals.h"

#define N_REMOVALS 128U /* that are deleted together */

struct tree_writer {
    struct cluster *cluster;
    struct span prefix;
    struct err *err;
    struct authorship by;
    struct holders holders;
    struct directories *directories;
    struct known_keys keys;
    struct heritage heritage;
    struct removals removals;
    size_t n_removals_kept; /* by the last delete_passed() */
    struct key_writes *writes;

    bool has_plan;
    struct tree_plan plan;
    struct forecast forecast;
    struct usage before, after;
    uint64_t n_freed;
    struct id_map live_files, saved_files; /* see measure() */
};

/* --- the plan --------------------------------------------------------------------------------- */

int tree_writer_check_key(struct tree_writer *w, struct span key)
{
    return holders_check_key(&w->holders, key, w->err);
}

/* What a name counts for. */
struct share {
    struct usage usage; /* a linked file has its bytes at its first name, ... */
    uint64_t n_freed;   /* ... but they go only with the last */
};

/* `names` has the number of each linked file's names so far. */
static int measure(struct id_map *names, struct span name, const struct cut_row *row,
                   struct share *out)
{
    uint64_t group = row != NULL ? row->rec.rec.links.group : 0, n;

    out->usage = row != NULL ? usage_of(name, &row->rec.rec) : (struct usage){0};
    out->n_freed = (uint64_t)out->usage.bytes;
    if (group == 0)
        return 0;
    n = id_map_get(names, group) + 1;
    if (n > 1)
        out->usage.bytes = 0;
    if (n != record_n_links(&row->rec.rec))
        out->n_freed = 0;
    return id_map_set(names, group, n);
}

static int note_directories(struct tree_writer *w, const struct name_pair *p)
{
    bool has_marker = p->live != NULL && key_is_marker(p->name) &&
                      record_is_live(&p->live->rec.rec) &&
                      !key_is_soft_deleted(p->name, p->live->rec.rec.mode);
    int rc = has_marker ? directories_rely_on(w->directories, p->name) : 0;

    if (rc == 0 && (p->difference == DIFF_MISSING || p->difference == DIFF_EXTRA))
        rc = directories_expect(w->directories, p->name);
    return rc;
}

/* Checks a name, and the other keys that its change writes. */
static int check_keys(struct tree_writer *w, struct span name, struct span home,
                      struct span former_name)
{
    int rc = tree_writer_check_key(w, name);

    if (rc == 0 && home.len > 0)
        rc = tree_writer_check_key(w, key_placed_as(home));
    return rc == 0 && former_name.len > 0 ? tree_writer_check_key(w, former_name) : rc;
}

static int check_pair(struct tree_writer *w, const struct name_pair *p)
{
    return difference_is_change(p->difference) ? check_keys(w, p->name, p->home, p->former_name)
                                               : 0;
}

int tree_writer_plan(struct tree_writer *w, const struct name_pair *p)
{
    bool is_change = difference_is_change(p->difference);
    struct share before = {0}, after = {0};
    int rc = check_pair(w, p);

    if (rc < 0)
        return rc;
    if (!w->has_plan)
        forecast_init(&w->forecast, w->cluster, w->prefix);
    w->has_plan = true;
    rc = note_directories(w, p);
    if (rc == 0 && (is_change || p->difference == DIFF_NONE))
        rc = measure(&w->live_files, p->name, p->live, &before);
    if (rc == 0 && (is_change || p->difference == DIFF_NONE))
        rc = measure(&w->saved_files, p->name, p->saved, &after);
    w->before = usage_plus(w->before, before.usage);
    w->after = usage_plus(w->after, after.usage);
    w->n_freed += before.n_freed;
    forecast_add(&w->forecast, p->name, usage_minus(after.usage, before.usage));
    if (p->former_name.len > 0)
        forecast_add(&w->forecast, p->former_name, before.usage);
    if (rc == 0)
        rc = tree_plan_add(&w->plan, p, usage_minus(after.usage, before.usage), before.n_freed);
    if (rc < 0)
        return err_set(w->err, rc, "cannot keep the plan in %s: %s; TMPDIR names another place",
                       spool_get_dir(), strerror(-rc));
    return 0;
}

struct usage tree_writer_usage_before(const struct tree_writer *w)
{
    return w->before;
}

struct usage tree_writer_usage_after(const struct tree_writer *w)
{
    return w->after;
}

uint64_t tree_writer_n_freed(const struct tree_writer *w)
{
    return w->n_freed;
}

int tree_writer_check_room(const struct tree_writer *w)
{
    return forecast_check(&w->forecast, w->err);
}

bool tree_writer_plans_entries_in(const struct tree_writer *w, struct span dir)
{
    return directories_is_expecting(w->directories, dir);
}

struct replay {
    struct tree_writer *writer;
    int (*visit)(void *ctx, const struct step *s);
    void *ctx;
};

static void announce_step(void *replay, const struct step *s)
{
    const struct replay *r = replay;

    if (difference_is_change(s->pair.difference) && s->listed.digest != 0)
        directories_announce(r->writer->directories, s->pair.name);
}

static int visit_step(void *replay, const struct step *s)
{
    const struct replay *r = replay;
    int rc = stop_check(r->writer->err);

    return rc < 0 ? rc : r->visit(r->ctx, s);
}

static int check_step(void *writer, const struct step *s)
{
    return check_pair(writer, &s->pair);
}

/* The plan may have waited long for its confirmation. */
int tree_writer_replay(struct tree_writer *w, int (*visit)(void *ctx, const struct step *s),
                       void *ctx)
{
    struct replay r = {w, visit, ctx};
    int rc = holders_check_tree(w->cluster, w->prefix, w->err);

    holders_forget(&w->holders);
    if (rc == -EBUSY) {
        *w->err = (struct err){0};
        rc = tree_plan_replay(&w->plan, &(struct plan_visitor){NULL, check_step, w});
    }
    return rc < 0
               ? rc
               : tree_plan_replay(&w->plan, &(struct plan_visitor){announce_step, visit_step, &r});
}

/* --- one change ------------------------------------------------------------------------------- */

static enum name_event event_of(const struct key_change *c)
{
    if (c->kind == CHANGE_DELETE || c->kind == CHANGE_UNMARK)
        return NAME_DELETED;
    return c->is_new_name ? NAME_CREATED : NAME_REPLACED;
}

static int ignore_absence(void *ctx, const struct key_change *c, int rc)
{
    (void)ctx, (void)c;
    return rc == -ENOENT || rc == DELETION_OVERTAKEN ? 0 : rc;
}

static int on_end(void *writer, const struct key_change *c, int rc)
{
    struct tree_writer *w = writer;
    int own = rc == 0 ? directories_note(w->directories, c->key, event_of(c)) : 0;

    if (own == 0 && rc == 0 && c->former_name.len > 0)
        own = directories_note(w->directories, c->former_name, NAME_CREATED);
    if (rc == DELETION_OVERTAKEN)
        tree_writer_spare(w, c->key);
    /* A soft-deleted marker would not outlast a moment without entries, so it was stored live. */
    if (own == 0 && rc == 0 && key_is_soft_deleted(c->key, c->rec.mode))
        own = removals_add(&w->removals, DOOM_RESTORING,
                           &(struct key_change){.key = c->key, .on_end = ignore_absence});
    if (c->on_end != NULL)
        rc = c->on_end(c->ctx, c, rc);
    return rc < 0 ? rc : own;
}

static int begin(struct tree_writer *w, struct key_change c)
{
    bool stores = event_of(&c) != NAME_DELETED;
    int rc = check_keys(w, c.key, c.link.from.len > 0 ? c.link.from : c.home, c.former_name);

    if (rc == 0 && c.former_name.len > 0)
        rc = directories_enter(w->directories, c.former_name, true);
    /* A directory that is being stored is checked by that write. */
    if (rc == 0)
        rc = key_writes_await(w->writes, c.key);
    if (rc == 0)
        rc = directories_enter(w->directories, c.key, stores);
    if (rc < 0)
        return rc;
    c.is_unstamped = directories_needs_stamp(w->directories, c.key);
    /* Or mounts, which have seen its entries change, would take its saved mtime for outdated. */
    c.renews_ctime |= key_is_marker(c.key) && directories_has_changed(w->directories, c.key);
    return key_writes_add(w->writes, &c);
}

static int delete_directory(struct tree_writer *w, const struct doomed_dir *r)
{
    struct key_change c = {CHANGE_DELETE, buf_span(&r->dir), .listed = r->listed,
                           .on_end = r->on_end, .ctx = r->ctx};
    bool is_gone = false;
    int rc;

    if (r->kind != DOOM_SOFT_DELETED)
        return r->kind == DOOM_SPARED ? 0 : begin(w, c);
    rc = marker_is_missing(w->cluster, c.key, &is_gone, w->err);
    return rc == 0 && is_gone ? directories_note(w->directories, c.key, NAME_DELETED) : rc;
}

static int delete_passed(struct tree_writer *w, struct span key)
{
    struct removals passed = {0};
    int rc = key_writes_wait(w->writes, 0);

    if (rc == 0)
        rc = removals_take_passed(&w->removals, key, &passed);
    w->n_removals_kept = removals_count(&w->removals);
    for (size_t i = 0; i < removals_count(&passed); i++)
        directories_announce(w->directories, buf_span(&removals_at(&passed, i)->dir));
    for (size_t i = 0; rc == 0 && i < removals_count(&passed); i++) {
        if (i > 0 && removals_at(&passed, i)->depth != removals_at(&passed, i - 1)->depth)
            rc = key_writes_wait(w->writes, 0);
        if (rc == 0)
            rc = delete_directory(w, removals_at(&passed, i));
    }
    removals_fini(&passed);
    return key_writes_wait(w->writes, rc);
}

static int add(struct tree_writer *w, const struct key_change *c, enum doom if_directory)
{
    int rc = removals_count(&w->removals) >= w->n_removals_kept + N_REMOVALS
                 ? delete_passed(w, c->key)
                 : 0;

    if (rc < 0)
        return rc;
    return c->kind == CHANGE_DELETE && key_is_marker(c->key)
               ? removals_add(&w->removals, if_directory, c)
               : begin(w, *c);
}

/* --- kinds of change -------------------------------------------------------------------------- */

int tree_writer_add(struct tree_writer *w, const struct key_change *c)
{
    return add(w, c, DOOM_LIVE);
}

int tree_writer_add_planned(struct tree_writer *w, const struct key_change *c, struct usage growth)
{
    struct key_change planned = *c;
    bool was_taken = w->forecast.is_taken;
    int rc = 0;

    planned.is_exempt = forecast_take(&w->forecast, c->key, growth);
    if (w->forecast.is_taken && !was_taken) /* or it could take the room of an earlier write */
        rc = key_writes_wait(w->writes, 0);
    return rc < 0 ? rc : tree_writer_add(w, &planned);
}

static int ignore_existence(void *ctx, const struct key_change *c, int rc)
{
    (void)ctx, (void)c;
    return rc == -EEXIST ? 0 : rc;
}

int tree_writer_add_imported(struct tree_writer *w, const struct key_change *c, struct span new_dir)
{
    struct key_change member = *c;
    int rc = 0;

    for (struct span dir = new_dir; rc == 0 && dir.len > 0 && dir.len < c->key.len; dir.len++) {
        struct key_change parent = {CHANGE_CREATE, dir, .on_end = ignore_existence};

        if (!key_is_marker(dir))
            continue;
        rc = heritage_of_parent(&w->heritage, dir, new_dir, &parent.rec);
        parent.rec.rdev = inode_number_from(hash_fmix64(c->rec.rdev + dir.len)) | UINT64_C(1) << 32;
        if (rc == 0 && parent.rec.mode != 0)
            rc = tree_writer_add(w, &parent);
    }
    if (rc == 0)
        rc = heritage_apply(&w->heritage, c->key, new_dir, &member.rec);
    return rc < 0 ? rc : tree_writer_add(w, &member);
}

int tree_writer_delete(struct tree_writer *w, const struct step *s, change_end_fn *on_deleted,
                       void *ctx)
{
    const struct key_change c = {CHANGE_DELETE,        s->pair.name, .listed = s->listed,
                                 .on_end = on_deleted, .ctx = ctx,   .n_bytes = s->n_freed};

    return add(w, &c, key_is_soft_deleted(c.key, s->live_mode) ? DOOM_SOFT_DELETED : DOOM_LIVE);
}

int tree_writer_clear(struct tree_writer *w, struct span key)
{
    return tree_writer_wait(
        w, begin(w, (struct key_change){CHANGE_DELETE, key, .on_end = ignore_absence}));
}

void tree_writer_spare(struct tree_writer *w, struct span key)
{
    removals_spare(&w->removals, key);
}

/* --- missing parents -------------------------------------------------------------------------- */

/* Sets *out to the outermost directory at or above `dir` below which none has a marker. */
static int prepare_parents(struct tree_writer *w, struct span dir, struct span *out)
{
    int rc = tree_writer_check_key(w, dir);

    if (rc == 0)
        rc = directories_enter(w->directories, dir, true);
    for (*out = dir; dir.len > 0 && !directories_has_marker(w->directories, dir);
         dir = key_parent(dir))
        *out = dir;
    return rc;
}

int tree_writer_make_parents(struct tree_writer *w, struct span from, bool is_implicit,
                             struct span to)
{
    struct span outermost;
    int rc = prepare_parents(w, to, &outermost);

    if (rc == 0)
        rc = parents_make_for_copy(w->cluster, from, is_implicit, to, w->err);
    return rc == 0 && outermost.len < to.len ? directories_note_entry(w->directories, outermost)
                                             : rc;
}

int tree_writer_make_root(struct tree_writer *w, const struct record *root, struct span dir)
{
    struct span outermost;
    bool is_missing = false;
    int rc = prepare_parents(w, dir, &outermost);

    if (rc == 0)
        rc = marker_is_missing(w->cluster, dir, &is_missing, w->err);
    if (rc == 0)
        rc = parents_make_for_root(w->cluster, root, dir, w->err);
    return rc == 0 && is_missing ? directories_note_entry(w->directories, outermost) : rc;
}

/* --- the writer ------------------------------------------------------------------------------- */

void tree_writer_sign(struct tree_writer *w, const char *command, bool keeps_nothing)
{
    w->by = (struct authorship){{.uid = geteuid(), .pid = (uint32_t)getpid()},
                                .keeps_nothing = keeps_nothing};
    (void)snprintf(w->by.who.program, sizeof(w->by.who.program), "%s", command);
}

struct known_keys *tree_writer_keys(struct tree_writer *w)
{
    return &w->keys;
}

int tree_writer_await(struct tree_writer *w, struct span key)
{
    return key_writes_await(w->writes, key);
}

int tree_writer_wait(struct tree_writer *w, int rc)
{
    return key_writes_wait(w->writes, rc);
}

int tree_writer_finish(struct tree_writer *w, int rc)
{
    rc = key_writes_wait(w->writes, rc);
    if (rc == 0)
        rc = delete_passed(w, (struct span){0});
    return directories_finish(w->directories, rc);
}

int tree_writer_new(struct cluster *cluster, struct span prefix, struct err *err,
                    struct tree_writer **out)
{
    struct tree_writer *w = calloc(1, sizeof(*w));

    if (w == NULL)
        return -ENOMEM;
    *w = (struct tree_writer){cluster,
                              prefix,
                              err,
                              .holders = {cluster, .prefix = prefix},
                              .keys = {cluster, prefix, .err = err},
                              .heritage.keys = &w->keys};
    w->directories = directories_new(cluster, err);
    if (w->directories == NULL ||
        key_writes_new(&(struct key_writes_opts){cluster, err, on_end, w, &w->by}, &w->writes) <
            0) {
        tree_writer_free(w);
        return -ENOMEM;
    }
    *out = w;
    return 0;
}

void tree_writer_free(struct tree_writer *w)
{
    if (w == NULL)
        return;
    key_writes_free(w->writes);
    removals_fini(&w->removals);
    heritage_fini(&w->heritage);
    known_keys_fini(&w->keys);
    directories_free(w->directories);
    holders_forget(&w->holders);
    tree_plan_fini(&w->plan);
    forecast_fini(&w->forecast);
    id_map_fini(&w->live_files);
    id_map_fini(&w->saved_files);
    free(w);
}
