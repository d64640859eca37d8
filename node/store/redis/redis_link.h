/*
 * redis_link.h - one connection to a Redis, and its answers as values. redis_link.c is the only
 * user of hiredis. One thread at a time.
 */
#ifndef KVFS_NODE_STORE_REDIS_REDIS_LINK_H
#define KVFS_NODE_STORE_REDIS_REDIS_LINK_H

#include "common/base/buf.h"
#include "common/base/err.h"
#include "node/store/redis/redis_url.h"

struct redis_link;
struct redis_reply;

#define REDIS_CONNECT_MS 1000u
#define REDIS_ANSWER_MS 3000u /* without a single byte from Redis */

/*
 * Connects, authenticates, names the connection, selects the database. Blocks for a few times
 * REDIS_CONNECT_MS at most, and for the name server. 0; -EHOSTDOWN: nobody answers; -EAGAIN: Redis
 * is loading its data; -EACCES; -EIO: any other refusal. err says what.
 */
int redis_link_open(const struct redis_url *url, const char *name, struct redis_link **out,
                    struct err *err);
/* Tries a connection without one. 1 or 0, or an error as above. */
int redis_link_demands_password(const struct redis_url *url, struct err *err);
void redis_link_close(struct redis_link *l); /* NULL is allowed */
/* Returns whether an idle connection still stands, as far as this machine knows. Never blocks. */
bool redis_link_alive(const struct redis_link *l);
bool redis_link_is_local(const struct redis_link *l); /* Redis runs on this machine */

/* Queues one command, and copies its words. 0 or -ENOMEM. */
int redis_link_add(struct redis_link *l, const struct span *words, size_t n);
/* As redis_link_add(), for words without a NUL in them. The last argument is NULL. */
int redis_link_add_text(struct redis_link *l, const char *word, ...) __attribute__((sentinel));
/*
 * Sends what is queued, and waits for the next answer, which the caller frees. An error that Redis
 * reports is an answer, too. -EHOSTDOWN: the connection broke and is of no more use; nobody knows
 * what Redis has done.
 */
int redis_link_next(struct redis_link *l, struct redis_reply **out, struct err *err);

enum redis_kind { REDIS_NONE, REDIS_BYTES, REDIS_NUMBER, REDIS_LIST, REDIS_ERROR };

/* REDIS_NONE for NULL, and where Redis has nothing. */
enum redis_kind redis_reply_kind(const struct redis_reply *r);
struct span redis_reply_bytes(const struct redis_reply *r); /* of BYTES and ERROR, borrowed */
int64_t redis_reply_number(const struct redis_reply *r);    /* of NUMBER, and of digits; else -1 */
size_t redis_reply_len(const struct redis_reply *r);        /* of LIST, else 0 */
const struct redis_reply *redis_reply_at(const struct redis_reply *r, size_t i);
bool redis_reply_is_error(const struct redis_reply *r, const char *word); /* it begins with word */
/*
 * Returns what an ERROR means for the caller: -EAGAIN, -ENOSPC, -EACCES, -EIO. err: what Redis
 * said.
 */
int redis_reply_errno(const struct redis_reply *r, struct err *err);
void redis_reply_free(struct redis_reply *r);

#endif
