/*
 * follow.h - decides how long the mount may keep data that it has read: until the change feed
 * (feed.h) reports a change, and only while the feed works. It also makes the kernel
 * forget attributes that no longer hold.
 *
 * The promise. All data that is kept here, or was given to the kernel with a timeout, was true in
 * the cluster at some moment. Each change acknowledged since then is either on its way to us (the
 * feed takes milliseconds, and one that is silent for a second counts as broken), or the feed is
 * broken, and then no kept data counts any more. So kept data may be a little behind. It serves
 * stat, listings and the walk over names. Calls that need fresh data ask the cluster: open, and all
 * that decide who wins.
 *
 * Keeping an answer. Take a *mark* before asking the cluster. It holds as long as the feed stays
 * live, and no change of the key, or of anything below the prefix, is reported or written here.
 * Keep the answer only if its mark still holds; a change that is reported later finds it, and drops
 * it. Each node's report counts, even of a change that was reported or read already, because
 * another node may have answered with older data. Only this mount's own writes are ignored when
 * they are reported.
 *
 * What one change touches: its key; the listing of its directory; and the directories above, up to
 * the first one that is known to have a marker, for the others may come and go with their keys.
 *
 * This mount calls follow_wrote() for each of its writes before the write counts as done. The feed
 * reports the write later, once for each replica; its version tells that it is our own.
 */
#ifndef KVFS_FS_CACHE_FOLLOW_H
#define KVFS_FS_CACHE_FOLLOW_H

#include "common/client/listing/feed.h"
#include "fs/cache/inode.h"

struct follow;

/*
 * Callbacks that make the kernel forget what it may still believe. They may come on any thread,
 * with no lock held, and must not block.
 *   forget       the attributes of one directory. (It believes none of files, see fs_attrs_hold().)
 *   look_again   the name of this key. Its type may have changed, or it was a directory's and is
 *                gone, and the kernel would go by the old type without asking. Other names need no
 *                callback: a call that comes by a name which is gone gets -ESTALE, and the kernel
 *                looks the name up again.
 *   forget_all   the attributes of all directories.
 */
struct follow_kernel {
    void (*forget)(void *arg, uint64_t id);
    void (*look_again)(void *arg, struct span key); /* key: borrowed */
    void (*forget_all)(void *arg);
    void *arg;
};

int follow_new(struct inode_table *inodes, struct follow **out); /* inodes: borrowed */
void follow_free(struct follow *f);                              /* accepts NULL */
/* kernel: copied; NULL: no callbacks. Not while a callback may be under way. */
void follow_set_kernel(struct follow *f, const struct follow_kernel *kernel);

/* The callbacks of the feed (feed_opts), whose arg is the struct follow. They do not block. */
void follow_changed(void *arg, struct span key, struct ballot version, enum feed_kind kind);
void follow_live(void *arg, bool live);
void follow_invalidate(struct follow *f); /* drops all cached attributes and listings */
/* Drops what a change of the key would; for a marker, also the directory's listing. */
void follow_invalidate_key(struct follow *f, struct span key);
bool follow_is_live(struct follow *f); /* as the feed said last */
/* How often the feed has invalidated everything, even if it was live again at once. */
uint64_t follow_n_resets(struct follow *f);

/* Call after this mount has written the key. version: none if the outcome is unknown. Any
 * thread. */
void follow_wrote(struct follow *f, struct span key, struct ballot version);
/* Notes a ballot of this mount, to recognize writes that the feed reports before they end. */
void follow_proposed(struct follow *f, struct ballot version);

/* --- keeping ---------------------------------------------------------------------------------- */

struct follow_mark {
    uint64_t epoch;   /* 0: the feed is not live */
    uint64_t at;      /* changes counted when it was taken */
    uint32_t slot[2]; /* hashes of the key and the prefix */
};
/* Takes a mark for a key and for all that is below a prefix (which ends in '/', or is empty: the
 * root's). */
struct follow_mark follow_mark(struct follow *f, struct span key, struct span prefix);
/* Takes a mark for a directory: for all that is below its prefix, and for the key that it hides. */
struct follow_mark follow_mark_dir(struct follow *f, struct span prefix);
/* Makes a mark as if it had been taken when m was. For one key of an answer that was read under
 * m. */
struct follow_mark follow_mark_then(const struct follow_mark *m, struct span key,
                                    struct span prefix);
bool follow_holds(struct follow *f, const struct follow_mark *m);
/* True if something is known to have changed since the mark. What this mount wrote is known even if
 * the feed is not live. */
bool follow_has_changed(struct follow *f, const struct follow_mark *m);

/* Keeps an answer about in's key that was read under the mark, if the mark still holds and
 * found->followed allows it. in: referenced. */
void follow_keep(struct follow *f, struct inode *in, struct span key, const struct found *found,
                 const struct follow_mark *m);
/* Keeps the result of this mount's own write to in's key. Call follow_wrote() first. m: from before
 * the write began. */
void follow_keep_own(struct follow *f, struct inode *in, struct span key, const struct found *found,
                     const struct follow_mark *m);
/* The same for an inode that is younger than the write: changes by others that were reported before
 * it existed left no trace in it, so there must have been none since the mark. */
void follow_keep_made(struct follow *f, struct inode *in, struct span key,
                      const struct found *found, const struct follow_mark *m);
/* Returns the data kept about the inode. False: there is none, or it no longer holds. */
bool follow_recall(struct follow *f, struct inode *in, struct found *out);

/* Notes that this version of in's key exists, however that was learned. */
void follow_saw(struct follow *f, struct inode *in, struct span key, struct ballot version);
/* True if a newer version of in's key than this one is known. */
bool follow_is_behind(struct follow *f, struct inode *in, struct ballot version);
/* Returns the newest version of in's key that is known, or none. Nobody on this mount may be shown
 * an older one. */
struct ballot follow_told(struct follow *f, struct inode *in, struct span key);

/* --- what the kernel holds ------------------------------------------------------------------- */

/* The kernel may walk over the inode's name without asking for so many seconds from now. 0: it was
 * told to ask. */
void follow_set_named(struct follow *f, struct inode *in, unsigned for_s);
/* Stops new lookups from caching the name for a while. False: that is in effect already. */
bool follow_suspend_name(struct follow *f, struct inode *in, uint64_t for_us);
bool follow_is_suspended(struct follow *f, struct inode *in);
bool follow_is_named(struct follow *f, struct inode *in);
/*
 * Has the kernel look up the cached name of an open file again, soon. GETATTR does not tell stat
 * from fstat, so it cannot fail with -ESTALE when such a file is replaced. The look_again callback
 * reads the attribute RELOOKUP_XATTR, which can.
 */
void follow_relookup(struct follow *f, struct inode *in);
#define RELOOKUP_XATTR "system.kvfs.lookup"

/*
 * File sizes. copy_file_range(2) and sendfile(2) stop where the kernel believes that the file ends,
 * and do not ask. While the kernel believes the name, an open does not bring it the size either, so
 * a copy of a file that another mount has just extended would silently be cut short. Such an open
 * is refused once, with -ESTALE: the kernel then looks the name up, learns the size, and opens
 * again.
 */
void follow_set_size(struct follow *f, struct inode *in, uint64_t size); /* the kernel is told */
void follow_extend(struct follow *f, struct inode *in, uint64_t end);    /* the kernel wrote */
/* True if the kernel may take a file of this size for shorter, and its open is to be refused. */
bool follow_is_short(struct follow *f, struct inode *in, uint64_t size);
uint64_t follow_size(struct follow *f, struct inode *in);

/*
 * An inode that is not open is reused for the next generation. A reply about the previous one may
 * then reach the kernel after the open, and cut its cached reads short. So replies are noted here
 * before they check whether the file is open, and an open that may race with one uses direct I/O.
 */
void follow_show(struct follow *f, struct inode *in, const struct found *found);
struct ballot follow_shown(struct follow *f, struct inode *in); /* the newest such version */
bool follow_size_is_racy(struct follow *f, struct inode *in, uint64_t size);
/* This mount has written the file, which makes the kernel ignore older replies. */
void follow_settle_size(struct follow *f, struct inode *in);

/*
 * Cached pages. The kernel may keep them from one open to the next, but only if all of them are
 * known to be of one version. That is so after an open that made the kernel drop all older pages;
 * it has certainly dropped them once a request comes through the new handle.
 */
struct follow_pages {
    uint64_t content_id;   /* 0: they are mixed */
    uint64_t n_mixed;      /* how often they became mixed */
};
struct follow_pages follow_pages(struct follow *f, struct inode *in);
void follow_mix_pages(struct follow *f, struct inode *in);
/*
 * The kernel has dropped all pages that are not of this version. Has no effect if the pages became
 * mixed after pages->n_mixed was read, nor without callbacks to the kernel, which then drops all
 * pages at each open.
 */
void follow_set_pages(struct follow *f, struct inode *in, const struct follow_pages *pages);

/* --- for listings.c, which keeps more than inodes --------------------------------------------- */

/* Sets the callbacks: `below` comes for each prefix below which something changed, `all` when the
 * feed breaks. They come with no lock held, and must not block. */
void follow_set_below(struct follow *f, void (*below)(void *arg, struct span prefix),
                      void (*all)(void *arg), void *arg);

#endif
