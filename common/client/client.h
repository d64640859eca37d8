/*
 * client.h - READ, WRITE (docs/registers.md) and listing: the asynchronous core, on one event loop.
 *
 * Single-threaded: everything runs on the transport's loop. The same code runs over HTTP and over
 * the tests' in-memory network; all randomness comes from opts.seed. Operations copy their key.
 * Each operation calls done() exactly once, never from inside the call that started it, and within
 * its timeout plus the time that large values need. Requests that are still under way then (to
 * replicas that the quorum did not need) end on their own.
 *
 * Every name of a file with hard links (links.h) stands for the file: reads, edits, conditions and
 * listings get the record of its home, never an alias. A result names the home's key if that is
 * another. Versions, pins and the feed's reports are those of that key, which may be internal, and
 * can be read and written with `file` like any other.
 */
#ifndef KVFS_COMMON_CLIENT_CLIENT_H
#define KVFS_COMMON_CLIENT_CLIENT_H

#include <stdbool.h>

#include "common/base/err.h"
#include "common/client/blocks/pinned.h"
#include "common/client/blocks/tree_cache.h"
#include "common/client/register/resume.h"
#include "common/client/round/health.h"
#include "common/proto/effect.h"
#include "common/proto/links.h"
#include "common/proto/message.h"
#include "common/proto/record.h"
#include "common/ring/layout.h"
#include "common/transport/transport.h"

struct client;
struct inheritance;
struct known_dirs;
struct outcomes;
struct reservations;
struct scope;

struct client_opts {
    struct transport *transport; /* borrowed, as is health */
    struct health *health;
    uint64_t seed; /* for all randomness: backoff, operation ids */
    /* unique among all clients, past and future; neither 0 nor BALLOT_PROPOSER_MAX */
    uint64_t proposer;
    uint32_t timeout_ms;                 /* for operations that set none */
    struct tree_cache *cache;            /* borrowed; NULL: the client has one of its own */
    struct outcomes *outcomes;           /* likewise */
    struct known_dirs *known_dirs;       /* likewise */
    int (*secure_random)(uint64_t *out); /* for block names; NULL: they come from the seed */
    uint64_t flat_size_max;              /* of a value in format 1; 0: no limit */
    /* For one-round writes, which need a proposer with step 0. Borrowed; NULL: there are none. */
    struct reservations *reservations;
    bool thrifty;        /* every write is: see write_args */
    const char *self_id; /* of the node in this process, which is asked first; or NULL */
};

int client_new(const struct client_opts *opts, struct client **out);
const struct client_opts *client_options(const struct client *c); /* borrowed */
/* Returns the newest layout that the process knows. It stays valid as long as the client. */
const struct layout *client_layout(const struct client *c);
struct time_reading client_time(const struct client *c); /* any thread */
/*
 * In the background the client repairs stale replicas and renews leases. This stops that
 * work for good, at once. Must not be called from inside a done().
 */
void client_stop_background(struct client *c);
/*
 * Call client_stop_background() first. By now every operation must have called done(), and the late
 * answers must have come: free the transport before the client.
 */
void client_free(struct client *c);

/*
 * An operation under way: a handle for op_cancel(), valid until its done() returns. A function that
 * starts one returns NULL only when out of memory; done() is not called then.
 */
struct op;
/* Ends it soon with -EINTR. What was sent may still take effect: see write_result.certain. */
void op_cancel(struct op *op);
/* The done() of an operation whose result is 0 or an error, which `why` may explain. */
typedef void op_done_fn(void *arg, int err, const struct err *why);

/* --- reading ---------------------------------------------------------------------------------- */

/*
 * Whose answer decides. A single replica may be behind, or hold what no majority ever will; its
 * record is the answer all the same. Only "there is no such key" is not taken from a single
 * replica: the next one is asked, and in the end a majority.
 */
enum read_from {
    READ_MAJORITY,
    READ_ONE,         /* the first in ring order that is up and whole */
    READ_ONE_IN_NEED, /* the same, but only while a majority is out of reach */
};

struct read_args {
    struct span key;
    bool want_value;
    /*
     * The wanted part of the value. length 0: no bytes, even with want_value; READ_ALL: up to the
     * end. The answer is widened to whole chunks.
     */
    uint64_t offset, length;
    /*
     * Also find out whether a live key exists below key + "/". If only the key or only what is
     * below has a quorum, a live key in that half may be the result, with the other half empty.
     */
    bool peek;
    bool strict_peek; /* with peek: fail instead */
    bool in_lookup;   /* for lookup.h: without want_value, a small value may come all the same */
    /*
     * If set, only the value of this version will do; any replica may supply it. -ESTALE: it is
     * gone. pin_value: its record_value_id(), so that it is recognised under a newer version, too;
     * the record that comes with it may then be newer as well. 0: not known. Replicas cannot tell,
     * and send whatever value they have: ask for parts.
     */
    struct ballot pin;
    uint64_t pin_value;
    enum read_from from;    /* ignored with a pin */
    struct ballot at_least; /* a single replica with an older version counts as having none */
    uint32_t timeout_ms;    /* 0: the client's */
    bool raw;               /* return the record as stored, even with an intent or an alias */
    bool resolve;           /* first finish the renames that the record names */
    /* If not 0, follow the forwards of the file with this record_file_id(). Not with peek. */
    uint64_t file;
    /* A hint: this process is about to write the key, which can then take one round. */
    bool prepare;
    /* For a node that reads on a token's behalf: -EACCES if a home is beyond it. Borrowed. */
    const struct scope *scope;
    /* For HTTP and S3: the vestige of a marker is a tombstone (keys/vestige.h). Not with peek. */
    bool as_keys;
    /* For the client's own reads: */
    uint64_t group; /* find the home of this group, at the key or else at its internal key */
};
#define READ_ALL UINT64_MAX

struct read_result {
    /*
     * 0 also if the key is absent or deleted: see rec. -EHOSTDOWN, -EBADMSG, -EBADE (another ring),
     * -ESTALE, -EINTR, -ENOMEM
     */
    int err;
    struct err why;
    struct record_copy rec; /* version none: the key was never written */
    struct value value;     /* verified; starts at value_offset */
    uint64_t value_offset;
    struct pinned *pinned; /* with want_value: the whole value, for client_fetch() */
    /* peek: there is a live key below; child is the first in key order; child_key owns its bytes */
    bool has_child;
    struct entry child;
    struct buf child_key;
    /*
     * The feed has followed each node that answered since before it was asked: the result may be
     * cached until the feed reports a change (feed.h).
     */
    bool followed;
    bool lone; /* the word of a single replica: nothing may be decided by it */
    /* If a forward was followed, the key at which that ended; internal if the name is gone. */
    struct buf moved_to;
    struct buf home;  /* if the key (or moved_to) is an alias: the key of rec ... */
    uint64_t link_id; /* ... and the alias's id */
};
/* The client frees what *res holds after done(). To keep a field, copy it and zero it in *res. */
typedef void read_done_fn(void *arg, struct read_result *res);
struct op *client_read(struct client *c, const struct read_args *args, read_done_fn *done,
                       void *arg);
void read_result_fini(struct read_result *r);
/* Returns the key of r->rec, for a read of `key`. Borrows from one of the two. */
struct span read_result_key(const struct read_result *r, struct span key);
/* Returns the alias that was followed, with the present key of its home; {0} if none. Borrows. */
struct alias read_result_alias(const struct read_result *r);

/* --- writing ---------------------------------------------------------------------------------- */

/* What an edit wants stored. The client fills in version, seq, recent, size, sums and root. */
struct draft {
    /* These two are for the edit to read: */
    struct span key;    /* being written: see write_args.file */
    bool maybe_applied; /* going on may apply the change twice: see write_args.resume */

    /* flags, mode, uid, gid, rdev, times, attrs; attrs borrowed until done() or the next edit */
    struct record rec;
    struct value value; /* owned by the draft */
    bool same_value;    /* keep the present value; it does not travel */
    /* If set, 8 bytes of rec.attrs that get the value's record_value_id() once that is known. */
    uint8_t *value_id;
    /* If set, it describes the value. Borrowed like attrs, as are its extents. */
    const struct patch *patch;
    /*
     * The value does not derive from the present one: it gets a new generation. Otherwise it has
     * rec.generation, which starts out as record_generation() of a live record; 0: a new one.
     */
    bool replaces;
    /*
     * If not 0, the client sets rec.expires_ns to this long from now (expire.h). With any expiry
     * the write fails with -EOPNOTSUPP before format 3.
     */
    uint64_t ttl_ms;
    /* If set, a new file without a mode gets what its directory hands down (inherit.h). */
    struct inheritance *inherits;
    struct buf *notes; /* empty; if filled, replaces the rename notes of the present record */
};

/*
 * Decides on the present record. Returns 0 to have *next stored, or a negative error if the
 * condition fails: the write then ends with that error, and is certain to have no effect. Called
 * once per try, each time with the record that this try would replace, so it must not remember
 * anything from earlier calls. The first may be outdated; its draft is then refused, and an error
 * ignored. cur->version is none for a key never written. cur_value is the whole value with
 * want_value, else empty. *next starts out live, with cur's attributes (attrs borrowed from it) and
 * an empty value.
 *
 * With hard links, a tombstone removes the name and leaves the file to its other names. Any other
 * draft changes the file, which keeps its number and links.
 */
typedef int edit_fn(void *ctx, const struct record *cur, struct value cur_value,
                    struct draft *next);

struct write_args {
    struct span key;
    edit_fn *edit;
    void *ctx; /* used until done() */
    bool want_value;
    bool patches; /* edit may patch the present value: a small one then comes with the PREPARE */
    /* once a majority has stored it, wait this long for the other replicas, to report on them */
    uint32_t report_wait_ms;
    uint32_t timeout_ms; /* 0: the client's */
    uint64_t size_hint;  /* bytes of the new value; in format 1 they extend the deadline */
    bool reserve;        /* a hint like read_args.prepare: another write is about to follow */
    /*
     * If not 0, follow the forwards of the file with this record_file_id(). edit sees only the
     * record at the end of the chain, which may be a tombstone or another file. The timeout starts
     * anew at each key. Not for client_write_then(), nor for deletions: the chain may end at
     * another name of the file.
     */
    uint64_t file;
    const struct scope *scope; /* as in read_args */
    bool as_keys;              /* likewise, and deleting a marker leaves one. Not with resume */
    /*
     * If set, the write continues the earlier ones that were given this state, and they take effect
     * once in all, wherever the file has moved. If one was applied, it succeeds without an edit, as
     * WRITE_SUPERSEDED. If later writes hide whether one was, edit gets `maybe_applied`, and must
     * fail unless repeating the change is harmless. The state belongs to the client until done();
     * `certain` then speaks of all these writes. No reports; not for client_write_then().
     */
    struct write_resume *resume;
    /*
     * With resume: edit makes a patch that only adds bytes at the end, always the same ones, and
     * needs no cur_value. A hidden append is recognized by them, unless the value was replaced.
     */
    bool appends;
    /* For the client's own writes: */
    struct ballot rename; /* the rename whose target this writes, if any */
    uint64_t avoid;       /* id of a write whose holders the first PREPARE does without; or 0 */
    bool ahead;           /* stop once it is prepared, until write_proceed() */
    bool raw;         /* leave a pending intent in place, and take aliases as they are */
    bool out_of_turn; /* take no part in turns.h */
    bool one_try;     /* fail instead of retrying */
    bool thrifty;     /* send the first PREPARE to a majority; to the others only in need */
    bool transient;   /* likewise the first ACCEPT: a deletion follows, which goes to all */
};

enum report_state { REPORT_PENDING, REPORT_OK, REPORT_FAILED };
struct report {
    unsigned node;
    enum report_state state;
    int err; /* of REPORT_FAILED */
};

/* How the record in the result of a successful write came about. */
enum write_record {
    WRITE_AS_DRAFTED, /* by the last call of edit */
    WRITE_AS_EARLIER, /* by an earlier call of edit; it is not known which */
    /*
     * Another client replaced this write before it was known to be stored, and made this record of
     * it; or it was resumed, and this is the present record. Version none: not known.
     */
    WRITE_SUPERSEDED,
};

struct write_result {
    /* 0, edit's error, -EHOSTDOWN, -ENOSPC, -EFBIG, -ESTALE, -EBADMSG, -EBADE, -EINTR, -ENOMEM */
    int err;
    /* err < 0: nothing was stored, nor ever will be. Otherwise it may still take effect, once */
    bool certain;
    uint64_t id; /* identifies this write in `recent` of the key's record */
    struct err why;
    /* success: what was stored; a failed condition: the record on which it failed */
    struct record_copy rec;
    struct pinned *pinned; /* success of a patch: the value of rec, unless that is unknown */
    enum write_record rec_is;
    bool existed;       /* success: it replaced a live record */
    unsigned primary;   /* the first replica that stored it */
    unsigned n_reports; /* one per replica, in ring order; borrowed until done() returns */
    const struct report *reports;
    struct buf moved_to; /* if a forward was followed, the key at which it ended; also on errors */
    struct buf home;     /* as in read_result. After a deletion rec is the name's tombstone. */
    uint32_t n_links_left; /* success: the names left to the file that was deleted or replaced */
    bool same_file;        /* success of a rename: both are names of one file; nothing was done */
};
typedef void write_done_fn(void *arg, struct write_result *res);
struct op *client_write(struct client *c, const struct write_args *args, write_done_fn *done,
                        void *arg);
void write_result_fini(struct write_result *r);

/*
 * Writes args[0], and then args[1] once the first is stored. The second prepares in the meantime,
 * which saves a round trip over two separate writes. args and their keys are borrowed until done().
 * If the first fails, res[1] has an error, and is certain. (write_then.c)
 */
typedef void write_then_done_fn(void *arg, struct write_result res[2]);
struct op *client_write_then(struct client *c, const struct write_args args[2],
                             write_then_done_fn *done, void *arg);

/* --- renaming (intent.h) ---------------------------------------------------------------------- */

/* What takes the place of the file under its old name, in the same step. */
enum leaves {
    LEAVES_NOTHING,
    LEAVES_REMNANT, /* rename_args.remnant, as for RENAME_WHITEOUT */
    LEAVES_TARGET,  /* the file that had the new name, which must exist: RENAME_EXCHANGE */
};

/*
 * The callbacks run at least once per try, like an edit_fn; an error from them ends the rename.
 * They get the records of files, also for aliases. A linked file ignores what edit does to *next.
 * Once they have accepted a file, it keeps that version for them while only this rename writes it.
 */
struct rename_args {
    struct span from, to;                                 /* different keys */
    int (*check)(void *ctx, const struct record *source); /* before it is claimed; may be NULL */
    /* Decides whether `target` may be replaced. *next has the source's attributes, to adjust. */
    int (*edit)(void *ctx, const struct record *source, const struct record *target,
                struct record *next);
    void *ctx;
    uint32_t timeout_ms; /* of each write; 0: the client's */
    enum leaves leaves;
    struct remnant remnant;
    int64_t ctime_ns; /* for a linked file that moves; 0: it keeps its own */
    /* Ask the callbacks before anything is written, or a refusal changes the source's version. */
    bool looks_first;
    /*
     * One of many that are all but sure to succeed, and that a listing follows. Its claim skips the
     * replicas beyond a majority, and it waits until the source is cleared.
     */
    bool in_bulk;
    const struct scope *scope; /* as in read_args */
};
/*
 * Moves a value to another key atomically. args is borrowed until done(), which gets the result of
 * writing the target. Further errors: -ENOENT, -EBUSY (other writers kept aborting it), -EOPNOTSUPP
 * (something is to be left, and the cluster is not in format 3). In format 1 it is not atomic.
 */
struct op *client_rename(struct client *c, const struct rename_args *args, write_done_fn *done,
                         void *arg);

struct link_args {
    struct span from, to;
    uint64_t file;       /* if not 0, link this file, wherever its forwards lead from `from` */
    bool by_name;        /* with `file`: follow none, so that it must still have that name */
    bool no_tokens;      /* would lose the file if it moved to `to`; cluster_link() sets this */
    uint64_t number;     /* the rdev that the file gets if it has none; 0: a random one */
    int64_t ctime_ns;    /* that it gets; 0: now */
    uint32_t timeout_ms; /* of each write; 0: the client's */
};
/*
 * Gives a file another name, atomically. args is borrowed until done(), whose result has the file's
 * record, and `home` unless that is at `to`. Further errors: -ENOENT, -EEXIST, -EPERM (a
 * directory), -EMLINK (it has LINKS_MAX names), -EBUSY, -EOPNOTSUPP (not in format 3).
 */
struct op *client_link(struct client *c, const struct link_args *args, write_done_fn *done,
                       void *arg);

/* --- pinned values ---------------------------------------------------------------------------- */

#define FETCH_LEN_MAX (4u << 20)

enum fetch_what {
    FETCH_BYTES,
    FETCH_NEXT_DATA, /* only find the first byte from offset on that is not in a hole */
    FETCH_NEXT_HOLE, /* or the first that is */
};

/* Reads a part of a pinned value from whichever replicas have it. */
struct fetch_args {
    struct pinned *from; /* borrowed until done() */
    enum fetch_what what;
    uint64_t offset, length; /* length: FETCH_LEN_MAX at most */
    uint32_t timeout_ms;     /* 0: the client's */
    bool in_cut;             /* views of the replicas keep the value, even in format 1 (cut.h) */
};
struct fetch_result {
    int err; /* 0, -ESTALE (its lease was lost), -EHOSTDOWN, -EBADMSG, -EINTR, -ENOMEM */
    struct err why;
    struct value value; /* exactly the bytes asked for, up to the end of the value; verified */
    uint64_t found;     /* FETCH_NEXT_*: the offset; the value's size if there is none */
};
typedef void fetch_done_fn(void *arg, struct fetch_result *res);
struct op *client_fetch(struct client *c, const struct fetch_args *args, fetch_done_fn *done,
                        void *arg);
void fetch_result_fini(struct fetch_result *r);

/*
 * Moves bytes out of memory ahead of the write that will name them: pins the value of the patch,
 * whose `keep` is 0, on a majority of the key's replicas (format 1: in a temporary file). Nobody
 * else sees it. Several may be under way for one key. A write fails with -ESTALE if staged blocks
 * that it needs have expired.
 */
struct stage_args {
    struct span key;
    struct patch patch;  /* borrowed until done() */
    uint32_t timeout_ms; /* without progress; 0: the client's */
};
struct stage_result {
    int err; /* 0, -ENOSPC, -EFBIG, or as in fetch_result */
    struct err why;
    struct pinned *pinned;
};
typedef void stage_done_fn(void *arg, struct stage_result *res);
struct op *client_stage(struct client *c, const struct stage_args *args, stage_done_fn *done,
                        void *arg);
void stage_result_fini(struct stage_result *r);

/*
 * Sends a node the blocks of a tree that it lacks, from the other replicas of the key, in bounded
 * memory. Afterwards an ACCEPT of a record with that root needs no blocks.
 */
struct transfer_args {
    struct span key;
    struct block_ref root;
    unsigned node;
    bool restore;        /* the node recovers: see MSG_RESTORE */
    uint32_t timeout_ms; /* without progress; 0: the client's */
    /*
     * If set, called with done()'s arg after each batch of blocks. Returns the monotonic time until
     * which the transfer pauses; that does not count against the timeout.
     */
    uint64_t (*on_sent)(void *arg, uint64_t n_bytes);
};
struct transfer_result {
    int err; /* as in stage_result */
    struct err why;
    uint64_t n_bytes; /* sent */
};
typedef void transfer_done_fn(void *arg, struct transfer_result *res);
struct op *client_transfer(struct client *c, const struct transfer_args *args,
                           transfer_done_fn *done, void *arg);

/* --- listing (listing.c) ---------------------------------------------------------------------- */

struct list_args {
    /* start_after: a position in key order, exclusive; need not be an existing key */
    struct span prefix, start_after;
    bool delimiter; /* group what follows the next '/' into one prefix */
    /* Millions of keys may have been deleted between two live ones. With may_pause, the page ends
     * with what it has, be that nothing, once half of the time is over; `more` is set then. */
    bool may_pause;
    /* Ask the quorum of the key `prefix` first: after a write of that, other nodes may lag. */
    bool marker_first;
    uint32_t limit; /* 1..LIST_LIMIT_MAX */
    uint32_t timeout_ms;
    const struct scope *scope; /* as in read_args; such an alias is listed without attributes */
    bool as_keys;              /* as in read_args */
    /* For the client's own listings: it asks only whether the prefix is a directory. */
    bool probes;
};

struct list_result {
    int err; /* 0: the listing is complete and settled; else -EHOSTDOWN, ... */
    struct err why;
    unsigned n;
    /*
     * n encoded entries (read them with entry_next()): live keys and prefixes in byte order. No
     * name is listed both as a key and as a prefix. ENTRY_DAMAGED: a key, live or not, that too
     * many replicas find damaged for the others to settle it. The feed reports changes of an entry
     * that has a `home` under that key.
     */
    struct buf entries;
    bool more;
    struct buf next; /* if more: start_after of the next page */
    bool followed;   /* as in read_result */
};
typedef void list_done_fn(void *arg, struct list_result *res);
struct op *client_list(struct client *c, const struct list_args *args, list_done_fn *done,
                       void *arg);
void list_result_fini(struct list_result *r);

/* --- repair (docs/repair.md) ------------------------------------------------------------------ */

struct health *client_health(const struct client *c); /* as given in client_opts */

/* One message to one node, for requests that are not an operation on a key by its replicas. */
struct ask_args {
    unsigned node;
    const struct message *m; /* the client fills in ring and deadlines; borrowed during the call */
    /* of an ACCEPT or STAGE; borrowed during the call (the client references its blob) */
    struct value body;
    uint32_t timeout_ms;
    /* If set, only an answer in this layout will do: -ECHRNG once the node has a newer one. */
    const struct layout *layout;
};
struct ask_result {
    /* 0, or what the node's status or the transport says: -EHOSTDOWN, -EBADMSG, -EAGAIN, ... */
    int err;
    struct err why;
    const struct answer *answer; /* NULL if none came; borrowed until done() returns, as are: */
    struct value value;          /* READ: verified bytes of the record in the answer */
    struct span entries;         /* LIST, KEYS: for entry_next(); FETCH: for block_list_open() */
};
typedef void ask_done_fn(void *arg, struct ask_result *res);
struct op *client_ask(struct client *c, const struct ask_args *args, ask_done_fn *done, void *arg);

/* Fetches a document of up to 4 MiB from one node's HTTP API, on a connection of its own. */
struct get_args {
    unsigned node;
    const char *target; /* path and query; borrowed during the call */
    uint32_t timeout_ms;
};
struct get_result {
    int err; /* 0 for status 200; else what the status or the transport says */
    struct err why;
    struct buf body; /* done() may take it, leaving {0} */
};
typedef void get_done_fn(void *arg, struct get_result *res);
struct op *client_get(struct client *c, const struct get_args *args, get_done_fn *done, void *arg);

/*
 * A WRITE that changes nothing: stores the newest record again under a fresh ballot with a counter
 * above `above`, even if a majority holds it already, and waits for the other replicas until its
 * timeout ends. res->reports tell which of them stored it. This overtakes promises that no ACCEPT
 * followed. It also heals a replica whose record is damaged, which accepts only a ballot above all
 * that the damaged record can have had.
 */
struct settle_args {
    struct span key;
    uint64_t above;
    struct ballot at_most; /* unless none: fail with -EAGAIN if the key has a newer version */
    uint32_t timeout_ms;
};
struct op *client_settle(struct client *c, const struct settle_args *args, write_done_fn *done,
                         void *arg);

/*
 * Asks every replica of the key what it has, and brings stale ones up to the newest record by
 * ACCEPT under the record's own ballot, with MSG_RESTORE if a majority has it. If a replica refuses
 * that, or its record is damaged, client_settle() follows, unless the key was written meanwhile.
 * Except during a migration, a tombstone dated before old_counter is not sent to a replica that has
 * nothing: it is about to be dropped.
 */
struct mend_args {
    struct span key;
    uint64_t old_counter;
    /* RESTORE may be denied: try it only for an earlier epoch, and settle for no mere refusal. */
    bool unprivileged;
    uint32_t timeout_ms;
};
struct mend_result {
    /* 0: all replicas hold `version` now, or it is an old tombstone; else -EHOSTDOWN, ... */
    int err;
    struct err why;
    struct ballot version;
    uint32_t flags;
    uint64_t size;
    uint64_t n_bytes;   /* of the value that were sent to replicas */
    unsigned n_mended;  /* replicas that were brought up to date */
    unsigned n_empty;   /* replicas that hold nothing, because the tombstone is old */
    bool old_tombstone; /* each replica holds this tombstone or nothing, and the layout is stable */
    const struct layout *layout; /* in which all this was found */
};
typedef void mend_done_fn(void *arg, struct mend_result *res);
struct op *client_mend(struct client *c, const struct mend_args *args, mend_done_fn *done,
                       void *arg);

/* --- health ----------------------------------------------------------------------------------- */

struct hello_args {
    unsigned node;        /* to be asked */
    uint32_t self;        /* the sender: index in the ring or MESSAGE_NODE_NONE */
    uint64_t incarnation; /* of self */
    uint8_t state;        /* of self: enum node_state */
    uint32_t timeout_ms;
};
struct hello_result {
    int err;
    struct answer answer; /* kind ANS_HELLO if err is 0; borrowed until done() returns */
};
typedef void hello_done_fn(void *arg, struct hello_result *res);
/* Sends one HELLO and tells health about the outcome. */
struct op *client_hello(struct client *c, const struct hello_args *args, hello_done_fn *done,
                        void *arg);

#endif
