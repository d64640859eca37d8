/* bandwidth.c - fills in the rates that are not measured yet, and compares nodes. */
#include "common/client/round/bandwidth.h"

#include "common/base/minmax.h"

#define RATE_UNLIMITED (1ULL << 40)
/* Equally fast nodes that share a link often differ in throughput by a factor of two. */
#define SLOW_FACTOR 3U
#define MEASURED_MIN_US 200000U /* a shorter measurement may be noise */

static struct flow_status measured(const struct client *c, unsigned node, enum flow_kind kind)
{
    return scheduler_status(health_scheduler(client_health(c)), node, kind,
                            transport_now_us(client_options(c)->transport));
}

struct flow_status bandwidth_of(const struct client *c, unsigned node, enum flow_kind kind)
{
    struct flow_status s = measured(c, node, kind);
    uint64_t initial = health_get(client_health(c), node).is_remote
                           ? SCHEDULER_WINDOW_MIN * 1000000ULL / SCHEDULER_HORIZON_US
                           : RATE_UNLIMITED;

    s.rate = s.rate > 0 ? min_u64(s.rate, RATE_UNLIMITED) : initial;
    s.uplink_rate = s.uplink_rate > 0 ? min_u64(s.uplink_rate, RATE_UNLIMITED) : initial;
    return s;
}

unsigned bandwidth_n_blocks(const struct client *c, unsigned node, enum flow_kind kind)
{
    uint64_t len = bandwidth_of(c, node, kind).rate * SCHEDULER_HORIZON_US / 1000000;

    return (unsigned)min_u64(max_u64(len, SCHEDULER_WINDOW_MIN) / BLOCK_LEN_MAX, BLOCK_FETCH_MAX);
}

bool bandwidth_is_slow(const struct client *c, unsigned node, enum flow_kind kind,
                       const struct lineup *others)
{
    struct flow_status own = measured(c, node, kind);

    for (unsigned i = 0; own.measured_us >= MEASURED_MIN_US && i < others->n_fit; i++)
        if (measured(c, others->nodes[i], kind).rate > SLOW_FACTOR * own.rate)
            return true;
    return false;
}

void bandwidth_demote_slow(const struct client *c, enum flow_kind kind, struct lineup *u)
{
    for (unsigned i = u->n_fit; i-- > 0;) {
        unsigned node = u->nodes[i];

        if (bandwidth_is_slow(c, node, kind, u) ||
            (kind == FLOW_DOWNLOAD && health_get(client_health(c), node).stalls)) {
            u->n_fit--;
            memmove(u->nodes + i, u->nodes + i + 1, (u->n_fit - i) * sizeof(node));
            u->nodes[u->n_fit] = node;
        }
    }
}
