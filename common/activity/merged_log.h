/*
 * merged_log.h - merges the nodes' deletion logs into events, and folds those into runs
 * (docs/operations/activity.md). Not thread-safe; nothing here blocks.
 */
#ifndef KVFS_COMMON_ACTIVITY_MERGED_LOG_H
#define KVFS_COMMON_ACTIVITY_MERGED_LOG_H

#include "common/activity/deletion.h"
#include "common/base/hash_table.h"
#include "common/ring/layout.h"

/* One write that has deleted, replaced or renamed a key. All belongs to the merged log. */
struct deletion_event {
    uint64_t time_us, latest_us; /* each node has dated it by itself, within this range */
    enum deletion_kind kind;
    const struct actor *actor;
    struct authorship process;
    struct span key, to;
    /* No majority has logged it, or the actor may only have completed another client's write. */
    bool is_doubtful;
};

/* The events of one kind by one process, or by one client if that names no process. */
struct deletion_run {
    const struct deletion_event *first; /* has the kind, actor and process of them all */
    uint64_t last_us;
    uint64_t n_keys, n_doubtful;
    struct span shared; /* the only key, or else the deepest directory that has them all */
};

/* Starts as {0}. */
struct merged_log {
    /* After merged_log_finish(), oldest first: */
    struct deletion_event *events;
    struct deletion_run *runs;
    size_t n_events, n_runs;
    uint64_t begins_us; /* of the log that reaches back least far; 0: all are turned off */
    uint64_t n_lost;    /* entries that nodes could not write, or that are damaged */

    struct hash_table writes, actors; /* private */
};

/*
 * Adds a response to GET /activity/log, and sets *page to its first line. A node's pages must come
 * in order. 0, -EBADMSG (it is no such response) or -ENOMEM.
 */
int merged_log_add(struct merged_log *m, unsigned node, struct span response,
                   struct log_page *page);
/* Call once, after the last page. Leaves out the events before since_us. 0 or -ENOMEM. */
int merged_log_finish(struct merged_log *m, const struct layout *l, uint64_t since_us);
void merged_log_fini(struct merged_log *m);

/* Returns the tag of the run that the event belongs to. */
uint64_t deletion_tag(const struct deletion_event *e);

/* Selects a run's events, and none that its process has added since. */
struct run_id {
    uint64_t tag;
    uint64_t first_us, last_us;
};
struct run_text {
    char text[48];
};
struct run_text run_id_text(const struct deletion_run *run);
bool run_id_parse(const char *text, struct run_id *out);

const char *deletion_verb(enum deletion_kind kind); /* "deleted" */
/* Adds the reach of the logs, and their losses, to an open object. */
void merged_log_json(struct json *j, const struct merged_log *m);
/* Each appends an object to an open array. undo: the command that restores the run, or NULL. */
void deletion_event_json(struct json *j, const struct deletion_event *e);
void deletion_run_json(struct json *j, const struct deletion_run *run, const char *undo);

#endif
