/* workload.h - a way to use some files, together with a model of what they must then hold. */
#ifndef KVFS_TESTS_WHOLE_WORKLOADS_WORKLOAD_H
#define KVFS_TESTS_WHOLE_WORKLOADS_WORKLOAD_H

#include "tests/whole/workloads/program.h"

#define ANY_AREA (AREA_SHARED | AREA_EXCLUSIVE)

/* An area has a directory for each of its workloads, and a model that begins with this. */
struct site {
    struct key dir; /* ends in '/' */
    const struct area *area;
};

typedef void step_fn(void *model, struct program *p);

/* All functions but `set_up` may be NULL. */
struct workload {
    const char *name;
    unsigned areas; /* a set of enum area_kind */
    size_t model_len;
    /* Fills in the zeroed model, and creates its files. p is on a mount of a healthy cluster. */
    step_fn *set_up;
    step_fn *step_on_mount;
    step_fn *step_over_http;
    /* Reads and checks the files: on any mount, over HTTP, or in a copy. */
    step_fn *check;
    /* Checks what holds only once all programs and their mounts have ended. p is on a new mount. */
    step_fn *check_at_end;
    /* Runs once the faults and the programs have ended, and closes what has outlived them. */
    void (*finish)(void *model);
};

extern const struct workload trees, overwrites, replacements, patches, appends, file_moves,
    directory_moves, links, races, locks, swaps, expiry, dates, quotas, snapshots, backups,
    commands, undoing;

/* Sets world.workloads. */
void workloads_draw(void);
void workloads_set_up(struct program *p);
/* Runs a step of a random workload in the program's area. */
void workloads_step(struct program *p);
bool workloads_use_http(void);
void workloads_finish(void);
/* Checks all areas that the program reaches. */
void workloads_check(struct program *p);
void workloads_check_at_end(struct program *p);

/* For workloads: */

size_t draw_value_len(size_t max); /* up to the world's limit too */
/* Often waits for the next beat, so that faults and other programs meet a step half done. */
void linger(void);
/* Fails the run after any error, since set-up and the final checks meet no faults. */
void require_success(const struct program *p, int err);
/* Appends a change to the log through the descriptor, and closes that. 0 or EXCUSED. */
int append_and_close(struct descriptor *d, struct log_model *log, size_t len);
/* Reads the file, and checks it against the log. Returns the error of the read. */
int read_log(struct program *p, const char *key, const struct log_model *log);
bool has_name(const struct buf *names, const char *name); /* in a listing */

#endif
