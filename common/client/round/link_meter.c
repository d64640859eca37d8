/* link_meter.c - the least time per block within two periods. */
#include "common/client/round/link_meter.h"

#include "common/base/minmax.h"
#include "common/proto/block.h"

/* A single call may have had to connect first. */
#define MEASURED_LEN_MIN (UINT64_C(3) * BLOCK_LEN_MAX)

void link_meter_note(struct link_meter *m, uint64_t now_us, uint64_t n_bytes, uint64_t link_us)
{
    struct link_period *p = &m->present;

    if (n_bytes < BLOCK_LEN_MAX)
        return;
    if (p->n_bytes == 0 || now_us >= p->began_us + LINK_METER_PERIOD_US) {
        m->previous = *p;
        *p = (struct link_period){.began_us = now_us, .least_us = UINT64_MAX};
    }
    p->n_bytes += n_bytes;
    p->least_us = min_u64(p->least_us, 1 + link_us * BLOCK_LEN_MAX / n_bytes);
}

static void add_if_recent(struct link_period *sum, const struct link_period *p, uint64_t now_us)
{
    if (p->n_bytes > 0 && now_us < p->began_us + UINT64_C(2) * LINK_METER_PERIOD_US) {
        sum->n_bytes += p->n_bytes;
        sum->least_us = min_u64(sum->least_us, p->least_us);
    }
}

uint64_t link_meter_block_us(const struct link_meter *m, uint64_t now_us)
{
    struct link_period sum = {.least_us = UINT64_MAX};

    add_if_recent(&sum, &m->present, now_us);
    add_if_recent(&sum, &m->previous, now_us);
    return sum.n_bytes >= MEASURED_LEN_MIN ? sum.least_us : 0;
}
