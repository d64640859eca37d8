/* retries.c - the last refusal and the last lookup of each thread, and what they prove. */
#include "fs/cache/retries.h"

#include "common/base/minmax.h"
#include "fs/base/inspect.h"
#include "fs/cache/table.h"

/* Bounds a stalled walk where /proc does not tell whether a refused call would be repeated. */
#define LATE_WALK_US 2000000U

/* --- the records of a thread; all zero if it has none --- */

static unsigned slot_of(pid_t thread)
{
    return (unsigned)thread % THREAD_SLOTS;
}

static struct thread_refusals refusals_locked(const struct inode_table *t, pid_t thread)
{
    struct thread_refusals r = t->refusals[slot_of(thread)];

    return r.thread == thread ? r : (struct thread_refusals){.thread = thread};
}

static struct thread_lookup lookup_locked(const struct inode_table *t, pid_t thread)
{
    struct thread_lookup l = t->lookups[slot_of(thread)];

    return l.thread == thread ? l : (struct thread_lookup){.thread = thread};
}

static struct thread_refusals *claim_refusals_locked(struct inode_table *t, pid_t thread)
{
    t->refusals[slot_of(thread)] = refusals_locked(t, thread);
    return &t->refusals[slot_of(thread)];
}

/* --- recording --- */

void kernel_refuse(struct inode_table *t, struct inode *in, const struct caller *who)
{
    bool holds_dir = in->kind == INODE_FILE && (who->call == CALL_LINK || who->call == CALL_UNLINK);
    /* All unknown threads are 0. For a directory that is gone, only the errno is at stake. */
    bool is_known = who->pid > 0 && in->kind == INODE_FILE && !inode_is_named(in);
    uint64_t ended_us;

    if (is_known && !holds_dir && kernel_may_have_name(t, NULL, in))
        kernel_await_names(t);
    table_lock(t);
    kernel_contend_locked(t, in);
    if (!holds_dir)
        claim_refusals_locked(t, who->pid)->last_us = in->name.refused_us = clock_now_us();
    if (who->call == CALL_LINK)
        claim_refusals_locked(t, who->pid)->link_us = in->name.link_refused_us = clock_now_us();
    if (in->kind == INODE_DIR || (is_known && in->name.state == NAME_EXPIRED)) {
        in->name.refused = who->pid;
        in->name.refused_call = who->call;
    }
    ended_us = in->kind == INODE_FILE ? in->name.ended_us : 0;
    table_unlock(t);
    kernel_sleep_until(ended_us); /* or the second try would pass for a slow call's walk too */
}

void kernel_refuse_key(struct inode_table *t, struct span key, pid_t thread)
{
    table_lock(t);
    kernel_contend_key_locked(t, key);
    claim_refusals_locked(t, thread)->last_us = clock_now_us();
    table_unlock(t);
}

/* An unknown thread's second try may take any time to reach the file again. */
static void renew_refusals_locked(struct kernel_name *n)
{
    if (n->refused_us > n->dropped_us)
        n->refused_us = clock_now_us();
    if (n->link_refused_us > n->dropped_us)
        n->link_refused_us = clock_now_us();
}

void kernel_note_lookup(struct inode_table *t, const struct caller *who, uint64_t id,
                        struct span withheld)
{
    struct thread_lookup lookup = {.thread = who->pid, .id = id, .at_us = clock_now_us()};
    struct inode *in;

    table_lock(t);
    in = table_get_locked(t, id);
    if (who->pid == 0 && in != NULL && in->name.ended_key.len > 0)
        renew_refusals_locked(&in->name);
    /* The lookup of another link, or of a new name, leaves the cached name in the kernel. */
    if (withheld.len > 0 && in != NULL && kernel_is_cached_as_locked(in, withheld) &&
        kernel_has_withheld_locked(in))
        lookup.ended_grant = in->name.n_grants;
    t->lookups[slot_of(who->pid)] = lookup;
    table_unlock(t);
}

void kernel_note_descent(struct inode_table *t, const struct caller *who, const struct inode *dir,
                         uint64_t id)
{
    struct inode *in;

    table_lock(t);
    in = table_get_locked(t, id);
    if (dir->misled_us == 0)
        t->walks[slot_of(who->pid)] = (struct thread_walk){who->pid, who->begun_us};
    if (in->misled_us > dir->misled_us)
        claim_refusals_locked(t, who->pid)->followed_us = clock_now_us();
    else
        in->misled_us = dir->misled_us;
    table_unlock(t);
}

bool kernel_note_revalidation(struct inode_table *t, struct inode *dir, const struct caller *who)
{
    bool is_first;

    table_lock(t);
    is_first = dir->name.revalidator != who->pid;
    dir->name.revalidator = who->pid;
    table_unlock(t);
    return is_first;
}

bool kernel_ends_revalidation(struct inode_table *t, struct inode *dir, const struct caller *who)
{
    bool ends;

    if (dir->misled_us == 0)
        return false;
    table_lock(t);
    ends = dir->name.revalidator == who->pid;
    if (ends)
        dir->name.revalidator = -1;
    table_unlock(t);
    return ends;
}

/* --- deciding --- */

static bool may_be_retrying_locked(const struct inode_table *t, const struct caller *who)
{
    return who->begun_us < refusals_locked(t, who->pid).last_us + WALK_US;
}

bool kernel_may_be_retrying(struct inode_table *t, const struct caller *who)
{
    bool may;

    table_lock(t);
    may = may_be_retrying_locked(t, who);
    table_unlock(t);
    return may;
}

/*
 * link(2) first checks the file's permissions, and goes on with the same name if that fails for an
 * owner (may_linkat()). So only the refusal of a LINK proves that the next one has walked again.
 */
static bool was_refused_since_expiry(const struct kernel_name *n, const struct caller *who)
{
    return n->refused == who->pid && (n->state == NAME_EXPIRED || n->state == NAME_UNCACHED) &&
           (who->call != CALL_LINK || n->refused_call == CALL_LINK);
}

/* True if the reply to the thread's own lookup has taken the name out of the kernel's cache. */
static bool has_ended_grant_locked(const struct inode_table *t, const struct inode *in,
                                   const struct caller *who)
{
    struct thread_lookup lookup = lookup_locked(t, who->pid);

    return who->pid > 0 && who->call != CALL_LINK && lookup.id == in->id &&
           lookup.ended_grant == in->name.n_grants;
}

/*
 * True if no reply that has granted the name can have overtaken the thread's lookup. That needs no
 * recent refusal, which a second try lacks if its lookups have waited for the cluster.
 */
static bool follows_grant_locked(const struct inode_table *t, const struct inode *in,
                                 const struct caller *who)
{
    return lookup_locked(t, who->pid).at_us > in->name.granted_us + WALK_US;
}

/* Returns a time after which the thread's present walk has begun; 0: none is known. */
static uint64_t refused_us_locked(const struct inode_table *t, const struct caller *who)
{
    struct thread_refusals r = refusals_locked(t, who->pid);

    return who->call == CALL_LINK ? r.link_us : r.last_us;
}

/*
 * Likewise for when it has reached the file. Unknown threads share their evidence, so only that
 * about this file counts, and only for the time of one walk.
 */
static uint64_t reached_us_locked(const struct inode_table *t, const struct caller *who,
                                  const struct inode *in)
{
    struct thread_lookup lookup = lookup_locked(t, who->pid);
    const struct kernel_name *n = &in->name;
    uint64_t us = who->call == CALL_LINK ? n->link_refused_us : n->refused_us;

    if (who->pid > 0)
        return max_u64(refused_us_locked(t, who), lookup.id == in->id ? lookup.at_us : 0);
    us = max_u64(us, max_u64(n->withheld_us, n->granted_us));
    return who->begun_us < us + LATE_WALK_US ? us : 0;
}

/*
 * Slow calls keep a name in doubt after the kernel has dropped it, for any time. That does not
 * concern a thread that has reached the file since.
 */
static bool has_outlasted_name_locked(const struct inode_table *t, const struct inode *in,
                                      const struct caller *who)
{
    const struct kernel_name *n = &in->name;

    return who->pid > 0 && n->state == NAME_UNCACHED && who->begun_us < n->ended_us &&
           reached_us_locked(t, who, in) >= n->dropped_us;
}

bool kernel_has_refused(struct inode_table *t, struct inode *in, const struct caller *who)
{
    bool has;

    table_lock(t);
    if (in->kind == INODE_DIR)
        has = in->name.refused == who->pid || kernel_has_withheld_locked(in);
    else
        has = was_refused_since_expiry(&in->name, who) || has_outlasted_name_locked(t, in, who) ||
              ((may_be_retrying_locked(t, who) || follows_grant_locked(t, in, who)) &&
               has_ended_grant_locked(t, in, who));
    table_unlock(t);
    return has;
}

/*
 * Returns a time after which an open has entered the moved directory; 0: none is known. A call with
 * two paths may have entered it by the first, and be outside with the second.
 */
static uint64_t entered_us_locked(const struct inode_table *t, const struct caller *who)
{
    struct thread_walk walk = t->walks[slot_of(who->pid)];

    return who->call == CALL_OPEN && walk.thread == who->pid ? walk.outside_us : 0;
}

static bool may_have_missed_move(struct inode_table *t, const struct caller *who, uint64_t moved_us)
{
    uint64_t walked_us, entered_us;

    if (moved_us == 0)
        return false;
    table_lock(t);
    walked_us = max_u64(refused_us_locked(t, who), refusals_locked(t, who->pid).followed_us);
    entered_us = entered_us_locked(t, who);
    table_unlock(t);
    if (walked_us >= moved_us)
        return false;
    if (who->begun_us < moved_us + LATE_WALK_US ||
        (entered_us <= moved_us && inspect_may_walk_since(who->pid, moved_us)))
        return true;
    table_lock(t);
    claim_refusals_locked(t, who->pid)->followed_us = moved_us; /* /proc is slow */
    table_unlock(t);
    return false;
}

/*
 * True if the request has come too late to be checked against the name. Slow calls put that off,
 * but there is no such check once the inode has a new name.
 */
static bool is_after_name(const struct inode *in, const struct caller *who)
{
    const struct kernel_name *n = &in->name;

    return who->begun_us >= (inode_is_named(in) ? n->dropped_us + WALK_US : n->ended_us);
}

bool kernel_may_have_stalled(struct inode_table *t, const struct caller *who, struct inode *in)
{
    const struct kernel_name *n = &in->name;
    bool may;

    table_lock(t);
    (void)kernel_has_name_locked(in); /* ends a name that is due */
    /* The first try may have been refused early, in the GETATTR of its permission check. */
    may = in->kind == INODE_FILE && n->ended_key.len > 0 && is_after_name(in, who) &&
          reached_us_locked(t, who, in) < n->dropped_us && !was_refused_since_expiry(n, who);
    table_unlock(t);
    return may || may_have_missed_move(t, who, in->misled_us);
}

bool kernel_may_open_removed(struct inode_table *t, const struct caller *who, struct inode *in)
{
    uint64_t removed_us, refused_us;

    table_lock(t);
    removed_us = kernel_has_withheld_locked(in) ? 0 : in->name.removed_us;
    refused_us = refusals_locked(t, who->pid).last_us;
    table_unlock(t);
    if (who->pid > 0)
        return refused_us < removed_us;
    if (removed_us == 0 || who->begun_us >= removed_us + WALK_US)
        return false;
    /* Only its time tells an unknown thread's second try from a first. */
    kernel_sleep_until(removed_us + WALK_US);
    return true;
}
