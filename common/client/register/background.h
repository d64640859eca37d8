/*
 * background.h - read repair, which never delays or fails an operation. On the client's thread.
 *
 * A replica that refuses the copy is left to anti-entropy, since settling would change the ETag.
 */
#ifndef KVFS_COMMON_CLIENT_REGISTER_BACKGROUND_H
#define KVFS_COMMON_CLIENT_REGISTER_BACKGROUND_H

#include "common/client/round/op.h"

/* Of one client. */
struct background {
    struct list mends, checks; /* alive */
    unsigned n_mends;
    uint64_t mend_bytes; /* of the values of keys in mends */
    uint64_t mends_paid_us, checks_paid_us;
};

void background_init(struct background *b);
void background_stop(struct client *c); /* ends all that is under way */
/*
 * Asks `nodes`, which a READ did not need, whether they have the version that it found settled.
 * size: of its value. Reorders nodes.
 */
void background_check(struct client *c, struct span key, struct ballot version, uint64_t size,
                      unsigned *nodes, unsigned n);
/* Schedules the repair of a stale or corrupt replica. size: of the value that may be copied. */
void background_mend(struct client *c, struct span key, uint64_t size);
/* True if the leg's response calls for repair: the replica is corrupt, or older than version. */
bool background_is_behind(const struct leg *leg, struct ballot version);

#endif
