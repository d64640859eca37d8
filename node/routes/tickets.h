/*
 * tickets.h - the download tickets that this process has issued.
 *
 * A browser cannot add a token to a download. A ticket is a random id in the URL that stands in for
 * the token, once and for one key. Tickets exist only in memory. Any thread may call, and nothing
 * blocks.
 */
#ifndef KVFS_NODE_ROUTES_TICKETS_H
#define KVFS_NODE_ROUTES_TICKETS_H

#include "common/proto/snapshot/catalog.h"
#include "node/routes/access.h"
#include "node/routes/trash/versions.h"

#define TICKET_ID_SIZE 65 /* hex digits and NUL */
#define TICKET_LIFETIME_S 30U
#define TICKETS_MAX 1024U
#define TICKETS_PER_TOKEN_MAX 128U

struct download_ticket {
    struct grant grant; /* of the request that asked for it */
    size_t key_len;
    uint8_t key[KEY_LEN_MAX];
    char snapshot[CATALOG_NAME_LEN_MAX + 1]; /* empty: the current value */
    char trash[VERSION_ID_SIZE];             /* likewise */
};

struct tickets;

/* Borrows the clock. Returns NULL if out of memory. */
struct tickets *tickets_new(struct clock *clock);
void tickets_free(struct tickets *all); /* accepts NULL */

/* Stores a copy under a new id. 0, -ENOMEM, -EIO, or -EBUSY if too many tickets are unused. */
int tickets_issue(struct tickets *all, const struct download_ticket *ticket,
                  char id[TICKET_ID_SIZE]);
/* Leaves the ticket valid. Returns false if the id is unknown, used or expired. */
bool tickets_peek(struct tickets *all, struct span id, struct grant *out);
/* Uses the ticket up. Returns as tickets_peek(). */
bool tickets_redeem(struct tickets *all, struct span id, struct download_ticket *out);

#endif
