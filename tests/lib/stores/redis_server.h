/* redis_server.h - a real redis-server for one test, with its data in the test's directory. */
#ifndef KVFS_TESTS_LIB_STORES_REDIS_SERVER_H
#define KVFS_TESTS_LIB_STORES_REDIS_SERVER_H

#include <sys/types.h>

#include "node/store/redis/redis_link.h"
#include "node/store/store.h"

struct redis_server {
    char dir[100];
    unsigned port; /* does not change when it is started again */
    pid_t pid;     /* 0: not running */
};

/*
 * Makes dir and starts the server in it, on 127.0.0.1. It keeps what it acknowledged (appendfsync
 * always), unless extra says otherwise. extra: more options, ending with NULL; may be NULL. Fails
 * the test if the server does not answer. The server dies with the test.
 */
void redis_server_start(struct redis_server *r, const char *dir, const char *const *extra);
void redis_server_again(struct redis_server *r, const char *const *extra); /* starts it again */
void redis_server_kill(struct redis_server *r, int signal); /* and waits for its end */
void redis_server_freeze(struct redis_server *r);
void redis_server_thaw(struct redis_server *r);

/* The URL of its database 0. The caller finishes it. */
struct redis_url redis_server_url(const struct redis_server *r);
/* Sends one command (end it with NULL). The caller frees the answer. */
struct redis_reply *redis_server_ask(const struct redis_server *r, const char *word, ...)
    __attribute__((sentinel));
/* The same for an answer that is a number, or digits. */
#define redis_server_number(...) redis_reply_take_number(redis_server_ask(__VA_ARGS__))
int64_t redis_reply_take_number(struct redis_reply *r);

/* A server, a data directory, and the store that a test opens on them. */
struct redis_fixture {
    char dir[64], data[80];
    struct redis_server redis;
    struct redis_url url;
    enum store_fsync mode;
    struct store *s; /* NULL: closed */
    bool fresh, distrusted;
    struct err why;
};

/* cmocka set-up and teardown. The store starts closed. extra: as for redis_server_start(). */
int redis_setup(void **state, const char *const *extra, enum store_fsync mode);
int redis_teardown(void **state);
/* Sends a command of up to four words (pad with NULL). An error reply fails the test. */
void redis_do(struct redis_fixture *f, const char *a, const char *b, const char *c, const char *d);
/* For store_redis_opts.may_wait. */
bool redis_wait_if_loading(void *arg, int err, const char *why);

#endif
