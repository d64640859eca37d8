/*
 * reclaim.c - frees the dirty memory of files that the timer may not commit, such as withheld
 * overwrites and unlinked files. Their data is staged, which publishes nothing.
 *
 * Idle files would otherwise keep the budget, and each write of the others would cost a round trip.
 */
#include "fs/file/internal.h"

#include <stdlib.h>

#include "common/host/budgets.h"

#define FILES_MAX 64U     /* that are staged at a time */
#define RETRY_US 5000000U /* the least time between two attempts, if the first has failed */

struct candidate {
    struct file *file;
    size_t memory;
};

static bool may_stage_locked(const struct file *f)
{
    struct err why;

    return f->wb.memory > 0 && f->state == FILE_IDLE && !writeback_will_commit_locked(f) &&
           !stages_active_locked(f, NULL) &&
           (stages_error_locked(f, &why) == 0 || clock_now_us() >= f->reclaimed_us + RETRY_US);
}

/* False if the file has to be left alone for now. */
static bool stage(struct file *f)
{
    bool may;

    file_lock(f);
    may = may_stage_locked(f) && file_has_quorum(f);
    if (may) {
        f->reclaimed_us = clock_now_us();
        (void)stages_start_all_locked(f); /* otherwise the data stays in memory */
    }
    file_unlock(f);
    return may;
}

static int largest_first(const void *a, const void *b)
{
    const struct candidate *x = a, *y = b;

    return (x->memory < y->memory) - (x->memory > y->memory);
}

void reclaim_dirty_memory(const struct file_list *all)
{
    struct candidate *candidates = calloc(all->n + 1, sizeof(*candidates));
    size_t n = 0, n_staging = 0, held = 0, held_max = memory_budget(MEMORY_DIRTY) / 2;

    if (candidates == NULL)
        return;
    for (size_t i = 0; i < all->n; i++) {
        struct file *f = all->files[i];

        file_lock(f);
        n_staging += stages_active_locked(f, NULL);
        if (may_stage_locked(f)) {
            candidates[n++] = (struct candidate){f, f->wb.memory};
            held += f->wb.memory;
        }
        file_unlock(f);
    }
    qsort(candidates, n, sizeof(*candidates), largest_first);
    for (size_t i = 0; i < n && n_staging < FILES_MAX && held > held_max; i++) {
        if (stage(candidates[i].file)) {
            n_staging++;
            held -= candidates[i].memory;
        }
    }
    free(candidates);
}
