/* base.c - the version that an open file rests on, and when it advances to a newer one. */
#include "fs/file/internal.h"

#include <errno.h>
#include <sys/param.h>

#include "common/proto/rename_note.h"

#define REFRESH_TRIES_MAX 16u
#define TAIL_END_READS 3u /* one returns the last bytes, one reports the end, one asks for more */
#define TAIL_POLLS 3u
#define POLL_PAUSE_US 50000u /* calls of stat in quicker succession count as one poll */

bool base_is_loaded(const struct base *base)
{
    return base->snapshot != NULL || base->found.meta.size == 0;
}

uint64_t base_content_id(const struct found *found)
{
    return found->meta.value_id != 0 ? found->meta.value_id + found->meta.generation : 0;
}

void base_set_locked(struct fs *fs, struct file *f, const struct found *found,
                     struct snapshot *snapshot)
{
    uint64_t id = base_content_id(found);
    bool changed = id == 0 || id != base_content_id(&f->base.found);
    struct meta written = f->meta;

    if (changed && (id == 0 || id != follow_pages(fs->follow, f->entry.inode).content_id))
        follow_mix_pages(fs->follow, f->entry.inode);
    if (changed || f->base.snapshot == NULL) {
        read_cache_evict(fs->read_cache, f);
        snapshot_unref(f->base.snapshot);
        f->base.snapshot = snapshot_ref(snapshot);
    }
    /* There is a new end to reach, and a read under way may stop short of it. */
    for (struct list *l = f->handles.next; changed && l != &f->handles; l = l->next) {
        struct tailing *t = &container_of(l, struct handle, file_link)->tailing;

        t->n_end_reads = 0;
        t->end_moved = true;
    }
    f->base.found = f->latest = *found;
    f->meta = found->meta;
    if (f->n_batches == 0)
        return;
    meta_apply(&f->meta, &f->asked, MAX(written.ctime_ns, found->meta.ctime_ns));
    f->meta.mtime_ns = written.mtime_ns;
    if (f->unprivileged)
        f->meta.mode = attr_drop_privileges(f->meta.mode);
}

/* --- the rule --- */

/* A majority's answer overrides a single replica's, whichever version is higher. */
static bool is_newer_locked(const struct file *f, const struct found *found)
{
    int order = ballot_cmp(found->version, f->base.found.version);

    return order > 0 || (order < 0 && f->base.found.lone && !found->lone);
}

/*
 * True if the handles may see `found`. A new generation with the same st_ino is a truncating
 * overwrite, and to POSIX still the same file. Only plain readers stay behind then, until the
 * inode, whose pages all handles share, is written. In format 1 every write looks like that.
 */
static bool may_advance_locked(const struct file *f, const struct found *found, unsigned flags)
{
    const struct meta *have = &f->base.found.meta;

    if (!S_ISREG(found->meta.mode) || !meta_same_file(have, &found->meta))
        return false;
    return found->meta.generation == have->generation || (flags & REFRESH_FORCE) ||
           have->size == 0 || f->n_batches > 0 || file_users_locked(f).n_plain == 0;
}

/* True if only a commit can tell how the dirty data relates to a newer version. */
static bool awaits_commit_locked(const struct file *f)
{
    return file_is_local_locked(f) ||
           (f->n_batches > 0 && commit_has_sealed_locked(f, f->batches[0]));
}

/* -EAGAIN: read again. */
static int advance_locked(struct fs *fs, struct file *f, const struct base *next, unsigned flags)
{
    const struct found *found = &next->found;
    bool newer = is_newer_locked(f, found);

    if (!file_in_use_locked(f)) {
        /* Later opens may have to share this version, so it must be as new as their lookups. */
        struct ballot shown = follow_shown(fs->follow, f->entry.inode);

        if (!found->lone && (ballot_cmp(found->version, shown) < 0 ||
                             (!newer && ballot_cmp(found->version, f->base.found.version) < 0)))
            return -EAGAIN;
    } else if (!newer || awaits_commit_locked(f)) {
        if (f->base.snapshot == NULL && base_content_id(found) == base_content_id(&f->base.found))
            f->base.snapshot = snapshot_ref(next->snapshot);
        f->base.found.lone = f->base.found.lone && found->lone;
        return 0;
    } else if (!may_advance_locked(f, found, flags)) {
        f->latest = *found;
        return -ESTALE;
    }
    f->foreign_changes |= base_content_id(found) != base_content_id(&f->base.found);
    base_set_locked(fs, f, found, next->snapshot);
    return 0;
}

/* --- reading the current version --- */

/* Finds a version that is recent enough for an open without asking the cluster. */
static bool recall(struct fs *fs, struct caller *who, struct inode *in, unsigned flags,
                   struct found *out)
{
    bool one = flags & REFRESH_ONE, again = flags & REFRESH_AGAIN;
    /* While the kernel caches the name, a lookup's note may be from an earlier system call. */
    bool known = (again || !follow_is_named(fs->follow, in)) &&
                 inode_take_seen(fs->inodes, in, who->pid, again ? 0 : core_now_us(),
                                 one ? SEEN_TOLD : SEEN_ASKED, out);

    known = known || (one && follow_recall(fs->follow, in, out));
    out->lone = one;
    return known;
}

/* Finds the contents of the version that the change feed vouches for. */
static bool recall_value(struct fs *fs, struct inode *in, struct base *out)
{
    struct found cached;

    if (!inode_is_gone(fs->inodes, in) && follow_recall(fs->follow, in, &cached))
        out->snapshot = value_cache_get(fs->values, in->id, cached.version, &out->found);
    return out->snapshot != NULL;
}

/* Reads the version args->pin, which takes one replica, or else the current one. */
static int read_record(struct fs *fs, struct caller *who, struct inode *in, struct read_args *args,
                       struct read_result *out)
{
    int err;

    if (!ballot_is_none(args->pin)) {
        err = core_read(fs, who, args, out);
        if (err != -ESTALE)
            return err;
        read_result_fini(out);
        args->pin = BALLOT_NONE;
    }
    args->peek = follow_is_named(fs->follow, in);
    err = core_read(fs, who, args, out);
    if (err == 0 && out->has_child) { /* a directory hides the file now */
        follow_set_named(fs->follow, in, 0);
        err = -ESTALE;
    }
    return err;
}

/* Sets out->found.version even if the key is deleted (-ENOENT) or no regular file (-ESTALE). */
static int read_base(struct fs *fs, struct caller *who, struct inode *in, struct read_args args,
                     struct base *out)
{
    struct read_result res = {0};
    struct follow_mark mark;
    struct buf key = {0};
    int err = inode_last_key(fs->inodes, in, &key);

    args.key = buf_span(&key);
    args.at_least = follow_told(fs->follow, in, args.key);
    mark = follow_mark(fs->follow, args.key, args.key);
    if (err == 0)
        err = read_record(fs, who, in, &args, &res);
    *out = (struct base){.found.version = res.rec.rec.version,
                         .has_forwards = notes_count(res.rec.rec.notes, NOTE_FORWARD) > 0};
    if (err == 0 && !record_is_live(&res.rec.rec))
        err = -ENOENT;
    if (err == 0 && !record_is_regular(&res.rec.rec))
        err = -ESTALE;
    if (err == 0) {
        bool pinned = !ballot_is_none(args.pin);
        bool whole = res.value.len > 0 && res.value.len == res.rec.rec.size;

        out->found = found_file(fs, &res.rec.rec);
        out->found.followed = res.followed && !pinned;
        out->found.lone = res.lone || (pinned && args.from == READ_ONE);
        out->snapshot = whole ? snapshot_of_value(res.value) : snapshot_ref(res.snapshot);
    }
    if (err == 0 && !out->found.lone) {
        follow_saw(fs->follow, in, args.key, out->found.version);
        follow_keep(fs->follow, in, args.key, &out->found, &mark);
    }
    read_result_fini(&res);
    buf_fini(&key);
    return err;
}

static int find_current_locked(struct fs *fs, struct caller *who, struct file *f, unsigned flags,
                               struct base *out)
{
    struct inode *in = f->entry.inode;
    struct read_args args = {.from = flags & REFRESH_ONE ? READ_ONE : READ_MAJORITY,
                             .prepare = flags & REFRESH_PREPARE};
    int err;

    if ((flags & REFRESH_CACHED) && recall_value(fs, in, out))
        return 0;
    args.want_value = (flags & REFRESH_VALUE) || file_users_locked(f).n_readers > 0;
    if ((flags & REFRESH_OPEN) && recall(fs, who, in, flags, &out->found)) {
        if (ballot_cmp(out->found.version, f->base.found.version) == 0)
            out->snapshot = snapshot_ref(f->base.snapshot);
        if (!args.want_value || base_is_loaded(out))
            return 0;
        args.pin = out->found.version;
    }
    /* A small file is fetched whole, which saves its reads a round trip. */
    if (args.want_value && follow_size(fs->follow, in) <= CHUNK_SIZE)
        args.length = CHUNK_SIZE;
    pthread_mutex_unlock(&f->lock);
    err = read_base(fs, who, in, args, out);
    if (err == 0 && args.length == 0 && out->found.meta.size <= CHUNK_SIZE &&
        !snapshot_is_retained(out->snapshot)) {
        snapshot_unref(out->snapshot); /* it has shrunk, and only a copy here will outlive it */
        args.length = CHUNK_SIZE;
        err = read_base(fs, who, in, args, out);
    }
    if (err == 0 && (flags & REFRESH_CACHED))
        value_cache_put(fs->values, in->id, &out->found, out->snapshot);
    pthread_mutex_lock(&f->lock);
    return err;
}

static int try_refresh_locked(struct fs *fs, struct caller *who, struct file *f, unsigned flags)
{
    unsigned n_moves = f->n_moves;
    struct base next = {0};
    int err = find_current_locked(fs, who, f, flags, &next);
    bool absent = err == -ENOENT || err == -ESTALE;

    if (err < 0 && !absent)
        return err == -EAGAIN ? -EHOSTDOWN : err;
    /* What was read may be the effect of this mount's own commit or rename. */
    if ((f->state == FILE_HELD || is_newer_locked(f, &next.found)) &&
        file_wait_idle_locked(who, f) < 0)
        err = -EINTR;
    else if (n_moves != f->n_moves)
        err = -EAGAIN;
    else if (file_in_use_locked(f) && inode_is_gone(fs->inodes, f->entry.inode))
        err = 0;
    else if (absent)
        f->latest = next.found;
    else
        err = advance_locked(fs, f, &next, flags);
    f->base.has_forwards |= next.has_forwards;
    snapshot_unref(next.snapshot);
    return err;
}

int base_refresh_locked(struct fs *fs, struct caller *who, struct file *f, unsigned flags)
{
    int err = try_refresh_locked(fs, who, f, flags);

    for (unsigned i = 1; err == -EAGAIN && i < REFRESH_TRIES_MAX; i++)
        err = try_refresh_locked(fs, who, f, flags & ~(unsigned)(REFRESH_OPEN | REFRESH_CACHED));
    return err == -EAGAIN ? -ESTALE : err;
}

int base_follow_locked(struct fs *fs, struct caller *who, struct file *f, unsigned flags)
{
    int err = base_refresh_locked(fs, who, f, flags);

    while ((err == -ENOENT || err == -ESTALE) && f->base.has_forwards &&
           relocate_idle_locked(fs, who, f) == 0)
        err = base_refresh_locked(fs, who, f, flags);
    return err;
}

static int reconcile_locked(struct fs *fs, struct caller *who, struct file *f,
                            const struct found *found)
{
    int err;

    if (!file_in_use_locked(f) || file_is_local_locked(f))
        return 0;
    if (ballot_is_none(found->version)) /* created here, and not stored yet */
        return found->listed || found->meta.ino == f->meta.ino ? 0 : -ESTALE;
    if (!is_newer_locked(f, found))
        return 0;
    if (found->listed)
        return -EAGAIN;
    if (!may_advance_locked(f, found, 0))
        return -ESTALE;
    if (f->n_batches > 0 || f->state != FILE_IDLE || found->lone)
        return 0;
    err = base_refresh_locked(fs, who, f, 0);
    return err == -ENOENT ? -ESTALE : err;
}

int file_reconcile(struct fs *fs, struct caller *who, struct file *f, const struct found *found)
{
    int err;

    pthread_mutex_lock(&f->lock);
    err = reconcile_locked(fs, who, f, found);
    pthread_mutex_unlock(&f->lock);
    return err;
}

/* --- readers at the end of the file --- */

/*
 * True if every plain reader has finished its version and waits for more. Requests do not carry the
 * file position, so that is inferred: from reads past the end, or from periodic fstat (`tail -f`)
 * unless /proc shows that the reader is not at the end.
 */
static bool all_are_tailing_locked(struct fs *fs, const struct file *f)
{
    uint64_t shown = file_shown_ino_locked(f);
    uint64_t st_ino = shown != 0 ? shown : inode_hash(fs->inodes, f->entry.inode, attr_st_ino);

    for (struct list *l = f->handles.next; l != &f->handles; l = l->next) {
        const struct handle *h = container_of(l, struct handle, file_link);

        if (h->mode.write || h->tailing.n_end_reads >= TAIL_END_READS)
            continue;
        if (h->tailing.n_polls < TAIL_POLLS ||
            caller_has_reached(&(struct caller){.pid = h->tailing.pid}, fs->device, st_ino,
                               f->base.found.meta.size) == 0)
            return false;
    }
    return true;
}

static void count_poll_locked(struct file *f, pid_t pid)
{
    uint64_t now_us = core_now_us();

    for (struct list *l = f->handles.next; l != &f->handles; l = l->next) {
        struct tailing *t = &container_of(l, struct handle, file_link)->tailing;

        if (t->pid == pid && now_us >= t->polled_us + POLL_PAUSE_US) {
            t->polled_us = now_us;
            t->n_polls++;
        }
    }
}

static void catch_up_locked(struct fs *fs, struct caller *who, struct file *f)
{
    struct inode *in = f->entry.inode;
    bool unseen, tailing;

    if (f->n_batches > 0 || f->state != FILE_IDLE || inode_is_gone(fs->inodes, in))
        return;
    /* The change feed does not report to a superseded inode, whose readers have to poll. */
    unseen = follow_is_behind(fs->follow, in, ballot_max(f->base.found.version, f->latest.version));
    if (!unseen && !in->superseded && !is_newer_locked(f, &f->latest))
        return;
    tailing = all_are_tailing_locked(fs, f);
    if (unseen || (tailing && may_advance_locked(f, &f->latest, REFRESH_FORCE)))
        (void)base_follow_locked(fs, who, f, tailing ? REFRESH_FORCE : 0);
}

void file_poll(struct fs *fs, struct caller *who, struct file *f, struct handle *h)
{
    pthread_mutex_lock(&f->lock);
    if (h == NULL)
        count_poll_locked(f, who->pid);
    else if (follow_size(fs->follow, f->entry.inode) >= file_size_locked(f))
        h->tailing.n_end_reads++; /* otherwise the read has only passed an earlier end */
    catch_up_locked(fs, who, f);
    pthread_mutex_unlock(&f->lock);
}

void base_before_read_locked(struct fs *fs, struct caller *who, struct handle *h, uint64_t end)
{
    uint64_t size = file_size_locked(h->file);

    /* The kernel may have learned the new size late, and asked for it at the earlier end. */
    if (h->tailing.end_moved)
        h->tailing.n_end_reads = 0;
    h->tailing.end_moved = false;
    if (end < size) {
        h->tailing.n_end_reads = h->tailing.n_polls = 0;
    } else if (end > size && h->page_use == PAGES_BYPASS) { /* others come by file_poll() */
        h->tailing.n_end_reads++;
        catch_up_locked(fs, who, h->file);
    }
}

/* --- losing and changing the key --- */

/* Replaces *snapshot by a staged copy. */
static int stage_copy(struct fs *fs, struct caller *who, struct inode *in,
                      struct snapshot **snapshot)
{
    struct extent all = {.length = snapshot_size(*snapshot), .source = *snapshot};
    struct stage_args args = {.patch = {.size = all.length, .extents = &all, .n_extents = 1}};
    struct stage_result res = {0};
    struct buf key = {0};
    int err = inode_last_key(fs->inodes, in, &key);

    args.key = buf_span(&key);
    if (err == 0)
        err = cluster_stage(fs->cluster, &args, who->waiter, &res);
    if (err == 0) {
        snapshot_unref(*snapshot);
        *snapshot = snapshot_ref(res.snapshot);
    } else {
        who->why = res.why;
    }
    stage_result_fini(&res);
    buf_fini(&key);
    return err;
}

/* Swaps the snapshot for another of the same bytes. */
static void swap_snapshot_locked(struct fs *fs, struct file *f, struct snapshot *snapshot)
{
    read_cache_evict(fs->read_cache, f);
    snapshot_unref(f->base.snapshot);
    f->base.snapshot = snapshot_ref(snapshot);
}

int file_retain(struct fs *fs, struct caller *who, struct file *f)
{
    struct base kept = {0};
    int err = 0;

    pthread_mutex_lock(&f->lock);
    if (!list_empty(&f->handles) && !file_is_local_locked(f))
        kept = (struct base){.found = f->base.found, .snapshot = snapshot_ref(f->base.snapshot)};
    pthread_mutex_unlock(&f->lock);
    if (!base_is_loaded(&kept))
        err = read_base(fs, who, f->entry.inode, (struct read_args){.want_value = true}, &kept);
    if (kept.snapshot != NULL && !snapshot_is_retained(kept.snapshot))
        err = stage_copy(fs, who, f->entry.inode, &kept.snapshot);
    pthread_mutex_lock(&f->lock);
    if (kept.snapshot != NULL && kept.snapshot != f->base.snapshot &&
        base_content_id(&kept.found) == base_content_id(&f->base.found))
        swap_snapshot_locked(fs, f, kept.snapshot);
    pthread_mutex_unlock(&f->lock);
    snapshot_unref(kept.snapshot);
    /* A version that is lost already is no reason to keep its name. */
    return err == -ESTALE || err == -ENOENT || err == -EBADMSG ? 0 : err;
}

void file_moved(struct fs *fs, struct file *f, const struct file_move *move)
{
    struct found *have = &f->base.found;
    struct value bytes;

    pthread_mutex_lock(&f->lock);
    f->n_moves++;
    have->version = BALLOT_NONE;
    if (file_in_use_locked(f) && !ballot_is_none(move->to.version) &&
        have->meta.value_id == move->from_value_id && meta_same_file(&have->meta, &move->to.meta)) {
        if (move->snapshot != NULL && !snapshot_bytes(f->base.snapshot, &bytes))
            swap_snapshot_locked(fs, f, move->snapshot);
        base_set_locked(fs, f, &move->to, move->snapshot);
    }
    f->latest = *have;
    pthread_mutex_unlock(&f->lock);
}
