/* tickets.c - a list of the unused tickets. It is short, since browsers use theirs at once. */
#include "node/routes/tickets.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#include "common/base/text.h"

struct issued {
    struct issued *next;
    uint8_t id_hash[TOKEN_HASH_LEN]; /* the time to compare a hash reveals nothing of the id */
    uint64_t expires_us;
    struct download_ticket ticket;
};

struct tickets {
    struct clock *clock;
    pthread_mutex_t lock;
    struct issued *oldest; /* in the order of expiry */
};

static void drop(struct issued **link)
{
    struct issued *dropped = *link;

    *link = dropped->next;
    free(dropped);
}

static void drop_expired(struct tickets *all, uint64_t now_us)
{
    while (all->oldest != NULL && all->oldest->expires_us <= now_us)
        drop(&all->oldest);
}

struct tickets *tickets_new(struct clock *clock)
{
    struct tickets *all = calloc(1, sizeof(*all));

    if (all == NULL)
        return NULL;
    all->clock = clock;
    pthread_mutex_init(&all->lock, NULL);
    return all;
}

void tickets_free(struct tickets *all)
{
    if (all == NULL)
        return;
    drop_expired(all, UINT64_MAX);
    pthread_mutex_destroy(&all->lock);
    free(all);
}

static int append_locked(struct tickets *all, const struct download_ticket *ticket,
                         const uint8_t id_hash[TOKEN_HASH_LEN])
{
    uint64_t now_us = all->clock->mono_us(all->clock);
    unsigned n = 0, n_of_token = 0;
    struct issued **link;

    drop_expired(all, now_us);
    for (link = &all->oldest; *link != NULL; link = &(*link)->next, n++)
        n_of_token += memcmp((*link)->ticket.grant.hash, ticket->grant.hash, TOKEN_HASH_LEN) == 0;
    if (n >= TICKETS_MAX || n_of_token >= TICKETS_PER_TOKEN_MAX)
        return -EBUSY;
    *link = calloc(1, sizeof(**link));
    if (*link == NULL)
        return -ENOMEM;
    memcpy((*link)->id_hash, id_hash, TOKEN_HASH_LEN);
    (*link)->expires_us = now_us + TICKET_LIFETIME_S * UINT64_C(1000000);
    (*link)->ticket = *ticket;
    return 0;
}

int tickets_issue(struct tickets *all, const struct download_ticket *ticket,
                  char id[TICKET_ID_SIZE])
{
    uint8_t bytes[TICKET_ID_SIZE / 2], id_hash[TOKEN_HASH_LEN];
    int err;

    if (getentropy(bytes, sizeof(bytes)) < 0)
        return -EIO;
    text_hex(span_of(bytes, sizeof(bytes)), id);
    if (token_hash(span_str(id), id_hash) < 0)
        return -EIO;
    pthread_mutex_lock(&all->lock);
    err = append_locked(all, ticket, id_hash);
    pthread_mutex_unlock(&all->lock);
    return err;
}

/* Returns the link that points to the ticket, or NULL. */
static struct issued **find_locked(struct tickets *all, struct span id)
{
    uint8_t id_hash[TOKEN_HASH_LEN];

    if (id.len != TICKET_ID_SIZE - 1 || token_hash(id, id_hash) < 0)
        return NULL;
    drop_expired(all, all->clock->mono_us(all->clock));
    for (struct issued **link = &all->oldest; *link != NULL; link = &(*link)->next)
        if (memcmp((*link)->id_hash, id_hash, TOKEN_HASH_LEN) == 0)
            return link;
    return NULL;
}

bool tickets_peek(struct tickets *all, struct span id, struct grant *out)
{
    struct issued **link;

    pthread_mutex_lock(&all->lock);
    link = find_locked(all, id);
    if (link != NULL)
        *out = (*link)->ticket.grant;
    pthread_mutex_unlock(&all->lock);
    return link != NULL;
}

bool tickets_redeem(struct tickets *all, struct span id, struct download_ticket *out)
{
    struct issued **link;

    pthread_mutex_lock(&all->lock);
    link = find_locked(all, id);
    if (link != NULL) {
        *out = (*link)->ticket;
        drop(link);
    }
    pthread_mutex_unlock(&all->lock);
    return link != NULL;
}
