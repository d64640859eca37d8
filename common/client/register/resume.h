/*
 * resume.h - what a write of unknown outcome leaves behind, so that a later one can continue it
 * (write_args.resume). Nothing here blocks or locks.
 */
#ifndef KVFS_COMMON_CLIENT_REGISTER_RESUME_H
#define KVFS_COMMON_CLIENT_REGISTER_RESUME_H

#include "common/proto/write_trace.h"

#define APPEND_SAMPLE_LEN 4096U /* an append is recognized by so many of its first bytes */

/* Stands for one change. {0}: nothing was tried. Owned by the caller; the fields are private. */
struct write_resume {
    struct write_trace trace;
    struct buf key;      /* that the trace is of */
    struct buf landings; /* struct landing, for each attempt of the trace at an append */
    bool undecided;      /* attempts before the trace may have been applied */
};

/* Frees what it holds, and leaves {0}. */
void write_resume_fini(struct write_resume *r);
/* True if the change has or may have taken effect, so that the caller must not alter it. */
bool write_resume_has_begun(const struct write_resume *r);
/*
 * Tells whether a chosen record of this key includes the change: FATE_APPLIED, FATE_UNSENT if it
 * does not, or FATE_HIDDEN if it cannot tell. A later record may still include it.
 */
enum write_fate write_resume_fate_in(const struct write_resume *r, struct span key,
                                     const struct record *cur);
/* True if the change has replaced a value, and begun this generation with that. */
bool write_resume_has_made(const struct write_resume *r, uint64_t generation);

/* --- for the client --------------------------------------------------------------------------- */

/* Where an attempt put the bytes that it appended. */
struct landing {
    uint64_t offset, generation;
};

/* Notes that the edit has made a draft to replace cur under `key`. 0 or -ENOMEM. */
int resume_note_draft(struct write_resume *r, struct span key, const struct record *cur,
                      bool appends);
/* Returns the next place at which to look for a hidden append. False: none is left. */
bool resume_next_landing(const struct write_resume *r, struct landing *out);
/* Notes that the record `now` lacks the append at that place. */
void resume_note_absent(struct write_resume *r, const struct record *now);
/* Gives up on a hidden write that has no landings left. The next attempt begins a new trace. */
void resume_end_search(struct write_resume *r, bool appends);

#endif
