/*
 * world.h - what a seed has drawn, and the state of its machines. Each seed runs in a process of
 * its own, so there is one world, and nothing in it is ever freed.
 */
#ifndef KVFS_TESTS_WHOLE_WORLD_H
#define KVFS_TESTS_WHOLE_WORLD_H

#include "tests/whole/checks/episode.h"
#include "tests/whole/checks/timeline.h"
#include "tests/whole/kernel/kernel.h"
#include "tests/whole/net/net.h"

#define FOUNDERS_MAX 6U
#define NODES_MAX 8U      /* with those that join later */
#define REPLICAS_USUAL 3U /* the fewest of which one may fail without an outage */
#define REPLICAS_MAX 5U
#define FOUNDING_VIRTUAL_NODES 16U
#define SEATS_MAX 32U
#define WORKLOADS_MAX 18U
#define FULL_AFTERMATH_US (10 * VT_S) /* a node takes its disk for full that long after a refusal */
#define CONFIG_FILE "cluster.json"

enum mode {
    MODE_DEFAULT,
    MODE_HARD,
    MODE_NOCTO,
    MODE_WRITEBEHIND,
    MODE_EXCLUSIVE,
    MODE_EXCLUSIVE_WRITEBEHIND,
    N_MODES,
};

enum feed_use {
    FEED_FOLLOWED,
    FEED_TURNED_OFF, /* by attr_timeout=0 */
    FEED_REFUSED,    /* by all nodes */
};

enum area_kind {
    AREA_SHARED = 1,    /* written by all other mounts, and over HTTP */
    AREA_EXCLUSIVE = 2, /* held by one exclusive mount at a time */
};

/* A top-level directory, and the workloads that run in it. */
struct area {
    char dir[16]; /* ends in '/' */
    enum area_kind kind;
    enum mode mode; /* of its mounts, unless it is shared */
    unsigned n_seats, n_sessions;
    struct session *latest;
    void *models[WORKLOADS_MAX]; /* by workload; NULL: that one does not run here */
};

/* A machine that keeps a mount running, and restarts it when it has ended. */
struct seat {
    struct vt_machine *machine;
    enum mode mode;
    struct area *area;
    const char *subdir; /* its area's directory, or "" */
    enum feed_use feed;
    bool ignores_permissions;
    struct kernel_opts kernel;
    unsigned n_programs;
    struct session *session; /* NULL: no kvfs is running */
    struct episode cut_off;  /* it is paused, or some of its packets are blocked */
    struct episode paused, slow;
};

/* What lapses.c knows of a write-behind mount. Times are the latest, or 0. */
struct deferring {
    struct keycache *cache; /* NULL: it has asked for no delegation, or has ended */
    uint64_t held_us, flushed_us, lapsed_us;
    bool is_lapsing;
};

/* One run of kvfs. */
struct session {
    struct seat *seat;
    struct vt_process *process;
    struct kernel *kernel;
    enum { SESSION_STARTING, SESSION_MOUNTED, SESSION_STOPPING, SESSION_KILLED } state;
    uint64_t started_us, mounted_us;
    unsigned n_setbacks;          /* discards and conflicts that it has logged */
    unsigned n_reported_setbacks; /* by a barrier of write-behind */
    uint64_t upset_us; /* when write-behind last had a conflict, or lost deferred data; or 0 */
    struct deferring deferring;
    unsigned n_failed_closes;
    bool has_lost_tree, has_locked;
    bool has_got_signal;   /* SIGTERM, while its programs still ran */
    struct episode sync;   /* kvfs --sync */
    struct list unflushed; /* changes, see history.h */
};

struct node {
    struct vt_machine *machine;
    char addr[24];
    enum { NODE_UNUSED, NODE_WAITING, NODE_MEMBER, NODE_RETIRED } role;
    bool has_joined_later;
    uint32_t joined_epoch; /* of a layout that has had it */
    struct disk *disk;
    struct vt_process *process; /* NULL: it is down */
    struct episode impaired; /* it may not count towards a quorum, unless only for lack of room */
    struct episode full, wiped;
    uint64_t started_us; /* most recently */
    unsigned n_losses;   /* wipes, reverts and damages that it has not yet made up for */
    enum { DISK_LATEST, DISK_REVERTED, DISK_SUPERSEDED } age; /* an old disk has its old config */
    bool is_manipulated; /* a fault is stopping, starting or pausing it */
};

enum phase {
    PHASE_SETUP,
    PHASE_FAULTS,
    PHASE_CALM,    /* faults and programs end */
    PHASE_UNMOUNT, /* mounts are no longer restarted */
};

/* When clients use deltas, excerpts and compression. */
enum encodings {
    ENCODINGS_MEASURED, /* as shipped */
    ENCODINGS_FORCED,
};

struct ring_size {
    unsigned n_members, n_replicas;
};

struct world {
    /* Drawn: */
    unsigned n_founders, n_seats, n_areas;
    unsigned n_replicas;        /* of each key, until the ring changes */
    unsigned replicas_min;      /* that a ring change may ask for */
    unsigned workloads, faults; /* sets, by index */
    bool spares_majority;       /* faults leave all nodes but one alone */
    uint64_t duration_us;       /* of PHASE_FAULTS */
    uint64_t beat_us;           /* programs and faults tend to begin on a beat, so that they meet */
    uint64_t think_us;          /* between a program's steps, on average */
    uint64_t sync_us;
    size_t value_len_max;
    unsigned timeout_s;
    unsigned lock_lease_s;
    unsigned block_lease_s, tombstone_age_s, scrub_period_s, clock_wait_s; /* 0: the default */
    bool has_parity;
    bool has_trash;    /* otherwise it is off, so that blocks and tombstones go amid the faults */
    unsigned page_len; /* keys in a node's page, and in a step of its collector; 0: the default */
    enum encodings encodings;
    bool has_tokens, has_small_machines, has_quiet_time;
    uint64_t dirty_budget; /* also for MEMORY_OPEN_CONTENTS; 0: they follow from the memory */

    enum phase phase;
    struct vt_queue phase_waiters;
    struct vt_machine *operator; /* runs kvctl and HTTP clients */
    struct node nodes[NODES_MAX];
    struct seat seats[SEATS_MAX + 1]; /* the last is for setting up and checking */
    struct area areas[SEATS_MAX + 1]; /* the first is the shared one */
    struct ring_size ring;            /* during a change, the lower numbers of both rings */
    struct episode outage;            /* some keys may lack a quorum */
    struct episode disruption;        /* an outage that may affect any replica set */
    struct episode lagging_node;      /* its messages or its disk are late */
    struct timeline slow_transfers;   /* a long message was moving over a slow link */
    struct episode full, damage, slow_node, clocks_ahead, clocks_behind;
    bool has_changed_ring, has_skewed_mount;
    struct buf upset_keys;      /* see history_note_upset(), one in each line */
    uint64_t unnoticed_step_us; /* the sum of the corrections that nodes take for noise */
    uint64_t node_started_us;   /* most recently */
    unsigned n_faults;          /* running */
    unsigned n_abandoned;       /* sessions that ended without telling the nodes */
};

extern struct world world;
extern const char *const mode_names[N_MODES];

void world_draw(void);
void world_enter(enum phase phase);
/* Sleeps, but no longer than the faults last. */
void world_sleep(uint64_t us);
/* The same, and then mostly until just after the next beat. */
void world_sleep_to_beat(uint64_t us);

bool chance(unsigned per_mille);
uint64_t draw_between(uint64_t low, uint64_t high);
/* Draws each order of magnitude equally often. */
uint64_t draw_scale(uint64_t low, uint64_t high);

static inline bool mode_is_write_behind(enum mode m)
{
    return m == MODE_WRITEBEHIND || m == MODE_EXCLUSIVE_WRITEBEHIND;
}
/* True if most clocks were ahead since then, or behind with too short a --clock-wait. */
bool world_may_trust_wrong_time(uint64_t since_us);
/* How much too early wrong clocks may end a ttl that began then. VT_NEVER: by any time. */
uint64_t world_expiry_error_us(uint64_t dated_us);

#endif
