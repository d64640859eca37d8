/* invalidate.c - counts changes by the hash of their keys, and applies them to inodes. */
#include "fs/cache/table.h"

#include "common/base/hash.h"
#include "common/base/limits.h"
#include "common/proto/key_class.h"

enum author {
    AUTHOR_SELF,
    AUTHOR_SELF_REPORTED, /* the feed was faster than the write's own result */
    AUTHOR_OTHER,
};

struct change {
    struct span key;
    struct ballot version; /* none: unknown */
    enum author author;
    bool deleted;
};

static void count_locked(struct inode_table *t, const struct change *c, struct span key)
{
    struct change_slot *slot = &t->slots[hash_xxh3(key) % CHANGE_SLOTS];

    slot->changed = ++t->clock;
    if (c->author == AUTHOR_OTHER)
        slot->changed_by_others = t->clock;
}

/* The kernel knows of this mount's own changes, since it has asked for them. */
static void invalidate_locked(struct inode_table *t, const struct change *c, struct inode *in)
{
    in->attrs.valid = 0;
    if (c->author != AUTHOR_SELF)
        kernel_revoke_attrs_locked(t, in);
}

static void doubt_name_locked(struct inode_table *t, const struct change *c, struct inode *in,
                              enum name_doubt doubt)
{
    if (c->author == AUTHOR_OTHER)
        kernel_revoke_name_locked(t, in, doubt);
}

static void change_inode_locked(struct inode_table *t, const struct change *c, struct inode *in)
{
    if (c->author != AUTHOR_SELF && ballot_cmp(c->version, in->attrs.found.version) <= 0 &&
        in->attrs.found.source != SOURCE_ONE)
        return;
    invalidate_locked(t, c, in);
    if (c->author == AUTHOR_OTHER || c->deleted || ballot_is_none(c->version))
        attrs_unplace_locked(t, in);
    /*
     * This mount's calls update only the inode that has a name. They may have changed any other
     * file through another inode, or have moved its key with a directory.
     */
    if ((c->author == AUTHOR_OTHER || (in->file != NULL && !inode_is_named(in))) &&
        (in->kind == INODE_FILE || (c->deleted && ballot_cmp(c->version, in->attrs.newest) > 0)))
        attrs_track_locked(t, in);
    in->attrs.newest = ballot_max(in->attrs.newest, c->version);
    if (c->deleted) {
        in->attrs.deleted = c->version;
        in->attrs.found.facts &= ~(unsigned)FOUND_MARKER;
        doubt_name_locked(t, c, in, NAME_IS_WRONG);
    } else { /* the feed does not say whether it is the same file, or a directory is to move */
        doubt_name_locked(t, c, in, NAME_MAY_BE_WRONG);
    }
}

/* A directory that is known to exist hides a file of its name. Another may have been replaced. */
static void change_namesake_locked(struct inode_table *t, const struct change *c)
{
    uint8_t prefix[KEY_LEN_MAX + 1];
    struct inode *dir;

    if (c->key.len > KEY_LEN_MAX)
        return;
    memcpy(prefix, c->key.data, c->key.len);
    prefix[c->key.len] = '/';
    dir = table_find_locked(t, span_of(prefix, c->key.len + 1), INODE_DIR);
    if (dir == NULL)
        return;
    if (c->author != AUTHOR_SELF && !c->deleted && attrs_are_cached_locked(t, dir)) {
        dir->attrs.found.facts |= FOUND_HIDES_FILE;
        return;
    }
    dir->attrs.valid = 0;
    if (!c->deleted)
        doubt_name_locked(t, c, dir, NAME_MAY_BE_WRONG);
}

/* True if the directory may have appeared or vanished, and so shows differently in those above. */
static bool change_dir_locked(struct inode_table *t, const struct change *c, struct span prefix)
{
    struct inode *dir = table_find_locked(t, prefix, INODE_DIR);
    bool marked = dir != NULL && (dir->attrs.found.facts & FOUND_MARKER);

    count_locked(t, c, prefix);
    if (dir != NULL && c->author == AUTHOR_OTHER)
        dir->is_shared = true;
    if (dir == NULL || prefix.len == c->key.len)
        return true;
    if (marked && attrs_are_cached_locked(t, dir))
        return false;
    invalidate_locked(t, c, dir);
    if (c->deleted && !marked && dir == t->root) /* that may have been its last key */
        attrs_unplace_locked(t, dir);
    else if (c->deleted && !marked)
        doubt_name_locked(t, c, dir, NAME_MAY_BE_WRONG);
    return true;
}

/* A directory may have come to hide the file with this key. */
static void change_hidden_locked(struct inode_table *t, const struct change *c, struct span key)
{
    struct inode *in = table_find_locked(t, key, INODE_FILE);

    count_locked(t, c, key);
    if (in != NULL) {
        in->attrs.valid = 0;
        doubt_name_locked(t, c, in, NAME_MAY_BE_WRONG);
    }
}

/* A shared inode has the key of its home, but an older kernel may still cache its former name. */
static void change_alias_locked(struct inode_table *t, const struct change *c)
{
    struct inode *in;

    if (c->author == AUTHOR_OTHER && !t->kernel.expires_names &&
        (in = kernel_find_outdated_locked(t, c->key)) != NULL)
        attrs_track_locked(t, in);
}

static bool is_prefix_end(struct span key, size_t len)
{
    return len == 0 || key.data[len - 1] == '/';
}

/* Returns the length of the shortest prefix whose listing may have changed. */
static size_t apply_locked(struct inode_table *t, const struct change *c)
{
    enum inode_kind kind = key_is_marker(c->key) ? INODE_DIR : INODE_FILE;

    count_locked(t, c, c->key);
    if (kind == INODE_FILE) {
        change_namesake_locked(t, c);
        change_alias_locked(t, c);
    }
    for (struct inode *in = NULL; (in = table_next_locked(t, in, c->key, kind)) != NULL;)
        change_inode_locked(t, c, in);
    if (key_class_of(c->key) == KEY_HOME) /* it is in no directory */
        return c->key.len + 1;
    for (size_t len = c->key.len;; len--) {
        if (!is_prefix_end(c->key, len))
            continue;
        if (!change_dir_locked(t, c, span_of(c->key.data, len)) || len == 0)
            return len;
        change_hidden_locked(t, c, span_of(c->key.data, len - 1));
    }
}

static void apply_and_unlock(struct inode_table *t, const struct change *c)
{
    size_t len = apply_locked(t, c);
    /* Storing a marker leaves the directory's own listing as it is. */
    size_t end = c->deleted || ballot_is_none(c->version) ? c->key.len + 1 : c->key.len;

    table_unlock(t);
    for (; t->listener.changed_below != NULL && len < end; len++) {
        if (is_prefix_end(c->key, len))
            t->listener.changed_below(t->listener.arg, span_of(c->key.data, len));
    }
}

static bool is_proposed_here_locked(const struct inode_table *t, struct ballot version)
{
    for (unsigned i = 0; i < t->n_proposers && i < PROPOSERS_MAX; i++) {
        if (t->proposers[i] == ballot_owner(version))
            return true;
    }
    return false;
}

/*
 * A later call such as fchmod may have got the record first, which makes the report obsolete. But
 * that call has left an open file's base and pages as they were.
 */
static void track_open_files_locked(struct inode_table *t, struct span key)
{
    for (struct inode *in = NULL; (in = table_next_locked(t, in, key, INODE_FILE)) != NULL;) {
        if (in->file != NULL)
            attrs_track_locked(t, in);
    }
}

void cache_on_change(void *arg, struct span key, struct ballot version, enum feed_kind kind)
{
    struct inode_table *t = arg;
    struct change c = {.key = key, .version = version, .deleted = kind == FEED_DELETE};
    uint64_t hash = hash_xxh3(key);
    const struct own_write *own = &t->own[hash % OWN_SLOTS];

    table_lock(t);
    c.author = is_proposed_here_locked(t, version) ? AUTHOR_SELF_REPORTED : AUTHOR_OTHER;
    if (c.author == AUTHOR_OTHER)
        track_open_files_locked(t, key);
    if (own->hash == hash && ballot_cmp(version, own->version) <= 0)
        table_unlock(t);
    else
        apply_and_unlock(t, &c);
}

void cache_wrote(struct inode_table *t, struct span key, struct ballot version)
{
    uint64_t hash = hash_xxh3(key);
    struct own_write *own = &t->own[hash % OWN_SLOTS];

    table_lock(t);
    if (!ballot_is_none(version) && (own->hash != hash || ballot_cmp(own->version, version) < 0))
        *own = (struct own_write){.hash = hash, .version = version};
    apply_and_unlock(t, &(struct change){.key = key, .version = version, .author = AUTHOR_SELF});
}

void cache_invalidate(struct inode_table *t, struct span key)
{
    cache_wrote(t, key, BALLOT_NONE);
}

void cache_invalidate_duplicates(struct inode_table *t, const struct inode *in)
{
    struct buf keys = {0};

    table_lock(t);
    for (struct inode *other = NULL;
         (other = table_next_numbered_locked(t, other, in->number, INODE_FILE)) != NULL;) {
        if (other != in && inode_is_named(other))
            buf_bytes16(&keys, key_of(other));
    }
    table_unlock(t);
    if (keys.err < 0)
        cache_invalidate_all(t);
    for (struct cursor c = cursor_of(buf_span(&keys)); keys.err == 0 && cursor_left(&c) > 0;)
        cache_invalidate(t, cursor_bytes16(&c));
    buf_fini(&keys);
}

void cache_proposed(struct inode_table *t, struct ballot version)
{
    table_lock(t);
    if (!is_proposed_here_locked(t, version))
        t->proposers[t->n_proposers++ % PROPOSERS_MAX] = ballot_owner(version);
    table_unlock(t);
}

/* --- everything at once --- */

void cache_invalidate_all(struct inode_table *t)
{
    table_lock(t);
    if (t->epoch != 0)
        t->epoch = ++t->last_epoch;
    table_unlock(t);
    if (t->listener.changed_all != NULL)
        t->listener.changed_all(t->listener.arg);
}

/* The root, the open files and an older kernel's names have missed changes since the last feed. */
static void begin_epoch_locked(struct inode_table *t)
{
    t->epoch = ++t->last_epoch;
    if (root_is_bound(t->root_binding))
        attrs_track_locked(t, t->root);
    for (struct list *l = t->files.next; l != &t->files; l = l->next)
        attrs_track_locked(t, container_of(l, struct file_entry, link)->inode);
    for (struct inode *in = NULL;
         !t->kernel.expires_names && (in = table_each_locked(t, in)) != NULL;)
        kernel_revoke_name_locked(t, in, NAME_MAY_BE_WRONG);
}

void cache_on_live(void *arg, bool live)
{
    struct inode_table *t = arg;

    table_lock(t);
    t->epoch = 0;
    if (live)
        begin_epoch_locked(t);
    t->partial = false;
    t->n_resets += !live;
    for (struct inode *in = NULL; !live && (in = table_each_locked(t, in)) != NULL;) {
        kernel_revoke_attrs_locked(t, in);
        kernel_revoke_name_locked(t, in, NAME_MAY_BE_WRONG);
    }
    table_unlock(t);
    if (!live && t->listener.changed_all != NULL)
        t->listener.changed_all(t->listener.arg);
}

void cache_on_partial(void *arg)
{
    struct inode_table *t = arg;

    table_lock(t);
    begin_epoch_locked(t);
    t->partial = true;
    table_unlock(t);
}

bool cache_is_live(struct inode_table *t)
{
    bool live;

    table_lock(t);
    live = t->epoch != 0 && !t->partial;
    table_unlock(t);
    return live;
}

uint64_t cache_n_resets(struct inode_table *t)
{
    uint64_t n;

    table_lock(t);
    n = t->n_resets;
    table_unlock(t);
    return n;
}

void cache_set_listener(struct inode_table *t, struct cache_listener listener)
{
    t->listener = listener;
}

void cache_set_tracker(struct inode_table *t, cache_track_fn *track, void *arg)
{
    table_lock(t);
    t->track = track;
    t->track_arg = arg;
    table_unlock(t);
}

/* --- marks --- */

struct cache_mark cache_mark(struct inode_table *t, struct span key, struct span prefix)
{
    struct cache_mark now;

    table_lock(t);
    now = (struct cache_mark){.epoch = t->epoch, .clock = t->clock, .resolved = t->clock};
    table_unlock(t);
    return cache_mark_then(&now, key, prefix);
}

struct cache_mark cache_mark_then(const struct cache_mark *m, struct span key, struct span prefix)
{
    return (struct cache_mark){
        .epoch = m->epoch,
        .clock = m->clock,
        .resolved = m->resolved,
        .slot = {hash_xxh3(key) % CHANGE_SLOTS, hash_xxh3(prefix) % CHANGE_SLOTS}};
}

struct cache_mark cache_mark_dir(struct inode_table *t, struct span prefix)
{
    struct cache_mark m =
        cache_mark(t, span_of(prefix.data, prefix.len - (prefix.len > 0)), prefix);

    if (prefix.len > 0 && !key_is_marker(prefix))
        m.epoch = 0; /* a piece of a long name: changes are not counted for it */
    return m;
}

static bool has_changed_locked(const struct inode_table *t, const struct cache_mark *m)
{
    return t->slots[m->slot[0]].changed > m->clock || t->slots[m->slot[1]].changed > m->clock;
}

bool mark_vouches_locked(const struct inode_table *t, const struct cache_mark *m,
                         enum found_source source)
{
    if (m->epoch == 0 || m->epoch != t->epoch)
        return false;
    if (source == SOURCE_WRITE || source == SOURCE_UNSTORED)
        return !t->partial && t->slots[m->slot[0]].changed_by_others <= m->clock &&
               t->slots[m->slot[1]].changed_by_others <= m->clock;
    return source == SOURCE_FEED && !has_changed_locked(t, m);
}

bool cache_mark_holds(struct inode_table *t, const struct cache_mark *m)
{
    bool holds;

    table_lock(t);
    holds = mark_vouches_locked(t, m, SOURCE_FEED);
    table_unlock(t);
    return holds;
}

bool cache_has_changed(struct inode_table *t, const struct cache_mark *m)
{
    bool has;

    table_lock(t);
    has = has_changed_locked(t, m);
    table_unlock(t);
    return has;
}
