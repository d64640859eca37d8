/* locks.c - takes, tests, awaits and releases flock, POSIX and OFD locks. */
#include "tests/whole/trees/tree.h"

#define ALL_CELLS ((1U << N_CELLS) - 1)

struct lock_call {
    struct opening *handle;
    enum lock_kind kind;
    struct lock_range range;
};

/* --- the model --- */

static unsigned cells_of(struct lock_range r)
{
    return ((2U << min_u64(r.end, N_CELLS - 1)) - 1) & ~((1U << min_u64(r.start, N_CELLS - 1)) - 1);
}

static bool has_same_owner(const struct lock_call *r, const struct opening *h, unsigned kind)
{
    return h->item == r->handle->item && kind == r->kind &&
           (kind == BY_FCNTL ? h->actor == r->handle->actor : h == r->handle);
}

static unsigned blocking_cells(const struct lock_call *r, const struct opening *h, unsigned kind)
{
    const struct grant *g = &h->grants[kind];

    if (h->item != r->handle->item || (kind == BY_FLOCK) != (r->kind == BY_FLOCK) ||
        has_same_owner(r, h, kind))
        return 0;
    return r->range.type == F_WRLCK ? g->held : g->exclusive;
}

/* Returns the request that releases a lock in the way. Its handle is NULL if there is none. */
static struct lock_call find_blocker(struct tree *t, const struct lock_call *r)
{
    FOR_EACH_HANDLE (h, t)
        for (unsigned kind = 0; kind < N_LOCK_KINDS; kind++)
            if (blocking_cells(r, h, kind) & cells_of(r->range))
                return (struct lock_call){h, (enum lock_kind)kind, {F_UNLCK, .end = INT64_MAX}};
    return (struct lock_call){0};
}

static bool has_grants(const struct opening *h)
{
    return (h->grants[BY_FLOCK].held | h->grants[BY_FCNTL].held | h->grants[BY_OFD].held) != 0;
}

bool holds_locks(struct tree *t, const struct actor *a)
{
    FOR_EACH_HANDLE (h, t)
        if (h->actor == a && has_grants(h))
            return true;
    return false;
}

void review_locks(struct tree *t)
{
    FOR_EACH_HANDLE (h, t)
        for (const struct grant *g = h->grants; g < h->grants + N_LOCK_KINDS; g++)
            if (g->held != 0 && is_serving(h->party.session) &&
                may_have_lost_lease(h->party.session->seat, g->since_us))
                t->state = TREE_DAMAGED;
}

/* The locks of a mount that has ended, or could not report their release, last for their lease. */
static bool may_have_remnants(const struct tree *t, const struct item *it)
{
    const struct session *const *lockers = (const void *)it->lockers.data;
    uint64_t since_us = earlier_by(t->begun_us, world.timeout_s * VT_S);

    for (size_t i = 0; i < it->lockers.len / sizeof(void *); i++)
        if (!is_serving(lockers[i]) || may_have_lacked_quorum(lockers[i]->seat, since_us) ||
            episode_touches(&world.full, since_us) ||
            episode_touches(&lockers[i]->seat->slow, since_us))
            return true;
    return false;
}

const struct grant *find_guard(struct tree *t, const struct opening *writer)
{
    FOR_EACH_HANDLE (h, t)
        for (const struct grant *g = h->grants; g < h->grants + N_LOCK_KINDS; g++)
            if (h == writer
                    ? g->held != 0
                    : h->actor == writer->actor && g->exclusive != 0 && !(writer->flags & O_APPEND))
                return g;
    return NULL;
}

static void release(struct tree *t, const struct lock_call *r, bool has_flushed)
{
    FOR_EACH_HANDLE (h, t) {
        struct grant *g = &h->grants[r->kind];
        unsigned cells = cells_of(r->range);
        bool is_weakened = r->range.type != F_WRLCK && (g->exclusive & cells);

        if (!has_same_owner(r, h, r->kind) || !(g->held & cells))
            continue;
        g->held &= ~cells;
        g->exclusive &= ~cells;
        for (struct item *it = t->items; it != NULL; it = it->next) {
            if (it->guard != g)
                continue;
            it->guard = NULL;
            if (has_flushed && (is_weakened || (r->range.type == F_UNLCK && it == h->item)) &&
                it->writing == WRITES_IN_PLACE)
                note_flush(t, it, it->data->by);
        }
        if (has_flushed && is_weakened && r->range.type == F_UNLCK && defers_changes(session_of(t)))
            note_barrier(t, session_of(t));
    }
}

void drop_locks_at_close(struct tree *t, struct opening *h, bool is_last)
{
    for (unsigned kind = 0; kind < N_LOCK_KINDS; kind++)
        if (is_last || kind == BY_FCNTL)
            release(t, &(struct lock_call){h, (enum lock_kind)kind, {F_UNLCK, .end = INT64_MAX}},
                    false);
}

/* A new holder sees what was stored by this time. */
static void note_grant(struct tree *t, const struct lock_call *r, uint64_t fresh_us)
{
    struct grant *g = &r->handle->grants[r->kind];

    if (!holds_locks(t, t->actor)) {
        t->actor->refreshed_us = fresh_us;
        FOR_EACH_HANDLE (h, t)
            if (h->actor == t->actor && !h->is_held_back && h->state == ATTACHED && can_read(h))
                h->horizon_us = max_u64(h->horizon_us, fresh_us);
    }
    g->since_us = g->held == 0 ? t->begun_us : g->since_us;
    release(t, r, true);
    g->held |= cells_of(r->range);
    g->exclusive |= r->range.type == F_WRLCK ? cells_of(r->range) : 0;
}

/* --- calls --- */

static bool is_lockable(const struct opening *h)
{
    return h->item->type == S_IFREG && h->state <= OVERTAKEN && h->item->attrs->attrs.n_links > 0;
}

static struct lock_call draw_request(struct opening *h, enum lock_kind kind)
{
    struct lock_call r = {h, kind, {chance(600) ? F_WRLCK : F_RDLCK, .end = INT64_MAX}};

    if (kind == BY_FLOCK)
        return r;
    r.range.type = !can_write(h) ? F_RDLCK : !can_read(h) ? F_WRLCK : r.range.type;
    if (chance(750)) {
        r.range.start = draw_between(0, N_CELLS - 1);
        r.range.end = draw_between(r.range.start, N_CELLS - 1);
        r.range.end = r.range.end == N_CELLS - 1 ? INT64_MAX : r.range.end;
    }
    return r;
}

/* Often opens a file that is locked already, so that the locks meet. */
static struct opening *draw_contender(struct tree *t)
{
    struct actor *actor = t->actor;
    const struct opening *holder = chance(700) ? draw_handle(t, has_grants) : NULL;

    t->actor = actor;
    if (holder == NULL || !is_lockable(holder))
        return draw_handle(t, is_lockable);
    FOR_EACH_HANDLE (h, t)
        if (h->item == holder->item && h->actor == actor && chance(800))
            return h;
    return open_place(t, place_of(t, holder->item), O_RDWR);
}

static void begin_request(struct tree *t, const struct lock_call *r, const char *verb)
{
    static const char *const kinds[] = {"flock", "POSIX", "OFD"};

    t->actor = r->handle->actor;
    t->handle = r->handle;
    begin_call(t, "%s %s %s%s, cells %#x", verb, r->handle->key.text, kinds[r->kind],
               r->range.type == F_RDLCK ? ", shared" : "", cells_of(r->range));
}

static void begin_change(struct tree *t, const struct lock_call *r, const char *verb)
{
    struct program *p = r->handle->actor->program;

    begin_request(t, r, verb);
    expose_overwrite(t, NULL);
    p->session->has_locked = true;
    p->locked_us = p->locked_us != 0 ? p->locked_us : vt_now();
    buf_add(&r->handle->item->lockers, &p->session, sizeof(void *));
    FOR_EACH_HANDLE (h, t)
        if (h->item == r->handle->item && h->party.session == p->session)
            h->last = NULL;
}

static int send_lock(const struct lock_call *r, bool waits)
{
    return sys_lock_range(r->handle->file, r->kind, r->range, waits);
}

static void unlock(struct tree *t, const struct lock_call *r)
{
    begin_change(t, r, "unlock");
    if (takes_effect(t, end_call(t, STORES, send_lock(r, false)), 0))
        release(t, r, !t->is_doubtful);
}

static void end_lock(struct tree *t, const struct lock_call *r, int err, uint64_t fresh_us)
{
    const struct opening *blocker = find_blocker(t, r).handle;

    err = end_call(t, STORES, err);
    if (err == 0 && blocker != NULL && !is_serving(blocker->party.session))
        err = EXCUSED;
    EXPECT(t, ATOMIC, err != 0 || blocker == NULL, "succeeds, although fd %d holds a lock",
           (int)(blocker - t->handles));
    if (!(err == -EAGAIN && may_have_remnants(t, r->handle->item)) &&
        takes_effect(t, err, blocker != NULL ? -EAGAIN : 0) && !t->is_doubtful)
        note_grant(t, r, fresh_us);
    if (err == -EAGAIN && r->kind == BY_FLOCK && r->handle->grants[BY_FLOCK].held != 0) {
        /* A conversion that fails may have released the old lock. */
        unlock(t, &(struct lock_call){r->handle, BY_FLOCK, {F_UNLCK, .end = INT64_MAX}});
    }
}

static bool draw_lock(struct tree *t, struct lock_call *out)
{
    struct opening *h = draw_contender(t);

    if (h != NULL)
        *out = draw_request(h, (enum lock_kind)draw_between(0, N_LOCK_KINDS - 1));
    return h != NULL;
}

void op_lock(struct tree *t)
{
    struct lock_call r;
    bool waits;

    if (!draw_lock(t, &r))
        return;
    waits = find_blocker(t, &r).handle == NULL && chance(400);
    begin_change(t, &r, waits ? "lock" : "trylock");
    end_lock(t, &r, send_lock(&r, waits), t->begun_us);
}

void op_unlock(struct tree *t)
{
    struct opening *h = draw_handle(t, has_grants);

    for (unsigned kind = 0; h != NULL && kind < N_LOCK_KINDS; kind++) {
        struct lock_call r = draw_request(h, (enum lock_kind)kind);

        r.range.type = F_UNLCK;
        if (h->grants[kind].held != 0 && t->state == TREE_ACTIVE)
            unlock(t, &r);
    }
}

void op_test_lock(struct tree *t)
{
    struct lock_range found;
    unsigned blocking = 0;
    struct lock_call r;

    if (!draw_lock(t, &r) || r.kind == BY_FLOCK)
        return;
    found = r.range;
    begin_request(t, &r, "F_GETLK");
    if (!has_result(t, end_call(t, READS, sys_test_lock(r.handle->file, r.kind, &found)), 0) ||
        may_have_remnants(t, r.handle->item))
        return;
    FOR_EACH_HANDLE (h, t)
        for (unsigned kind = 0; kind < N_LOCK_KINDS; kind++)
            blocking |=
                blocking_cells(&r, h, kind) & (found.type == F_WRLCK   ? h->grants[kind].exclusive
                                               : found.type == F_RDLCK ? ~h->grants[kind].exclusive
                                                                       : ALL_CELLS);
    if (found.type == F_UNLCK)
        EXPECT(t, ATOMIC, !(blocking & cells_of(r.range)), "misses a lock on %#x", blocking);
    else
        EXPECT(t, ATOMIC, (cells_of(found) & cells_of(r.range)) && !(cells_of(found) & ~blocking),
               "reports a lock on %#x, but such locks cover %#x", cells_of(found), blocking);
}

/* --- waiting --- */

struct lock_waiter {
    struct lock_call request;
    int result; /* -EINPROGRESS while it waits */
    struct vt_queue ended;
};

static void wait_for_lock(void *arg)
{
    struct lock_waiter *w = arg;

    w->result = send_lock(&w->request, true);
    vt_wake(&w->ended);
}

/* Returns when the last of them began. A holder often writes first, which the waiter must see. */
static uint64_t release_blockers(struct tree *t, const struct lock_waiter *w)
{
    struct lock_call r;

    while (w->result == -EINPROGRESS && (r = find_blocker(t, &w->request)).handle != NULL) {
        t->actor = r.handle->actor;
        if (can_write(r.handle) && is_same_party(r.handle->item->data->by, r.handle->party) &&
            is_same_party(r.handle->item->attrs->by, r.handle->party))
            write_handle(t, r.handle, 0);
        if (t->state == TREE_ACTIVE && chance(700))
            unlock(t, &r);
        if (t->state != TREE_ACTIVE || r.handle->grants[r.kind].held != 0)
            close_handle(t, r.handle);
    }
    return t->begun_us;
}

void op_wait_for_lock(struct tree *t)
{
    struct lock_waiter w = {.result = -EINPROGRESS};
    uint64_t pause_us = draw_scale(VT_MS, VT_S), begun_us, fresh_us = 0;
    bool gives_up = chance(250);

    if (!draw_lock(t, &w.request) || find_blocker(t, &w.request).handle == NULL ||
        holds_locks(t, w.request.handle->actor))
        return;
    begin_change(t, &w.request, "await");
    trace(TRACE_CALLS, "[%d] %s begins", task_of(t)->pid, t->actor->program->call);
    begun_us = vt_now();
    task_of(t)->alarm_us = gives_up ? begun_us + pause_us : 0;
    vt_spawn_in(t->actor->process, "waiter", wait_for_lock, &w);
    vt_sleep(pause_us);
    if (!gives_up)
        fresh_us = release_blockers(t, &w);
    while (w.result == -EINPROGRESS)
        (void)vt_wait(&w.ended, VT_NEVER);
    begin_request(t, &w.request, "await");
    t->actor->program->step_us = t->begun_us = begun_us;
    task_of(t)->alarm_us = 0;
    if (gives_up && w.result == -EINTR) {
        vt_sleep(500 * VT_MS); /* the mount withdraws its request in the background */
        return;
    }
    end_lock(t, &w.request, w.result, fresh_us);
}
