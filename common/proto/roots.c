/* roots.c - would an operation still show in a record, had it led there? */
#include "common/proto/roots.h"

#include <string.h>

bool record_is_recent(const struct record *r, uint64_t id)
{
    for (unsigned i = 0; i < r->n_recent; i++)
        if (r->recent[i] == id)
            return true;
    return false;
}

void record_succeed(struct record *next, const struct record *cur, uint64_t id, uint64_t finished)
{
    next->seq = cur->seq + 1;
    next->recent[0] = id;
    next->n_recent = 1;
    for (unsigned i = 0; i < cur->n_recent && next->n_recent < RECENT_MAX; i++)
        if (finished == 0 || cur->recent[i] != finished)
            next->recent[next->n_recent++] = cur->recent[i];
}

void roots_begin(struct roots *roots, const struct record *first)
{
    memcpy(roots->ids, first->recent, first->n_recent * sizeof roots->ids[0]);
    roots->n = first->n_recent;
}

void roots_narrow(struct roots *roots, const struct record *next)
{
    unsigned n = 0;

    for (unsigned i = 0; i < roots->n; i++)
        if (record_is_recent(next, roots->ids[i]))
            roots->ids[n++] = roots->ids[i];
    roots->n = n;
}

bool roots_reach(const struct roots *roots, const struct record *cur)
{
    /*
     * The list never shrinks, so nothing has dropped off its end. It begins anew when a tombstone
     * is dropped, but that happens only long after the op has ended. A write that is resumed even
     * later takes the key for one that it has never written.
     */
    if (cur->n_recent < RECENT_MAX || cur->seq == cur->n_recent)
        return true;
    for (unsigned i = 0; i < roots->n; i++)
        if (record_is_recent(cur, roots->ids[i]))
            return true;
    return false;
}
