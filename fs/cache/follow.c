/* follow.c - decides how long the mount may keep data that it has read, see follow.h. */
#include "fs/cache/follow.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/base/limits.h"

#define SLOTS 8192u /* of changes, by hash; keys that share one are only kept less often */
#define OWN_SLOTS 1024u
#define PROPOSERS_MAX 8u     /* a mount has one for each I/O thread */
#define RELOOKUP_US 1000000u /* between two forced lookups of one name */
#define REPLY_US 500000u     /* until the kernel has acted on a reply */

/* A write of this mount, as the feed will report it. */
struct own {
    uint64_t hash;
    struct ballot version;
};

struct follow {
    struct inode_table *inodes;
    struct follow_kernel kernel;
    void (*below)(void *arg, struct span prefix);
    void (*below_all)(void *arg);
    void *below_arg;

    pthread_mutex_t lock; /* all below, and `kept` of all inodes; innermost */
    uint64_t epoch;       /* 0: not live */
    uint64_t last_epoch;
    uint64_t n_resets;
    uint64_t n_changes;
    uint64_t changed[SLOTS]; /* n_changes at the last change of a key or prefix with this hash */
    uint64_t others[SLOTS];  /* like `changed`, but only what others have written */
    struct own own[OWN_SLOTS];
    uint64_t proposers[PROPOSERS_MAX]; /* the latest ones of this mount's writes */
    unsigned n_proposers;              /* seen so far */
};

int follow_new(struct inode_table *inodes, struct follow **out)
{
    struct follow *f = calloc(1, sizeof(*f));

    if (f == NULL)
        return -ENOMEM;
    f->inodes = inodes;
    pthread_mutex_init(&f->lock, NULL);
    *out = f;
    return 0;
}

void follow_free(struct follow *f)
{
    if (f == NULL)
        return;
    pthread_mutex_destroy(&f->lock);
    free(f);
}

void follow_set_kernel(struct follow *f, const struct follow_kernel *kernel)
{
    f->kernel = kernel != NULL ? *kernel : (struct follow_kernel){0};
}

void follow_set_below(struct follow *f, void (*below)(void *arg, struct span prefix),
                      void (*all)(void *arg), void *arg)
{
    f->below = below;
    f->below_all = all;
    f->below_arg = arg;
}

static bool ends_in_slash(struct span key)
{
    return key.len > 0 && key.data[key.len - 1] == '/';
}

/* Returns the data kept about in, cleared if it belongs to another key, from before a rename. */
static struct kept *kept_locked(struct inode *in, uint64_t hash)
{
    struct kept *k = &in->kept;

    if (k->hash != hash) {
        k->hash = hash;
        k->epoch = 0;
        k->found = (struct found){0};
        k->told = k->shown = BALLOT_NONE;
    }
    return k;
}

/* --- changes ---------------------------------------------------------------------------------- */

struct change {
    struct span key;
    struct ballot version; /* none: unknown */
    bool deleted, own;
};

static void tell_kernel(struct follow *f, const struct change *c, const struct inode *in)
{
    if (!c->own && f->kernel.forget != NULL && in->kind == INODE_DIR && in->id != INODE_ROOT)
        f->kernel.forget(f->kernel.arg, in->id);
}

static void look_again(struct follow *f, const struct change *c, struct span key)
{
    if (!c->own && f->kernel.look_again != NULL)
        f->kernel.look_again(f->kernel.arg, key);
}

static struct inode *inode_of(struct follow *f, struct span key)
{
    return inode_find(f->inodes, key, ends_in_slash(key) ? INODE_DIR : INODE_FILE);
}

/* True if this mount has written that version, or a later one: then follow_wrote() has dropped all
 * that the change touches. */
static bool is_own(struct follow *f, const struct change *c, uint64_t hash)
{
    const struct own *own = &f->own[hash % OWN_SLOTS];
    bool is;

    pthread_mutex_lock(&f->lock);
    is = own->hash == hash && ballot_cmp(c->version, own->version) <= 0;
    pthread_mutex_unlock(&f->lock);
    return is;
}

/* True if the key was read in this version or a newer one. Data read about its directory may be
 * older all the same. */
static bool is_seen(const struct kept *k, const struct change *c)
{
    return !c->own && ballot_cmp(c->version, k->found.version) <= 0;
}

static bool is_proposed_here_locked(const struct follow *f, struct ballot version)
{
    for (unsigned i = 0; i < f->n_proposers && i < PROPOSERS_MAX; i++) {
        if (f->proposers[i] == ballot_owner(version))
            return true;
    }
    return false;
}

/* Call before looking for the inode: whoever fills it meanwhile must see that the mark no longer
 * holds. */
static void count(struct follow *f, const struct change *c, uint64_t hash)
{
    pthread_mutex_lock(&f->lock);
    f->changed[hash % SLOTS] = ++f->n_changes;
    if (!c->own && !is_proposed_here_locked(f, c->version))
        f->others[hash % SLOTS] = f->n_changes;
    pthread_mutex_unlock(&f->lock);
}

/*
 * Applies the change of a file to the directory of the same name. If that is known to exist, it
 * hides the file; its end will be reported, see change_dir(). Otherwise the file may have replaced
 * it.
 */
static void change_hiding(struct follow *f, const struct change *c)
{
    uint8_t prefix[KEY_LEN_MAX + 1];
    struct inode *in;
    bool hides;

    if (c->key.len > KEY_LEN_MAX)
        return;
    memcpy(prefix, c->key.data, c->key.len);
    prefix[c->key.len] = '/';
    in = inode_find(f->inodes, span_of(prefix, c->key.len + 1), INODE_DIR);
    if (in == NULL)
        return;
    pthread_mutex_lock(&f->lock);
    hides = !c->own && !c->deleted && in->kept.epoch != 0 && in->kept.epoch == f->epoch;
    if (hides)
        in->kept.found.shadows = true;
    else
        in->kept.epoch = 0;
    pthread_mutex_unlock(&f->lock);
    if (hides)
        inode_hides_file(f->inodes, in);
    else if (!c->deleted)
        look_again(f, c, c->key);
    inode_put(f->inodes, in);
}

/* False if this mount made the change, even if it was reported before the write ended. */
static bool is_by_others(struct follow *f, const struct change *c)
{
    bool is;

    pthread_mutex_lock(&f->lock);
    is = !c->own && !is_proposed_here_locked(f, c->version);
    pthread_mutex_unlock(&f->lock);
    return is;
}

/*
 * True if the kernel goes by the type of what had this name, without asking: it opens FIFOs and
 * devices by itself, refuses symlinks to O_NOFOLLOW, and makes no file where it believes in a
 * directory.
 */
static bool is_taken_for_granted(struct follow *f, const struct change *c, struct inode *in)
{
    if (in->kind == INODE_DIR)
        return c->deleted && is_by_others(f, c) && follow_is_named(f, in);
    return inode_type(f->inodes, in) != S_IFREG;
}

/* Applies the change to the inode of the key itself. */
static void change_key(struct follow *f, const struct change *c, uint64_t hash)
{
    struct inode *in;
    struct kept *k;
    bool seen;

    count(f, c, hash);
    if (!ends_in_slash(c->key))
        change_hiding(f, c);
    in = inode_of(f, c->key);
    if (in == NULL)
        return;
    pthread_mutex_lock(&f->lock);
    k = kept_locked(in, hash);
    seen = is_seen(k, c);
    if (!seen) {
        k->epoch = 0;
        k->told = ballot_max(k->told, c->version);
    }
    pthread_mutex_unlock(&f->lock);
    if (!seen && c->deleted && in->kind == INODE_DIR)
        inode_lost_marker(f->inodes, in);
    if (!seen)
        tell_kernel(f, c, in);
    if (!seen && is_taken_for_granted(f, c, in))
        look_again(f, c, c->key);
    else if (inode_has_file(f->inodes, in) && is_by_others(f, c))
        follow_relookup(f, in);
    inode_put(f->inodes, in);
}

/* Drops the data kept about the file with this key: whether a directory hides it may have
 * changed. */
static void change_hidden(struct follow *f, const struct change *c, struct span key)
{
    struct inode *in;

    count(f, c, hash_xxh3(key));
    in = inode_find(f->inodes, key, INODE_FILE);
    if (in == NULL)
        return;
    pthread_mutex_lock(&f->lock);
    in->kept.epoch = 0;
    pthread_mutex_unlock(&f->lock);
    look_again(f, c, key);
    inode_put(f->inodes, in);
}

/*
 * Applies a change below the prefix to its directory. Returns true if the directory itself may have
 * changed, so that those above may show it differently. It has not if it has a marker, and that is
 * not what changed.
 */
static bool change_dir(struct follow *f, const struct change *c, struct span prefix)
{
    struct inode *in;
    bool touched = true, emptied = false;

    count(f, c, hash_xxh3(prefix));
    if (f->below != NULL && (prefix.len < c->key.len || c->deleted || ballot_is_none(c->version)))
        f->below(f->below_arg, prefix); /* storing its marker leaves the listing as it is */
    in = inode_find(f->inodes, prefix, INODE_DIR);
    if (in == NULL)
        return true;
    pthread_mutex_lock(&f->lock);
    if (prefix.len < c->key.len && in->kept.epoch != 0 && in->kept.epoch == f->epoch) {
        touched = !in->kept.found.has_marker;
        emptied = touched && c->deleted;
    }
    if (touched && prefix.len < c->key.len)
        in->kept.epoch = 0;
    pthread_mutex_unlock(&f->lock);
    if (touched && prefix.len < c->key.len)
        tell_kernel(f, c, in);
    if (touched && c->deleted && inode_dir_facts(f->inodes, in).shadows)
        look_again(f, c, span_of(prefix.data, prefix.len - 1)); /* the file that it hid may show */
    else if (emptied)
        look_again(f, c, prefix); /* it may have gone with the last key in it */
    inode_put(f->inodes, in);
    return touched;
}

static void apply(struct follow *f, const struct change *c, uint64_t hash)
{
    struct span rest = c->key;
    bool up = true;

    change_key(f, c, hash);
    for (; rest.len > 0 && up; rest.len--) {
        if (rest.data[rest.len - 1] != '/')
            continue;
        up = change_dir(f, c, rest);
        if (up)
            change_hidden(f, c, span_of(rest.data, rest.len - 1));
    }
    if (up)
        (void)change_dir(f, c, span_of(c->key.data, 0));
}

void follow_changed(void *arg, struct span key, struct ballot version, enum feed_kind kind)
{
    struct follow *f = (struct follow *)arg;
    struct change c = {.key = key, .version = version, .deleted = kind == FEED_DELETE};
    uint64_t hash = hash_xxh3(key);

    if (!is_own(f, &c, hash))
        apply(f, &c, hash);
}

void follow_wrote(struct follow *f, struct span key, struct ballot version)
{
    struct change c = {.key = key, .version = version, .own = true};
    uint64_t hash = hash_xxh3(key);
    struct own *own = &f->own[hash % OWN_SLOTS];

    apply(f, &c, hash);
    pthread_mutex_lock(&f->lock);
    if (!ballot_is_none(version) && (own->hash != hash || ballot_cmp(own->version, version) < 0))
        *own = (struct own){.hash = hash, .version = version};
    pthread_mutex_unlock(&f->lock);
}

void follow_proposed(struct follow *f, struct ballot version)
{
    pthread_mutex_lock(&f->lock);
    if (!is_proposed_here_locked(f, version))
        f->proposers[f->n_proposers++ % PROPOSERS_MAX] = ballot_owner(version);
    pthread_mutex_unlock(&f->lock);
}

void follow_live(void *arg, bool live)
{
    struct follow *f = (struct follow *)arg;

    pthread_mutex_lock(&f->lock);
    f->epoch = live ? ++f->last_epoch : 0;
    f->n_resets += !live;
    pthread_mutex_unlock(&f->lock);
    if (live)
        return;
    if (f->below_all != NULL)
        f->below_all(f->below_arg);
    if (f->kernel.forget_all != NULL)
        f->kernel.forget_all(f->kernel.arg);
}

void follow_invalidate(struct follow *f)
{
    pthread_mutex_lock(&f->lock);
    if (f->epoch != 0)
        f->epoch = ++f->last_epoch;
    pthread_mutex_unlock(&f->lock);
    if (f->below_all != NULL)
        f->below_all(f->below_arg);
}

void follow_invalidate_key(struct follow *f, struct span key)
{
    follow_wrote(f, key, BALLOT_NONE);
}

bool follow_is_live(struct follow *f)
{
    bool live;

    pthread_mutex_lock(&f->lock);
    live = f->epoch != 0;
    pthread_mutex_unlock(&f->lock);
    return live;
}

uint64_t follow_n_resets(struct follow *f)
{
    uint64_t n;

    pthread_mutex_lock(&f->lock);
    n = f->n_resets;
    pthread_mutex_unlock(&f->lock);
    return n;
}

/* --- keeping ---------------------------------------------------------------------------------- */

struct follow_mark follow_mark(struct follow *f, struct span key, struct span prefix)
{
    struct follow_mark now;

    pthread_mutex_lock(&f->lock);
    now = (struct follow_mark){.epoch = f->epoch, .at = f->n_changes};
    pthread_mutex_unlock(&f->lock);
    return follow_mark_then(&now, key, prefix);
}

struct follow_mark follow_mark_then(const struct follow_mark *m, struct span key,
                                    struct span prefix)
{
    return (struct follow_mark){.epoch = m->epoch,
                                .at = m->at,
                                .slot = {hash_xxh3(key) % SLOTS, hash_xxh3(prefix) % SLOTS}};
}

struct follow_mark follow_mark_dir(struct follow *f, struct span prefix)
{
    struct span key = prefix;
    struct follow_mark m;

    if (prefix.len > 0)
        key.len--;
    m = follow_mark(f, key, prefix);
    if (prefix.len > 0 && !ends_in_slash(prefix))
        m.epoch = 0; /* a piece of a long name: changes are not counted for it */
    return m;
}

static bool has_changed_locked(const struct follow *f, const struct follow_mark *m)
{
    return f->changed[m->slot[0]] > m->at || f->changed[m->slot[1]] > m->at;
}

static bool holds_locked(const struct follow *f, const struct follow_mark *m)
{
    return m->epoch != 0 && m->epoch == f->epoch && !has_changed_locked(f, m);
}

bool follow_holds(struct follow *f, const struct follow_mark *m)
{
    bool holds;

    pthread_mutex_lock(&f->lock);
    holds = holds_locked(f, m);
    pthread_mutex_unlock(&f->lock);
    return holds;
}

bool follow_has_changed(struct follow *f, const struct follow_mark *m)
{
    bool has;

    pthread_mutex_lock(&f->lock);
    has = has_changed_locked(f, m);
    pthread_mutex_unlock(&f->lock);
    return has;
}

/* True if a newer version is known. (A directory without a marker has no version.) */
static bool is_old(const struct kept *k, const struct found *found)
{
    return !ballot_is_none(found->version) && ballot_cmp(found->version, k->told) < 0;
}

static void keep_locked(struct follow *f, struct inode *in, struct span key,
                        const struct found *found)
{
    struct kept *k = kept_locked(in, hash_xxh3(key));

    /* Keep nothing about a piece of a long name: changes below it would not drop it. */
    if (is_old(k, found) || (in->kind == INODE_DIR && !ends_in_slash(key)))
        return;
    k->found = *found;
    k->epoch = f->epoch;
    k->told = ballot_max(k->told, found->version);
}

void follow_keep(struct follow *f, struct inode *in, struct span key, const struct found *found,
                 const struct follow_mark *m)
{
    pthread_mutex_lock(&f->lock);
    if (found->followed && holds_locked(f, m))
        keep_locked(f, in, key, found);
    pthread_mutex_unlock(&f->lock);
}

void follow_keep_own(struct follow *f, struct inode *in, struct span key, const struct found *found,
                     const struct follow_mark *m)
{
    pthread_mutex_lock(&f->lock);
    if (m->epoch != 0 && m->epoch == f->epoch)
        keep_locked(f, in, key, found);
    pthread_mutex_unlock(&f->lock);
}

void follow_keep_made(struct follow *f, struct inode *in, struct span key,
                      const struct found *found, const struct follow_mark *m)
{
    pthread_mutex_lock(&f->lock);
    if (m->epoch != 0 && m->epoch == f->epoch && f->others[m->slot[0]] <= m->at &&
        f->others[m->slot[1]] <= m->at)
        keep_locked(f, in, key, found);
    pthread_mutex_unlock(&f->lock);
}

bool follow_recall(struct follow *f, struct inode *in, struct found *out)
{
    uint64_t hash = inode_hash(f->inodes, in, hash_xxh3);
    bool there;

    pthread_mutex_lock(&f->lock);
    there = !in->superseded && in->kept.hash == hash && in->kept.epoch != 0 &&
            in->kept.epoch == f->epoch &&
            !is_old(&in->kept, &in->kept.found); /* an open saw a newer one before the feed did */
    if (there)
        *out = in->kept.found;
    pthread_mutex_unlock(&f->lock);
    return there;
}

void follow_saw(struct follow *f, struct inode *in, struct span key, struct ballot version)
{
    uint64_t hash = hash_xxh3(key);
    struct kept *k;

    pthread_mutex_lock(&f->lock);
    k = kept_locked(in, hash);
    k->told = ballot_max(k->told, version);
    pthread_mutex_unlock(&f->lock);
}

bool follow_is_behind(struct follow *f, struct inode *in, struct ballot version)
{
    uint64_t hash = inode_hash(f->inodes, in, hash_xxh3);
    bool behind;

    pthread_mutex_lock(&f->lock);
    behind = ballot_cmp(version, kept_locked(in, hash)->told) < 0;
    pthread_mutex_unlock(&f->lock);
    return behind;
}

struct ballot follow_told(struct follow *f, struct inode *in, struct span key)
{
    uint64_t hash = hash_xxh3(key);
    const struct own *own = &f->own[hash % OWN_SLOTS];
    struct ballot told;

    pthread_mutex_lock(&f->lock);
    told = kept_locked(in, hash)->told;
    if (own->hash == hash)
        told = ballot_max(told, own->version);
    pthread_mutex_unlock(&f->lock);
    return told;
}

/* --- what the kernel holds ------------------------------------------------------------------- */

/* The kernel counts from when it has the answer, in ticks of a clock that stops during suspend, and
 * rounds up. */
#define NAMED_MARGIN_S 1u

void follow_set_named(struct follow *f, struct inode *in, unsigned for_s)
{
    uint64_t until_us =
        for_s > 0 ? clock_awake_us() + (for_s + NAMED_MARGIN_S) * (uint64_t)1000000 : 0;

    pthread_mutex_lock(&f->lock);
    if (until_us == 0 || until_us > in->kept.named_until_us)
        in->kept.named_until_us = until_us;
    pthread_mutex_unlock(&f->lock);
}

bool follow_suspend_name(struct follow *f, struct inode *in, uint64_t for_us)
{
    uint64_t now_us = clock_awake_us();
    bool begins;

    pthread_mutex_lock(&f->lock);
    begins = now_us >= in->kept.suspended_until_us;
    if (begins)
        in->kept.suspended_until_us = now_us + for_us;
    pthread_mutex_unlock(&f->lock);
    return begins;
}

bool follow_is_suspended(struct follow *f, struct inode *in)
{
    bool suspended;

    pthread_mutex_lock(&f->lock);
    suspended = clock_awake_us() < in->kept.suspended_until_us;
    pthread_mutex_unlock(&f->lock);
    return suspended;
}

bool follow_is_named(struct follow *f, struct inode *in)
{
    uint64_t now_us = clock_awake_us();
    bool named;

    pthread_mutex_lock(&f->lock);
    named = now_us < in->kept.named_until_us;
    pthread_mutex_unlock(&f->lock);
    return named;
}

void follow_relookup(struct follow *f, struct inode *in)
{
    struct buf key = {0};

    if (f->kernel.look_again != NULL && follow_is_named(f, in) &&
        follow_suspend_name(f, in, RELOOKUP_US) && inode_key(f->inodes, in, &key) == 0)
        f->kernel.look_again(f->kernel.arg, buf_span(&key));
    buf_fini(&key);
}

void follow_show(struct follow *f, struct inode *in, const struct found *found)
{
    uint64_t hash = inode_hash(f->inodes, in, hash_xxh3);
    struct kept *k;

    pthread_mutex_lock(&f->lock);
    k = kept_locked(in, hash);
    if (!found->lone)
        k->shown = ballot_max(k->shown, found->version);
    if (found->meta.size != k->shown_size)
        k->other_until_us = k->shown_until_us;
    k->shown_size = found->meta.size;
    k->shown_until_us = clock_awake_us() + REPLY_US;
    pthread_mutex_unlock(&f->lock);
}

struct ballot follow_shown(struct follow *f, struct inode *in)
{
    uint64_t hash = inode_hash(f->inodes, in, hash_xxh3);
    struct ballot shown;

    pthread_mutex_lock(&f->lock);
    shown = kept_locked(in, hash)->shown;
    pthread_mutex_unlock(&f->lock);
    return shown;
}

bool follow_size_is_racy(struct follow *f, struct inode *in, uint64_t size)
{
    uint64_t until_us;

    pthread_mutex_lock(&f->lock);
    until_us = size == in->kept.shown_size ? in->kept.other_until_us : in->kept.shown_until_us;
    pthread_mutex_unlock(&f->lock);
    return clock_awake_us() < until_us;
}

void follow_settle_size(struct follow *f, struct inode *in)
{
    pthread_mutex_lock(&f->lock);
    in->kept.shown_until_us = in->kept.other_until_us = 0;
    pthread_mutex_unlock(&f->lock);
}

uint64_t follow_size(struct follow *f, struct inode *in)
{
    uint64_t size;

    pthread_mutex_lock(&f->lock);
    size = in->kept.size;
    pthread_mutex_unlock(&f->lock);
    return size;
}

void follow_set_size(struct follow *f, struct inode *in, uint64_t size)
{
    pthread_mutex_lock(&f->lock);
    in->kept.size = size;
    pthread_mutex_unlock(&f->lock);
}

void follow_extend(struct follow *f, struct inode *in, uint64_t end)
{
    pthread_mutex_lock(&f->lock);
    if (in->kept.size < end)
        in->kept.size = end;
    pthread_mutex_unlock(&f->lock);
}

bool follow_is_short(struct follow *f, struct inode *in, uint64_t size)
{
    uint64_t now_us = clock_awake_us();
    bool is;

    pthread_mutex_lock(&f->lock);
    is = size > in->kept.size && now_us < in->kept.named_until_us;
    if (size < in->kept.size) /* the kernel may have seen that it is shorter now */
        in->kept.size = size;
    pthread_mutex_unlock(&f->lock);
    return is;
}

struct follow_pages follow_pages(struct follow *f, struct inode *in)
{
    struct follow_pages pages;

    pthread_mutex_lock(&f->lock);
    pages = (struct follow_pages){.content_id = in->kept.pages, .n_mixed = in->kept.n_mixed};
    pthread_mutex_unlock(&f->lock);
    return pages;
}

void follow_mix_pages(struct follow *f, struct inode *in)
{
    pthread_mutex_lock(&f->lock);
    in->kept.pages = 0;
    in->kept.n_mixed++;
    pthread_mutex_unlock(&f->lock);
}

void follow_set_pages(struct follow *f, struct inode *in, const struct follow_pages *pages)
{
    pthread_mutex_lock(&f->lock);
    if (in->kept.n_mixed == pages->n_mixed && f->kernel.forget != NULL)
        in->kept.pages = pages->content_id;
    pthread_mutex_unlock(&f->lock);
}
