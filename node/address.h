/* address.h - the address that this process listens on. */
#ifndef KVFS_NODE_ADDRESS_H
#define KVFS_NODE_ADDRESS_H

#include "common/ring/config.h"
#include "node/http/listener.h"
#include "node/options.h"

/*
 * Binds --listen if it was given, else `advertised`, the HOST:PORT by which others reach this
 * process. Replaces the text in *bound by the numeric addresses, and warns if a host name led to
 * loopback only. Blocks on the resolver. The caller frees *out. 0, or -errno with a reason in err.
 */
int address_bind(const struct options *opts, const char *advertised, struct listener **out,
                 struct buf *bound, struct err *err);
/* True if a list such as the `bound` of address_bind() has only loopback addresses. */
bool address_is_loopback(struct span list);
/* Call before listening. 0, or -EREMOTE if a private node has bound more than loopback. */
int address_check_reach(const struct options *opts, const struct config *cfg, struct span bound,
                        struct err *err);

#endif
