/* calls.c - brings a tree to where a call has one right result, and compares the real one. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "tests/whole/trees/tree.h"

#define NAME_TIMEOUT_US (61 * VT_S) /* caching.md: before Linux 6.2 */
#define OLD_PATH_US (2 * VT_S)      /* limits.md: "within two seconds at worst" */

/* --- results --- */

void begin_call(struct tree *t, const char *fmt, ...)
{
    struct program *p = t->actor->program;
    const char *key;
    size_t len;
    va_list ap;

    va_start(ap, fmt);
    (void)vsnprintf(p->call, sizeof(p->call), fmt, ap);
    va_end(ap);
    len = strlen(p->call);
    t->n_calls++;
    if (t->handle != NULL)
        (void)snprintf(p->call + len, sizeof(p->call) - len, " (fd %d on %s, call %u)",
                       (int)(t->handle - t->handles), t->actor->process->machine->name, t->n_calls);
    else
        (void)snprintf(p->call + len, sizeof(p->call) - len, " (call %u)", t->n_calls);
    p->step_us = t->begun_us = vt_now();
    p->named_us = t->handle != NULL ? t->handle->opened_us : vt_now();
    key = strchr(p->call, ' ') + 1;
    p->key = key_of("%.*s", (int)strcspn(key, " "), key);
    t->is_doubtful = false;
}

/*
 * mount.md, Open files: "Writers get `ESTALE`". In a container: "A call just after another client's
 * rename may fail", which limits.md extends to other changes of a name.
 */
static bool may_be_stale(const struct tree *t)
{
    const struct opening *h = t->handle;

    if (h != NULL && h->state >= ORPHANED && can_write(h))
        return true;
    return t->paths != PATHS_CURRENT && session_of(t)->seat->kernel.hides_callers;
}

int end_call(struct tree *t, enum effect effect, int result)
{
    struct program *p = t->actor->program;

    if (result == -ESTALE && may_be_stale(t))
        trace(TRACE_CALLS, "[%d] %s: ESTALE", p->task.pid, p->call);
    else
        result = program_vet(p, effect, result);
    review_locks(t);
    if (p->session != NULL && p->session->upset_us != 0)
        t->state = TREE_DAMAGED;
    return t->state == TREE_DAMAGED || !is_serving(p->session) ? EXCUSED : result;
}

static const char *result_name(int result)
{
    return result >= 0 ? "success" : strerrorname_np(-result);
}

/* Returns what the old name had before the rename that has set this one, or NULL. */
static const struct version *find_rename_source(const struct tree *t, const struct version *name)
{
    for (unsigned place = 0; name->item != NULL && place < N_PLACES; place++)
        for (const struct version *v = t->places[place]; v->older != NULL && v->call >= name->call;
             v = v->older)
            if (v->call == name->call && v->older->call < v->call && v->older->item == name->item)
                return v->older;
    return NULL;
}

/* A rename moves the kernel's entry even if that is outdated, until the mount has revoked it. */
static bool may_have_moved_old_type(const struct tree *t, const struct version *name,
                                    struct observer o)
{
    const struct version *source;
    struct choice w;

    if (name->by.session != o.party.session ||
        name->stored_us < earlier_by(vt_now(), CACHE_LAG_US) ||
        (source = find_rename_source(t, name)) == NULL)
        return false;
    w = choice_of(source, o);
    FOR_EACH_VERSION (v, &w)
        if (v->item != NULL && v->item->type != name->item->type)
            return true;
    return may_have_moved_old_type(t, source, o);
}

/* -EPERM: only regular files and directories can have user attributes. */
static bool is_error_of_type(const struct session *s, int err)
{
    return err == -ELOOP || err == -EINVAL || err == -ENOTDIR || err == -EISDIR ||
           (err == -EPERM && !kernel_expires_names(s->kernel));
}

/* caching.md: "The kernel may refuse a call by the old file's type" while it caches the name. */
bool may_have_old_type(const struct tree *t, const struct program *p, unsigned place, int err)
{
    const struct session *s = p->session;
    struct observer o = {{s, .is_apart = false}, .ended_us = vt_now()};
    struct choice w;

    if (s == NULL || place == 0 || !is_error_of_type(s, err))
        return false;
    o.horizon_us =
        earlier_by(p->step_us, kernel_expires_names(s->kernel) ? OLD_PATH_US : NAME_TIMEOUT_US);
    o.horizon_us = max_u64(o.horizon_us, s->started_us);
    w = choice_of(t->places[place], o);
    FOR_EACH_VERSION (v, &w)
        if (v->item != NULL && !is_a(w.newest->item, v->item->type))
            return true;
    return may_have_moved_old_type(t, w.newest, o) ||
           may_have_old_type(t, p, parent_of(place), err);
}

/* limits.md: "The kernel refuses some calls by the type that it has cached"; caching.md, nocto. */
static bool is_refused_by_cache(const struct tree *t, int result)
{
    if (result == -ESTALE)
        return may_be_stale(t);
    for (unsigned i = 0; i < 2; i++)
        if (may_have_old_type(t, t->actor->program, t->path_places[i], result))
            return true;
    return t->paths == PATHS_MISLEADING &&
           (result == -ENOENT || result == -EEXIST || result == -ENOTDIR || result == -EISDIR ||
            result == -ELOOP || result == -ENXIO || result == -EPERM || result == -EINVAL ||
            result == -ENOTEMPTY);
}

bool has_result(struct tree *t, int result, int expected)
{
    if (result == EXCUSED || is_refused_by_cache(t, result))
        return false;
    EXPECT(t, CONSISTENT, (result < 0 ? result : 0) == expected, "ends with %s instead of %s",
           result_name(result), result_name(expected));
    return result >= 0;
}

/* A delayed request that had to fail then might succeed after later changes. */
bool takes_effect(struct tree *t, int result, int expected)
{
    if (result != EXCUSED)
        return has_result(t, result, expected);
    if (t->actor->program->has_stored_nothing)
        return false;
    retire(t);
    t->is_doubtful = true;
    return expected == 0;
}

/* --- preparing --- */

/* Has the version's author flush it. */
static bool flush(struct tree *t, const struct item *it, const struct version *v)
{
    FOR_EACH_HANDLE (h, t)
        if (!is_stored(v) && h->item == it && h->party.session == v->by.session &&
            h->state == ATTACHED && !may_have_lacked_quorum(v->by.session->seat, vt_now()))
            sync_handle(t, h);
    return is_stored(v) && t->state == TREE_ACTIVE;
}

bool prepare_attrs(struct tree *t, struct item *it, struct party by)
{
    return t->state == TREE_ACTIVE &&
           (it == NULL || is_same_party(it->attrs->by, by) || flush(t, it, it->attrs));
}

bool prepare_data(struct tree *t, struct item *it, struct party by)
{
    return prepare_attrs(t, it, by) &&
           (!is_a(it, S_IFREG) || is_same_party(it->data->by, by) || flush(t, it, it->data));
}

bool is_path_current(const struct tree *t, unsigned place)
{
    return is_current(t->places[place], as_cached(t)) &&
           (place == 0 || is_path_current(t, parent_of(place)));
}

/* limits.md, The old path: "`stat` may show the old file". old_paths.c checks the other calls. */
bool may_walk_astray(const struct tree *t, unsigned place)
{
    while (place > 0) {
        struct choice w;

        place = parent_of(place);
        w = choice_of(t->places[place], as_cached(t));
        FOR_EACH_VERSION (v, &w)
            if (v != w.newest && is_a(v->item, S_IFDIR) && v->item->was_moved)
                return true;
    }
    return false;
}

/* True if the caches may have another type for the name, or with nocto its absence. */
static bool may_mislead(const struct tree *t, unsigned place)
{
    struct choice w = choice_of(t->places[place], as_cached(t));
    uint32_t type = w.newest->item != NULL ? w.newest->item->type : S_IFREG;

    FOR_EACH_VERSION (v, &w)
        if (v != w.newest &&
            (session_of(t)->seat->mode == MODE_NOCTO || (v->item != NULL && v->item->type != type)))
            return true;
    return place > 0 && may_mislead(t, parent_of(place));
}

static bool publish_names(struct tree *t, unsigned place)
{
    const struct version *v = t->places[place];

    if (v->by.session != session_of(t) && !flush(t, v->item, v))
        return false;
    for (unsigned i = 0; is_a(v->item, S_IFDIR) && i < N_NAMES; i++)
        if (child_of(place, i) != NOWHERE && !publish_names(t, child_of(place, i)))
            return false;
    return true;
}

static void rate_path(struct tree *t, unsigned place)
{
    t->handle = NULL;
    t->path_places[1] = t->path_places[0];
    t->path_places[0] = place;
    t->begun_us = vt_now();
    if (may_mislead(t, place))
        t->paths = PATHS_MISLEADING;
    else if (t->paths == PATHS_CURRENT && !is_path_current(t, place))
        t->paths = PATHS_STALE;
}

void begin_look(struct tree *t, unsigned place)
{
    t->paths = PATHS_CURRENT;
    rate_path(t, place);
}

bool prepare_place(struct tree *t, unsigned place)
{
    struct item *it = item_at(t, place);

    if (!publish_names(t, place) || !prepare_attrs(t, it, party_of(t)))
        return false;
    rate_path(t, place);
    return !may_walk_astray(t, place);
}
