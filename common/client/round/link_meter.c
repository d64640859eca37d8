/* link_meter.c - the mean time per block within two periods, or the least while calls are few. */
#include "common/client/round/link_meter.h"

#include "common/base/minmax.h"
#include "common/proto/block.h"

/* A single call may have had to connect first. */
#define LEAST_LEN_MIN (UINT64_C(3) * BLOCK_LEN_MAX)
/* A few stalls would dominate the mean of less. */
#define MEAN_LEN_MIN (UINT64_C(128) * BLOCK_LEN_MAX)
/* So much ends a period early, so that a load which has just used up a shaper's burst shows. */
#define PERIOD_LEN_MAX (UINT64_C(2048) * BLOCK_LEN_MAX)
/* Twice the time to compress a block of text: a link of 1.7 Gbit/s. */
#define FAST_BLOCK_US 150U
/* A busy CPU raises the mean, but lets some call pass quickly. A shaper's burst is shorter. */
#define FAST_CALL_BLOCK_US 100U
#define FAST_CALL_LEN_MIN (UINT64_C(64) * BLOCK_LEN_MAX)
#define FAST_MEAN_LEN_MIN (UINT64_C(1024) * BLOCK_LEN_MAX)

void link_meter_note(struct link_meter *m, uint64_t now_us, uint64_t n_bytes, uint64_t link_us)
{
    struct link_period *p = &m->present;
    uint64_t own_us = min_u64(link_us, now_us - min_u64(m->ended_us, now_us)), block_us;

    if (n_bytes < BLOCK_LEN_MAX)
        return;
    if (p->n_bytes == 0 || p->n_bytes >= PERIOD_LEN_MAX ||
        now_us >= p->began_us + LINK_METER_PERIOD_US) {
        m->previous = *p;
        *p = (struct link_period){.began_us = now_us, .least_us = UINT64_MAX};
    }
    m->ended_us = now_us;
    p->n_bytes += n_bytes;
    p->busy_us += own_us;
    p->longest_us = max_u64(p->longest_us, own_us);
    p->least_us = min_u64(p->least_us, link_us * BLOCK_LEN_MAX / n_bytes);
    p->has_fast_call |=
        n_bytes >= FAST_CALL_LEN_MIN && link_us * BLOCK_LEN_MAX / n_bytes <= FAST_CALL_BLOCK_US;
    block_us = link_meter_block_us(m, now_us);
    if (block_us != 0)
        m->last_block_us = block_us;
}

static void add_if_recent(struct link_period *sum, const struct link_period *p, uint64_t now_us)
{
    if (p->n_bytes > 0 && now_us < p->began_us + UINT64_C(2) * LINK_METER_PERIOD_US) {
        sum->n_bytes += p->n_bytes;
        sum->busy_us += p->busy_us - p->longest_us;
        sum->least_us = min_u64(sum->least_us, p->least_us);
        sum->has_fast_call |= p->has_fast_call;
    }
}

static struct link_period sum_recent(const struct link_meter *m, uint64_t now_us)
{
    struct link_period sum = {.least_us = UINT64_MAX};

    add_if_recent(&sum, &m->present, now_us);
    add_if_recent(&sum, &m->previous, now_us);
    return sum;
}

uint64_t link_meter_block_us(const struct link_meter *m, uint64_t now_us)
{
    struct link_period sum = sum_recent(m, now_us);

    if (sum.n_bytes < LEAST_LEN_MIN)
        return 0;
    return 1 +
           (sum.n_bytes < MEAN_LEN_MIN ? sum.least_us : sum.busy_us * BLOCK_LEN_MAX / sum.n_bytes);
}

bool link_meter_is_fast(const struct link_meter *m, uint64_t now_us)
{
    struct link_period sum = sum_recent(m, now_us);

    return sum.has_fast_call ||
           (sum.n_bytes >= FAST_MEAN_LEN_MIN && link_meter_block_us(m, now_us) <= FAST_BLOCK_US);
}
