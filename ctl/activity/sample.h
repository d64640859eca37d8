/* sample.h - the nodes' documents of GET /activity. */
#ifndef KVFS_CTL_ACTIVITY_SAMPLE_H
#define KVFS_CTL_ACTIVITY_SAMPLE_H

#include "common/base/json.h"
#include "ctl/activity/members.h"

struct json_t;

/* Starts as {0}, and is finished even after an error. */
struct sample {
    struct json_t *documents[LAYOUT_NODES_MAX]; /* by node; NULL: it has not responded */
};

/* Blocks. Errors are those of members_get(). */
int sample_take(struct members *m, const char *target, struct sample *out, struct err *err);
void sample_fini(struct sample *s); /* leaves it {0} */

/* Returns a string of a client's object, borrowed from it, or "-" if that is unknown. */
const char *sample_text(const struct json_t *client, const char *name);
uint64_t sample_number(const struct json_t *object, const char *name); /* 0 if there is none */
/* Returns a number, never 0, that one client's objects in all documents share. */
uint64_t sample_client_id(const struct json_t *client);
bool sample_is_node(const struct json_t *client);
/* Adds the members of a client's object that say who it is to an open object. */
void sample_add_identity(struct json *j, const struct json_t *client);

#endif
