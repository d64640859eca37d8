/* write_trace.c - detects whether a retried write was applied. */
#include "common/proto/write_trace.h"

#include <assert.h>

#include "common/base/hash.h"

uint64_t trace_generation(const struct write_trace *t)
{
    return hash_fmix64(t->id) | 1;
}

bool trace_admits(const struct write_trace *t, const struct record *cur)
{
    return t->fate != FATE_IN_DOUBT || t->replaces_live == record_is_live(cur);
}

void trace_note_sent(struct write_trace *t, const struct record *cur, struct ballot ballot)
{
    assert(trace_admits(t, cur));
    if (t->fate == FATE_IN_DOUBT)
        roots_narrow(&t->roots, cur);
    else
        roots_begin(&t->roots, cur);
    t->fate = FATE_IN_DOUBT;
    t->ballot = ballot;
    t->replaces_live = record_is_live(cur);
}

enum write_fate trace_fate_in(const struct write_trace *t, const struct record *cur)
{
    if (record_is_recent(cur, t->id))
        return FATE_APPLIED;
    return roots_reach(&t->roots, cur) ? FATE_UNSENT : FATE_HIDDEN;
}
