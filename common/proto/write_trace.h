/*
 * write_trace.h - what a write knows of the ACCEPTs that it has sent, so that a later attempt can
 * detect whether one of them was applied. Plain data; nothing here blocks.
 */
#ifndef KVFS_COMMON_PROTO_WRITE_TRACE_H
#define KVFS_COMMON_PROTO_WRITE_TRACE_H

#include "common/proto/roots.h"

enum write_fate {
    FATE_UNSENT,   /* no ACCEPT went out, or none can count any more */
    FATE_IN_DOUBT, /* one may have been chosen, or may still be */
    FATE_HIDDEN,   /* later writes hide whether one was chosen */
    FATE_APPLIED,
};

struct write_trace {
    enum write_fate fate;
    uint64_t id; /* appears in `recent` of the record that the write leads to */
    /* Unless FATE_UNSENT: */
    struct roots roots;   /* of all records that the ACCEPTs replace */
    struct ballot ballot; /* of the last ACCEPT */
    bool replaces_live;   /* of all ACCEPTs alike: see trace_admits() */
};

/* Returns the random bits for the generation of a value that the write puts in place of another. */
uint64_t trace_generation(const struct write_trace *t);
/*
 * False if an ACCEPT that replaces cur must wait until the earlier ones can no longer count. A
 * record does not show which attempt of a write was applied, so all attempts that are in doubt must
 * agree on whether they create the key.
 */
bool trace_admits(const struct write_trace *t, const struct record *cur);
/* Notes that an ACCEPT which replaces cur goes out. The write is in doubt from then on. */
void trace_note_sent(struct write_trace *t, const struct record *cur, struct ballot ballot);
/*
 * Returns the fate of a write in doubt, supposing that cur is chosen under a ballot above all of
 * the write's. Never FATE_IN_DOUBT.
 */
enum write_fate trace_fate_in(const struct write_trace *t, const struct record *cur);

#endif
