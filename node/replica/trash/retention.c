/* retention.c - keeps all entries. */
#include "node/replica/trash/retention.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>

struct retention {
    _Atomic uint64_t n_failures;
};

int retention_open(struct store *s, struct retention **out)
{
    (void)s;
    *out = calloc(1, sizeof(**out));
    return *out != NULL ? 0 : -ENOMEM;
}

void retention_close(struct retention *t)
{
    free(t);
}

enum keeping retention_decide(struct retention *t, struct span name, uint64_t time_us,
                              uint64_t size)
{
    (void)t, (void)name, (void)time_us, (void)size;
    return KEEP_CONTENTS;
}

bool retention_is_dead(struct retention *t, struct span name, uint64_t time_us)
{
    (void)t, (void)name, (void)time_us;
    return false;
}

uint64_t retention_horizon_us(struct retention *t)
{
    (void)t;
    return 1;
}

void retention_note_failure(struct retention *t)
{
    t->n_failures++;
}
