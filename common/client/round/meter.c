/* meter.c - an exponentially weighted mean of bytes per busy time. */
#include "common/client/round/meter.h"

#include <assert.h>

#include "common/base/minmax.h"

static void advance(struct meter *m, uint64_t now_us)
{
    uint64_t elapsed_us = now_us - min_u64(now_us, m->updated_us);

    if (m->pending > 0)
        m->busy_us += elapsed_us;
    else if (elapsed_us >= METER_EXPIRY_US || m->n_bytes == 0)
        m->n_bytes = m->busy_us = 0;
    m->updated_us += elapsed_us;
}

void meter_begin(struct meter *m, uint64_t now_us, uint64_t n_bytes)
{
    advance(m, now_us);
    m->pending += n_bytes;
}

void meter_end(struct meter *m, uint64_t now_us, uint64_t n_pending, uint64_t n_moved)
{
    assert(n_pending <= m->pending);
    advance(m, now_us);
    m->pending -= n_pending;
    m->n_bytes += n_moved;
    if (m->busy_us > METER_MEMORY_US) {
        m->n_bytes = m->n_bytes * METER_MEMORY_US / m->busy_us;
        m->busy_us = METER_MEMORY_US;
    }
}

uint64_t meter_rate(const struct meter *m, uint64_t now_us)
{
    struct meter present = *m;

    advance(&present, now_us);
    return present.n_bytes == 0 ? 0 : 1 + present.n_bytes * 1000000 / (present.busy_us + 1);
}
