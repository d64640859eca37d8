/* footprint.c - compares the saved bytes with those that the nodes report. */
#include "ctl/backup/footprint.h"

#include "common/base/minmax.h"
#include "common/base/quantity.h"
#include "ctl/base/output.h"
#include "ctl/status/survey.h"

#define EXCESS_MIN (32U << 20) /* the nodes' figures are rough */

/* Small values share no blocks, and a store may keep them in less room than their size. */
void footprint_add(struct footprint *f, const struct record *rec)
{
    if (record_is_tree(rec) && rec->size > INLINE_VALUE_MAX)
        f->n_bytes +=
            (rec->size - block_hole_len(rec->root, rec->size)) / max_u64(record_n_links(rec), 1);
}

/* Before compression. A node that is not up counts as the fullest one. Returns 0 if none is. */
static uint64_t stored_per_replica(const struct survey *s)
{
    uint64_t total = 0, fullest = 0, n_unknown = 0;

    for (unsigned i = 0; i < s->layout->n_nodes; i++) {
        if (s->reports[i].state == STATE_UP) {
            uint64_t plain = s->reports[i].bytes + s->reports[i].saved_bytes;

            total += plain;
            fullest = max_u64(fullest, plain);
        } else if (layout_has_keys(s->layout, i)) {
            n_unknown++;
        }
    }
    return (total + n_unknown * fullest) / ring_n_replicas(s->layout->ring);
}

void footprint_warn(const struct footprint *f, struct ctl *ctl)
{
    struct survey survey = {0};
    struct err why = {0};
    uint64_t stored = 0;

    if (f->n_bytes > EXCESS_MIN && survey_take(ctl, &survey, &why) == 0)
        stored = stored_per_replica(&survey);
    survey_fini(&survey);
    if (stored > 0 && f->n_bytes > stored + max_u64(stored / 2, EXCESS_MIN))
        output_warn("restoring this backup needs at least %s for each replica, but the cluster "
                    "uses only %s, because copies of a file share blocks; plan for larger disks "
                    "(both sizes are before compression)",
                    quantity_size(f->n_bytes).text, quantity_size(stored).text);
}
