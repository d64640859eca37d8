/* lending.h - which writes a full store takes from its reserve. Any thread. */
#ifndef KVFS_NODE_STORE_LENDING_H
#define KVFS_NODE_STORE_LENDING_H

#include "common/proto/message.h"
#include "node/store/store.h"

/* True if any write of this key may use the reserve, whatever its flags. */
bool lending_favors(struct span key);
/* True if the store may take len bytes of an ACCEPT or STAGE that it has refused. May block. */
bool lending_allows(struct store *s, const struct message *m, uint64_t len);

#endif
