/*
 * extensions.h - the tagged fields that may end a request or a response
 * (docs/internals/formats.md, Extensions). Pure.
 *
 * A new fact gets the next tag. A receiver skips a tag that it does not know, unless the sender
 * requires it.
 */
#ifndef KVFS_COMMON_PROTO_EXTENSIONS_H
#define KVFS_COMMON_PROTO_EXTENSIONS_H

#include "common/base/buf.h"

#define EXTENSIONS_MAX 64U       /* in one list, unknown ones included */
#define EXTENSIONS_LEN_MAX 2048U /* of an encoded list */

/* In the order of their tags, which extensions.c has. The comments name the responses. */
enum extension {
    EXT_WALL_CLOCK, /* HELLO: in microseconds */
    EXT_DISK_FULL,  /* HELLO: the node has just run out of space */
    /*
     * To MSG_ROSTER (member_list.h): the responding node's number, and the digest of the members'
     * pairs. If only the first is there, those pairs are left out.
     */
    EXT_SELF,
    EXT_ROSTER,
    /*
     * STATE, PROMISE, ACCEPTED and LIST: the change_stamp() of the last marker that the node has
     * deleted, or stored as part of a move.
     */
    EXT_DEPARTURE,
    /* ACCEPTED of a marker: for how many more microseconds a reader relies on the one before. */
    EXT_RELIANCE,
    EXT_OVER_QUOTA, /* ERROR with 507: a quota is full, not the disk */
    EXT_QUOTAS,     /* HELLO, STATE and PROMISE: the serial of the quotas, if there are any */
    EXT_DISK_ROOM,  /* HELLO: KiB of disk_free that new data may take */
    EXT_FEED,       /* HELLO, DELEGATE: the change_stamp() of the node's last change */
    EXT_QUEUE, /* STATE, PROMISE, REFUSE, ACCEPTED and TURN: the key's enum queue_report, if any */
    /*
     * HELLO, and with EXT_WORK_TIME: the node's mean time to read the origin of a delta, in
     * microseconds; 0: not measured.
     */
    EXT_READ_TIME,
    /* To a FETCH, STAGE or ACCEPT of a tree: microseconds since the request's last byte. */
    EXT_WORK_TIME,
    EXT_RELEASE,    /* HELLO: the node's release (release.h) */
    EXT_COMPRESSES, /* HELLO: the node takes and serves compressed blocks */
    /* In a READ with MSG_SETTLE: instead check the directories of the key (delegate_moves()). */
    EXT_CHECK_MOVES,
    /* Delegations. The first three are in a READ, LIST, PREPARE or ACCEPT. */
    EXT_HOLDER,    /* the id of the write-behind mount that sends it, or whose batch it replays */
    EXT_FLUSH,     /* it stores what that mount has deferred */
    EXT_PASSIVE,   /* a READ or LIST that recalls nothing, and so may miss deferred changes */
    EXT_RECALL,    /* ERROR: the node is well, and will serve once a delegation has ended */
    EXT_DELEGATES, /* HELLO: a mount may rely on a delegation of this node */
    /* The trash. The first two are in an ACCEPT. */
    EXT_AUTHOR,  /* the stamp of the removal that its sender has stated */
    EXT_RELAYED, /* no number: see extensions.relayed */
    /* HELLO: the serial of the node's policy for the trash, if it has one, and its horizon. */
    EXT_TRASH_SERIAL,
    EXT_TRASH_HORIZON,
    /* To TRASH: when it begins for this token; up to how many KiB the node would keep contents. */
    EXT_TRASH_BEGINS,
    EXT_TRASH_ROOM,
    EXT_HIDES_HOMES, /* to TRASH: it leaves out the internal homes, except ... */
    EXT_TRASH_GROUP, /* ... that of this group, which the request names */
    EXT_PARITY,      /* HELLO: the node's setting (parity_setting.h), if it has one */
    EXT_HELD_UP,     /* HELLO: the node cannot free shards, since a member is down */
    EXT_NO_SHARD,    /* ERROR to FETCH: the nodes that may have a second shard are silent */
    N_EXTENSIONS,
};

/* {0} is none. */
struct extensions {
    bool is_listed;             /* the message has a list, even if that is empty */
    uint64_t present, required; /* a bit for each enum extension */
    uint64_t numbers[N_EXTENSIONS];
    struct span relayed; /* the gateway's client for whom it is stated (actor.h); borrowed */
};

void extension_set(struct extensions *x, enum extension e, uint64_t number);
/* The same for a field without which the receiver must refuse the message. */
void extension_require(struct extensions *x, enum extension e, uint64_t number);

static inline bool extension_is_set(const struct extensions *x, enum extension e)
{
    return x->present >> e & 1;
}

/* Leaves *out alone if it returns false. */
static inline bool extension_get(const struct extensions *x, enum extension e, uint64_t *out)
{
    if (extension_is_set(x, e))
        *out = x->numbers[e];
    return extension_is_set(x, e);
}

/* --- for message.c ---------------------------------------------------------------------------- */

/* Appends nothing unless x->is_listed. */
void extensions_encode(struct buf *out, const struct extensions *x);
/*
 * Takes the rest of the cursor, which is a list or nothing. Its error may become -EBADMSG, or
 * -EPROTO: the list is sound, but requires an unknown tag.
 */
void extensions_decode(struct cursor *c, struct extensions *out);
uint16_t extension_tag(enum extension e);

#endif
