/*
 * holders.c - which processes believe that they hold locks, and so which changes are guarded.
 *
 * A lock guards its holder's changes to the locked file. An exclusive one also guards its changes
 * to other files, such as a journal; for flock, which children inherit, also those of descendants.
 */
#include "fs/lock/internal.h"

#include <stdlib.h>

static struct holder *holder_at(struct list *link)
{
    return container_of(link, struct holder, link);
}

static void holder_free(struct locks *ls, struct holder *o)
{
    list_remove(&o->link);
    ls->n_holders--;
    state_drop(ls->fs->state, &o->saved);
    lock_table_fini(&o->ranges);
    free(o);
}

void holders_free(struct locks *ls)
{
    for (struct list *l = ls->holders.next, *next; l != &ls->holders; l = next) {
        next = l->next;
        holder_free(ls, holder_at(l));
    }
}

pid_t locks_process_of(struct locks *ls, pid_t thread)
{
    pid_t process;

    pthread_mutex_lock(&ls->mutex);
    process = ancestry_process_of(&ls->ancestries, thread);
    pthread_mutex_unlock(&ls->mutex);
    return process;
}

/* --- changes --- */

static struct holder *find_locked(struct locks *ls, uint64_t file, const struct lock *owner)
{
    for (struct list *l = ls->holders.next; l != &ls->holders; l = l->next) {
        if (holder_at(l)->is.file == file && lock_same_owner(&holder_at(l)->is.whole, owner))
            return holder_at(l);
    }
    return NULL;
}

static int set_locked(struct locks *ls, struct holder *o, const struct lock *range)
{
    int err = lock_table_set(&o->ranges, range);

    o->is.strongest = lock_table_strongest(&o->ranges, &o->is.whole);
    if (o->ranges.n == 0)
        holder_free(ls, o);
    else
        holder_save_locked(ls, o);
    return err;
}

static int add_locked(struct locks *ls, struct handle *h, const struct lock_request *rq)
{
    struct holder *o = find_locked(ls, rq->file, &rq->lock);

    if (o == NULL) {
        o = calloc(1, sizeof(*o));
        if (o == NULL)
            return -ENOMEM;
        o->is.file = rq->file;
        o->is.whole =
            (struct lock){.owner = rq->lock.owner, .flags = rq->lock.flags, .end = LOCK_EOF};
        o->is.term = rq->term;
        list_insert(&ls->holders, &o->link);
        ls->n_holders++;
    }
    if (o->is.term != rq->term)
        return -ENOLCK;
    o->handle = h;
    o->is.process = o->is.opener = (pid_t)rq->lock.pid;
    if (rq->lock.flags & LOCK_FLOCK) /* as in `exec 9>file; flock 9` */
        o->is.opener = ancestry_process_of(&ls->ancestries, h->opener);
    return set_locked(ls, o, &rq->lock);
}

int holders_add(struct locks *ls, struct handle *h, const struct lock_request *rq)
{
    int err;

    pthread_mutex_lock(&ls->mutex);
    err = add_locked(ls, h, rq);
    pthread_mutex_unlock(&ls->mutex);
    return err;
}

int holders_remove(struct locks *ls, uint64_t file, const struct lock *range)
{
    struct holder *o;
    int err;

    pthread_mutex_lock(&ls->mutex);
    o = find_locked(ls, file, range);
    err = o != NULL ? set_locked(ls, o, range) : 0;
    pthread_mutex_unlock(&ls->mutex);
    return err;
}

/* --- queries --- */

static bool is_wal_range(const struct holder *o, const struct lock *range)
{
    bool is_user = false;

    for (size_t i = 0; i < o->ranges.n; i++)
        is_user |= (o->ranges.locks[i].flags & LOCK_ONE_MOUNT) &&
                   o->ranges.locks[i].start == WAL_USERS_OFFSET;
    return is_user && range->start >= WAL_LOCKS_OFFSET && range->end <= WAL_USERS_OFFSET;
}

bool holders_find(struct locks *ls, struct handle *h, const struct lock *range, struct holding *out)
{
    uint64_t st_ino = file_status(h->file).meta.ino;
    bool found = false;

    pthread_mutex_lock(&ls->mutex);
    for (struct list *l = ls->holders.next; !found && l != &ls->holders; l = l->next) {
        const struct holder *o = holder_at(l);

        found = (o->handle->file == h->file || (st_ino != 0 && o->is.file == st_ino)) &&
                (range == NULL || lock_same_owner(&o->is.whole, range));
        if (found)
            *out = o->is;
        if (found && range != NULL) {
            out->strongest = lock_table_strongest(&o->ranges, range);
            out->is_wal = is_wal_range(o, range);
        }
    }
    pthread_mutex_unlock(&ls->mutex);
    return found;
}

static bool of_handle_locked(struct locks *ls, const struct handle *h, size_t n,
                             struct holding *out)
{
    for (struct list *l = ls->holders.next; l != &ls->holders; l = l->next) {
        if (holder_at(l)->handle == h && n-- == 0) {
            *out = holder_at(l)->is;
            return true;
        }
    }
    return false;
}

bool holders_of_handle(struct locks *ls, const struct handle *h, size_t n, struct holding *out)
{
    bool found;

    if (ls == NULL || ls->n_holders == 0)
        return false;
    pthread_mutex_lock(&ls->mutex);
    found = of_handle_locked(ls, h, n, out);
    pthread_mutex_unlock(&ls->mutex);
    return found;
}

static bool may_share_process(const struct holding *a, const struct holding *b)
{
    return a->process == b->process || a->opener == b->opener;
}

bool holders_is_sole_guard(struct locks *ls, const struct holding *held, enum unstored where)
{
    bool elsewhere = where == UNSTORED_OTHER_FILES;
    bool is_sole = !elsewhere || held->process != 0; /* all invisible processes count as one */

    pthread_mutex_lock(&ls->mutex);
    is_sole &= list_empty(&ls->retained);
    for (struct list *l = ls->holders.next; is_sole && l != &ls->holders; l = l->next) {
        const struct holding *other = &holder_at(l)->is;

        if (other->file != held->file)
            is_sole = !elsewhere || !may_share_process(other, held);
        else if (!lock_same_owner(&other->whole, &held->whole))
            is_sole = other->strongest != LOCK_EXCLUSIVE;
    }
    pthread_mutex_unlock(&ls->mutex);
    return is_sole;
}

/* --- the last close --- */

bool holders_begin_ending(struct locks *ls, const struct handle *h, struct ending *out)
{
    bool found;

    if (ls == NULL || ls->n_holders == 0)
        return false;
    pthread_mutex_lock(&ls->mutex);
    found = of_handle_locked(ls, h, 0, &out->held);
    if (found)
        list_insert(&ls->endings, &out->link);
    pthread_mutex_unlock(&ls->mutex);
    return found;
}

void holders_finish_ending(struct locks *ls, struct ending *e)
{
    pthread_mutex_lock(&ls->mutex);
    list_remove(&e->link);
    pthread_cond_broadcast(&ls->ended);
    pthread_mutex_unlock(&ls->mutex);
}

static bool is_ending_locked(struct locks *ls, const struct lock_request *rq)
{
    for (struct list *l = ls->endings.next; l != &ls->endings; l = l->next) {
        const struct holding *held = &container_of(l, struct ending, link)->held;

        if (held->file == rq->file && lock_same_owner(&held->whole, &rq->lock))
            return true;
    }
    return false;
}

int holders_adopt(struct locks *ls, struct caller *who, struct handle *h,
                  const struct lock_request *rq)
{
    struct holder *o;
    bool is_ending;

    pthread_mutex_lock(&ls->mutex);
    while ((is_ending = is_ending_locked(ls, rq)) && !caller_stopped(who))
        caller_wait_step(&ls->ended, &ls->mutex);
    o = is_ending ? NULL : find_locked(ls, rq->file, &rq->lock);
    /* A lost lock stays with its handle. */
    if (o != NULL && o->is.term == ls->fs->fence.term && o->handle != h) {
        o->handle = h;
        holder_save_locked(ls, o);
    }
    pthread_mutex_unlock(&ls->mutex);
    return is_ending ? -EINTR : 0;
}

/* --- guarding changes --- */

static bool acts_for(const struct buf *ancestry, const struct holding *held)
{
    struct span pids = buf_span(ancestry);

    if (ancestry->err < 0) /* the missing part could have the holder */
        return true;
    if (held->whole.flags & LOCK_FLOCK)
        return ancestry_has(pids, held->process) || ancestry_has(pids, held->opener);
    return ancestry_begins_with(pids, held->process);
}

/* True if h has taken the holder's lock, or shows a file whose data went with that lock. */
static bool depends_on_locked(struct locks *ls, const struct handle *h, const struct holder *o)
{
    struct buf ancestry = {0};
    bool depends;

    if (o->handle == h || o->is.term != h->lost_term)
        return o->handle == h;
    ancestry_of(&ls->ancestries, h->opener, &ancestry);
    depends = acts_for(&ancestry, &o->is);
    buf_fini(&ancestry);
    return depends;
}

int locks_check(struct locks *ls, const struct handle *h)
{
    bool is_lost = false;

    if (ls == NULL || ls->n_holders == 0)
        return 0;
    pthread_mutex_lock(&ls->mutex);
    for (struct list *l = ls->holders.next; !is_lost && l != &ls->holders; l = l->next)
        is_lost =
            holder_at(l)->is.term != ls->fs->fence.term && depends_on_locked(ls, h, holder_at(l));
    pthread_mutex_unlock(&ls->mutex);
    return is_lost ? -ENOLCK : 0;
}

static void guard_locked(struct locks *ls, struct caller *who, const struct handle *h)
{
    bool is_guarded = false, changes_locked_file = false;

    buf_clear(&who->lineage);
    ancestry_of(&ls->ancestries, who->pid, &who->lineage);
    for (struct list *l = ls->holders.next; l != &ls->holders; l = l->next) {
        const struct holder *o = holder_at(l);
        bool locked = h != NULL && (o->handle->file == h->file || o->is.file == h->lock_id);

        if (o->handle != h &&
            !(acts_for(&who->lineage, &o->is) && (locked || o->is.strongest == LOCK_EXCLUSIVE)))
            continue;
        is_guarded = true;
        changes_locked_file |= locked;
        if (who->term == 0 || o->is.term < who->term)
            who->term = o->is.term;
    }
    /* All invisible callers count as the holder, but other programs' logs must lose no line. */
    who->is_presumed_holder = is_guarded && !changes_locked_file && who->pid == 0 &&
                              who->call == CALL_WRITE && h != NULL && h->append_now;
    if (!is_guarded)
        buf_clear(&who->lineage);
}

void locks_guard(struct locks *ls, struct caller *who, const struct handle *h)
{
    if (ls == NULL || ls->n_holders == 0)
        return;
    pthread_mutex_lock(&ls->mutex);
    guard_locked(ls, who, h);
    pthread_mutex_unlock(&ls->mutex);
}
