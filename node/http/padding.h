/* padding.h - the blanks that precede a slow reply (exchange_pad()); private to node/http. */
#ifndef KVFS_NODE_HTTP_PADDING_H
#define KVFS_NODE_HTTP_PADDING_H

#include "node/http/server.h"

struct padder;  /* of a server */
struct padding; /* of an exchange */

int padder_new(struct padder **out); /* 0 or -ENOMEM; its thread starts when it is needed */
void padder_free(struct padder *p);  /* accepts NULL; every exchange must have its reply */

/* Call before the connection is resumed for the reply. May wait for a blank that is being sent. */
void padding_stop(struct exchange *x);
/* If the response has begun, sends the rest, and returns true: the connection must be closed. */
bool padding_finish(struct exchange *x);
void padding_free(struct padding *p); /* accepts NULL */

#endif
