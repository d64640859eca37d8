/* skip.c - a store does not say where damage ends, so this probes for it, one byte at a time. */
#include "node/salvage/skip.h"

#include <string.h>

#include "common/base/limits.h"
#include "common/base/minmax.h"

struct probe {
    struct store *store;
    struct store_iter *it;
    struct span last;
    uint8_t key[STORED_KEY_LEN_MAX + 1];
};

/* Sets key[at] to the lowest byte with which a seek to key[0..at] works. False: there is none. */
static bool find_byte(struct probe *p, size_t at)
{
    struct span target = span_of(p->key, at + 1);

    for (unsigned byte = 0; byte <= UINT8_MAX; byte++) {
        p->key[at] = (uint8_t)byte;
        if (span_cmp(target, p->last) <= 0)
            continue;
        p->store->ops->iter_seek(p->it, target);
        if (p->store->ops->iter_err(p->it) == 0)
            return true;
    }
    return false;
}

bool skip_unreadable(struct store *s, struct store_iter *it, struct span last)
{
    struct probe p = {s, it, last, {0}};
    size_t at = min_u64(last.len, STORED_KEY_LEN_MAX);

    if (at > 0)
        memcpy(p.key, last.data, at);
    while (!find_byte(&p, at)) /* ever longer jumps */
        if (at-- == 0)
            return false;
    for (; p.key[at] > 0 && at < STORED_KEY_LEN_MAX; at++) { /* and back towards the damage */
        p.key[at]--;
        if (!find_byte(&p, at + 1)) {
            p.key[at]++;
            break;
        }
    }
    s->ops->iter_seek(it, span_of(p.key, at + 1));
    return s->ops->iter_err(it) == 0;
}
