/* restores.h - the unfinished off-site restores in kvctl status. They are notes, not problems. */
#ifndef KVFS_CTL_STATUS_RESTORES_H
#define KVFS_CTL_STATUS_RESTORES_H

#include "common/base/json.h"
#include "ctl/base/command.h"

/* {0}: there are none, or they are unknown. */
struct restores {
    struct buf records; /* encoded, each as by buf_bytes32() */
};

/* Reads them from a quorum, if the token may. Blocks. */
void restores_fetch(struct restores *r, struct ctl *ctl);
void restores_fini(struct restores *r);

void restores_print(const struct restores *r);
/* Adds "unfinished_restores" to an open object, if there are any. */
void restores_json(const struct restores *r, struct json *j);

#endif
