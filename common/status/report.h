/* report.h - what the nodes report in /status, for kvctl and for GET /problems. No I/O. */
#ifndef KVFS_COMMON_STATUS_REPORT_H
#define KVFS_COMMON_STATUS_REPORT_H

#include <time.h>

#include "common/proto/encodings/parity_setting.h"
#include "common/proto/message.h"
#include "common/proto/trash/policy.h"
#include "common/ring/layout.h"

enum health_state {
    /* Only `why` is known in these three. */
    STATE_DOWN,
    STATE_DENIED,
    STATE_MISCONFIGURED, /* another node, ring or cluster than expected */

    STATE_UNHEALTHY,
    STATE_RECOVERING,
    STATE_UP,
};

/* A background task, as in /status. */
struct task_report {
    char name[32], state[16], unit[32], error_at[40];
    uint64_t done, step_s;
    uint64_t unfinished_s, limit_s; /* both 0 unless the node watches that task */
    bool keeps_failing;
    struct err error; /* the last; may be empty */
};

/* What several surveys show about the digests of two nodes: see spare.h. */
enum copies_trend {
    TREND_DIFFERENT, /* or not examined */
    TREND_IN_FLUX,   /* each difference kept changing, so writes are under way */
    TREND_EQUAL,     /* each part of the digests agreed in some survey */
};

/* What a node says about its copies of the keys that it shares with one peer. */
struct copies_report {
    enum {
        COMPARED_NOT_YET,
        COMPARED_COMPLETE,
        COMPARED_MISSING,
        COMPARED_FAILING,
    } state;
    bool has_digest;
    uint64_t digest;
    uint64_t difference; /* COMPLETE: of the two digests, when that comparison began */
    uint64_t *groups;    /* owned: DIGEST_GROUPS parts of the digest; NULL: not reported */
    enum copies_trend trend;
};

/* For how long a node has not responded, by the monotonic clock of a peer. */
struct downtime {
    /* A later kind overrules an earlier one. NONE: the peer reaches the node. */
    enum { DOWNTIME_UNKNOWN, DOWNTIME_AT_LEAST, DOWNTIME_EXACT, DOWNTIME_NONE } kind;
    uint64_t seconds;
};

/* What a node says about the trash. */
struct trash_report {
    bool is_supported; /* by its release; otherwise all is zero */
    enum trash_mode mode;
    uint64_t serial, keep_s, horizon_us;
    uint64_t n_entries, held_bytes;
    bool omits_contents;
    char shortage[16];     /* why it has last shortened the trash; may be empty */
    uint64_t shortened_us; /* and when */
    struct buf excluded;   /* prefixes, each as by buf_bytes32() */
};

/* What a node says about parity. */
struct parity_report {
    enum {
        PARITY_UNSUPPORTED,
        PARITY_UNFIT,
        PARITY_FIT
    } fitness; /* of its release and its store */
    struct parity_setting setting;
    uint64_t shard_bytes, saved_bytes, retired_bytes;
    uint64_t members;  /* a digest of the epoch and the incarnations that it knows */
    bool is_unchecked; /* its shards may lack holders among those */
    bool is_held_up;   /* it cannot free pledged blocks */
};

struct node_report {
    enum health_state state;
    struct err why;     /* unless it is up */
    size_t why_keys_at; /* from here on, `why` may name keys; 0: it names none */
    int tls_error;      /* why it seems down, as for transport_strerror(); 0: not because of TLS */
    char version[32], store[32];
    char certificate_renewal[16]; /* as identity_renewal_name(); empty: not reported */
    uint64_t keys, bytes, disk_free, disk_total; /* disk_total 0: not known */
    bool compresses;
    uint64_t saved_bytes; /* by compression */
    uint64_t disk_room;   /* of disk_free: what it would still admit */
    uint64_t behind, damaged, missing;
    uint64_t unreadable;        /* keys with a block that no replica can read */
    struct err unreadable_keys; /* some of them; may be empty */
    bool disk_full;             /* it has just refused data */
    enum { SCRUB_UNKNOWN, SCRUB_FIRST, SCRUB_COMPLETED } scrub;
    uint64_t scrub_age_s; /* since its last full pass, or since the first began */
    uint64_t n_snapshots, snapshot_bytes, snapshot_overdue_s, snapshot_ahead_s;
    struct trash_report trash;
    struct parity_report parity;
    struct buf full_quotas;     /* for report_next_quota() */
    time_t certificate_expires; /* 0: it has none */
    double clock_skew_s;        /* ahead of the majority of the nodes */
    bool exposed;
    bool is_private;         /* it serves only its own user and root */
    struct err refused_uids; /* a list for people; empty: it has refused no user */
    bool displaced;          /* misconfigured, unless the reader accepts that */
    bool waiting;            /* started with --join, and not added yet */
    uint64_t cluster;        /* 0: it knows of none */
    uint64_t epoch, installed_epoch;
    bool phase_done; /* in the survey's epoch, as is the progress */
    struct phase_progress progress;
    struct err obstacle;          /* to its part of a move; may be empty */
    struct err *peer_errors;      /* by node; empty if this node can count on that one */
    struct copies_report *copies; /* by node */
    struct downtime *downtimes;   /* by node */
    char *backups;                /* its copy of the jobs, as JSON; NULL: it has none */
    struct task_report *tasks;
    size_t n_tasks;
};

static inline bool report_has_details(const struct node_report *r)
{
    return r->state >= STATE_UNHEALTHY;
}

struct survey {
    const struct layout *layout;
    uint64_t cluster;            /* the id; 0: it has none yet */
    struct node_report *reports; /* by node number; removed nodes are down */
    /* The caller may lend an earlier survey. This one then gets groups, and skips down nodes. */
    const struct survey *repeats;
    enum { SCHEDULE_UNKNOWN, SCHEDULE_NONE, SCHEDULE_SET } schedule; /* of snapshots */
};

/*
 * Replaces the reports of *s, which starts as {0}, by those of nodes that are down. 0 or -ENOMEM;
 * call survey_fini() either way.
 */
int survey_reset(struct survey *s, const struct layout *l);
/* Takes over the report of a node that was down in s->repeats. False: it must be asked. */
bool survey_stays_down(struct survey *s, unsigned node);
/* Returns the path and query to ask for. */
const char *survey_target(const struct survey *s);

struct report_reader {
    const char *ring_source; /* where the survey's layout comes from, for messages */
    bool accepts_displaced;
};
/* Fills a node's report, once, from any bytes. Threads may read different nodes at a time. */
void survey_read(const struct survey *s, unsigned node, struct report_reader reader,
                 struct span status);
/* After the last survey_read(): marks the nodes of other clusters. known 0: the majority's. */
void survey_identify_cluster(struct survey *s, uint64_t known);
void survey_fini(struct survey *s);

typedef bool survey_filter(const struct survey *s, unsigned node);
/* Counts the members that pass the filter, and lists their ids in *names unless it is NULL. */
unsigned survey_select(const struct survey *s, survey_filter *filter, struct err *names);
/* True if the nodes that pass are a majority of every replica set. False if out of memory. */
bool survey_covers(const struct survey *s, const struct ring *ring, survey_filter *filter);

/* Reads what a process outside the ring says about itself. *r starts as {0}. */
void report_read_outsider(struct node_report *r, struct span status);
void report_fini(struct node_report *r); /* only after report_read_outsider() */

/* A quota at QUOTA_WARNING_PERCENT or more. */
struct full_quota {
    struct span prefix;
    struct span name; /* for people */
    uint64_t percent;
};
/* c starts as a cursor of full_quotas, from which *out borrows. False after the last. */
bool report_next_quota(struct cursor *c, struct full_quota *out);

#endif
