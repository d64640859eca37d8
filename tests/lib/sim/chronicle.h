/*
 * chronicle.h - writers that each change a directory of their own, one step after another, and the
 * verdict on an image of all files: was that the state at one instant?
 *
 * A step is repeated until it has succeeded. Every state of a directory is distinct, so an image
 * tells how far each writer had come. The instant must lie after the start of every step that the
 * image shows, and before the end of every step that it lacks.
 */
#ifndef KVFS_TESTS_LIB_SIM_CHRONICLE_H
#define KVFS_TESTS_LIB_SIM_CHRONICLE_H

#include "common/client/move/move.h"
#include "tests/lib/sim/sim.h"

#define CHRONICLE_WRITERS 3u
#define CHRONICLE_NAMES 5u /* in a directory */
#define CHRONICLE_STEPS 40u

enum step_kind { STEP_WRITE, STEP_DELETE, STEP_RENAME, STEP_LINK, STEP_MOVE };

/* A file's stamp is the step that wrote its value, and its mtime. */
struct dir_state {
    struct name_state {
        unsigned stamp; /* 0: absent; equal for the names of one file */
        unsigned n_links;
    } names[CHRONICLE_NAMES];
    unsigned place; /* the first letter of the directory */
};

struct step {
    enum step_kind kind;
    unsigned name, to;
    struct dir_state after;
    uint64_t began_us, ended_us; /* UINT64_MAX: not yet */
};

struct chronicler {
    struct chronicle *all;
    struct sim_client *client;
    struct timer next;
    struct step steps[CHRONICLE_STEPS + 1]; /* [0] is the start */
    unsigned at;
    char from[16], to[16];
    struct rename_args rename;
    struct link_args link;
    struct move_args move;
    struct await_args await;
};

struct chronicle {
    struct sim *sim;
    unsigned kinds; /* 1u << enum step_kind */
    uint64_t think_us;
    unsigned n_busy, n_failed;
    uint64_t longest_us; /* of a step */
    struct chronicler writers[CHRONICLE_WRITERS];
};

/* Starts as {0}. */
struct image {
    struct dir_state dirs[CHRONICLE_WRITERS];
    unsigned places[CHRONICLE_WRITERS]; /* one bit for each that has files */
    const char *violation;
};

/* Set the first three fields before. */
void chronicle_start(struct chronicle *c, uint32_t timeout_ms);
void chronicle_finish(struct chronicle *c); /* steps the sim until all writers are done */

void image_add(struct image *im, struct span name, const struct record *rec, struct span value);
/* Returns what is wrong with an image that was taken between these times, or NULL. */
const char *chronicle_judge(const struct chronicle *c, const struct image *im, uint64_t from_us,
                            uint64_t until_us);

#endif
