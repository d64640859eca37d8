/*
 * redis_pool.h - a node's connections to its Redis, and the session that they share.
 *
 * A command that was sent and not answered may still lie in some buffer, and be carried out at any
 * later time, over what was stored meanwhile. So every access names the session, and Redis refuses
 * one that names another (redis_scripts.h). A command without an answer ends the session, and the
 * next caller waits for a new one. Once that has begun, nothing of the old session can happen any
 * more: what is read then stays true.
 *
 * A thread of its own (kv-redis) begins sessions, and keeps trying while Redis cannot be reached;
 * meanwhile calls fail at once. All calls may come from any thread; they block for REDIS_CONNECT_MS
 * and REDIS_ANSWER_MS at most, a few times.
 */
#ifndef KVFS_NODE_STORE_REDIS_REDIS_POOL_H
#define KVFS_NODE_STORE_REDIS_REDIS_POOL_H

#include "node/store/redis/redis_link.h"
#include "node/store/redis/redis_scripts.h"

#define REDIS_LINKS_MAX 16u
#define REDIS_ARGS_MAX 256u /* of one script */

struct redis_pool;

#define REDIS_SESSION_LEN 64u

struct redis_pool_opts {
    const struct redis_url *url; /* borrowed, as are the others */
    const char *name;            /* of the connections, for people */
    /*
     * Begins the session `number`, which was never used, over l. *seq: the highest that Redis ever
     * reported; on return, what it reports now. 0: *session is filled. -EBADMSG: there will be no
     * session any more, because what was stored here is lost or somebody else's. After any other
     * error it is tried again. Never called by two threads at once.
     */
    int (*begin)(void *arg, struct redis_link *l, uint64_t number, uint64_t *seq,
                 char session[REDIS_SESSION_LEN], struct err *err);
    /* Called before an answer with this seq counts, by any thread. May be NULL. */
    void (*on_seq)(void *arg, uint64_t seq);
    void *arg;
    bool (*stopped)(void); /* true: stop waiting for the first session (-ECANCELED); may be NULL */
    /*
     * Called at each try that fails to begin the first session: Redis does not answer (-EHOSTDOWN)
     * or is not ready yet (-EAGAIN). True: go on waiting. NULL: do not wait.
     */
    bool (*may_wait)(void *arg, int err, const char *why);
    void *may_wait_arg;
};

/*
 * Begins the first session. While Redis does not answer or is not ready, tries again for as long as
 * may_wait() says; then -EHOSTDOWN or -EAGAIN. Other errors as of begin().
 */
int redis_pool_open(const struct redis_pool_opts *opts, struct redis_pool **out, struct err *err);
void redis_pool_close(struct redis_pool *p); /* no call is under way; NULL is allowed */

/*
 * Runs one of the scripts that take a session. 0: *out is the answer, which the caller frees;
 * *session, unless session is NULL, is the number of the session that it ran in.
 *
 * After an error nothing was changed. The exception is -EHOSTDOWN: it may have been, but what is
 * read afterwards is final. -ENOENT and -EBADMSG stand for KVFSNONE and KVFSDAMAGED. -EIO: Redis
 * refused, or there will be no session any more.
 */
int redis_pool_run(struct redis_pool *p, enum redis_script script, const struct span *args,
                   size_t n, struct redis_reply **out, uint64_t *session);

/*
 * A connection for some plain reads. The last command (or the only one) must fetch kvfs:session as
 * well, and may fetch kvfs:seq. redis_lease_check() then tells whether what was read counts: 0, or
 * -EAGAIN: start over with another lease. seq: -1 if it was not read.
 */
struct redis_lease {
    struct redis_link *link;
    uint64_t number, seq;
    char session[REDIS_SESSION_LEN];
};
int redis_pool_borrow(struct redis_pool *p, struct redis_lease *out);
int redis_lease_check(struct redis_pool *p, const struct redis_lease *lease, struct span session,
                      int64_t seq);
/*
 * Returns the connection. err: the last result of redis_link_next(); -EHOSTDOWN ends the session.
 * why: the reason for that, or NULL.
 */
void redis_pool_give_back(struct redis_pool *p, struct redis_lease *lease, int err,
                          const struct err *why);

/*
 * Judges the answer to such a read. 0: it is no error; -EBADMSG: what is stored there is not ours;
 * -EAGAIN: start over. After any other error nothing is known of what is stored: Redis refuses to
 * tell, and redis_pool_complaint() says why.
 */
int redis_lease_refused(struct redis_pool *p, const struct redis_lease *lease,
                        const struct redis_reply *r);
/*
 * Ends the session of that number, if it is not over yet, because what it relied on no longer
 * holds. A new one is begun.
 */
void redis_pool_doubt(struct redis_pool *p, uint64_t session, const char *why);

/*
 * 0: there is a session now; -EHOSTDOWN, -EIO: there is none, and why (may be NULL) says the
 * reason.
 */
int redis_pool_state(struct redis_pool *p, struct err *why);
/* -EBADMSG: there will be no session any more, and why; else 0. */
int redis_pool_ended(struct redis_pool *p, struct err *why);
/* Tells what Redis refused last, and why; "" when all is well. */
void redis_pool_complaint(struct redis_pool *p, struct err *out);

#endif
