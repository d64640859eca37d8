/*
 * gate.h - keeps a node without tokens *private*: it serves only its own user and root, over
 * loopback. Their browsers connect as them too, so it also refuses what other sites ask for, and
 * what a proxy passes on.
 *
 * Any thread; nothing here blocks.
 */
#ifndef KVFS_NODE_HTTP_GATE_H
#define KVFS_NODE_HTTP_GATE_H

#include "common/base/json.h"
#include "node/http/server.h"

struct gate;

/* -ENOSYS: this process cannot tell its clients' users. err has the cause and the remedies. */
int gate_open(struct gate **out, struct err *err);
void gate_close(struct gate *g); /* accepts NULL */

/*
 * In the server's begin(). False: the caller must reply 403, with the reason. `host` is the name
 * that the request is for, and is_own_host says that the configuration has that name.
 *
 * It admits requests with an Origin. The caller must refuse those that write, and share no
 * response, unless a CORS rule allows it.
 */
bool gate_admits(struct gate *g, struct exchange *x, struct span host, bool is_own_host,
                 struct err *why);
/* Adds "refused_uids" to an open object. */
void gate_json(struct gate *g, struct json *j);

#endif
