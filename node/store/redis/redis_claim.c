/*
 * redis_claim.c - whose data is in a Redis, which kvnode uses it, and whether all that it
 * acknowledged is still there.
 */
#include "node/store/redis/redis_claim.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "common/base/limits.h"
#include "common/base/log.h"
#include "node/store/feature.h"
#include "node/store/redis/redis_note.h"
#include "node/store/redis/redis_privacy.h"
#include "node/store/redis/redis_state.h"

#define LOOK_MS 250 /* between two looks whether another process shows itself */
#define SHOWS_MS 10000
#define TAKE_TRIES 5u

/* What kvfs:owner says. */
struct owner {
    bool there;
    char node[NODE_ID_LEN_MAX + 1], run_id[REDIS_RUN_ID_LEN], fsync[16], host[80], pid[16];
    uint64_t store, life, token;
    uint64_t seq, features;
    char session[REDIS_SESSION_LEN];
    bool has_data; /* keys, or values of the node */
    bool lost;     /* somebody noticed that it had lost something */
};

struct redis_claim {
    const char *dir, *node_id;
    const struct redis_url *url;
    enum store_fsync mode;
    bool is_secured;
    unsigned shows_ms;
    bool (*stopped)(void);
    uint64_t store, life, token;
    uint64_t features; /* in use when this process took the data */
    bool begun, fresh, distrusted;
    bool taken_over;
    bool unverified_told;
    pthread_mutex_t lock; /* guards these: */
    uint64_t n_keys, number;
    struct redis_memory memory;
    bool logs; /* Redis had a whole log, and was not seen without one since */
    struct redis_disk disk;
    pthread_mutex_t note_lock; /* guards these: */
    struct redis_note note;    /* as DIR/redis has it, once note_fd is open */
    int note_fd, note_err;
    _Atomic uint64_t noted_seq; /* spares readers the lock */
};

/* --- the note ------------------------------------------------------------------------------- */

static int note_own(struct redis_claim *c, enum redis_note_state state)
{
    struct redis_note n;
    int fd, err;

    pthread_mutex_lock(&c->note_lock);
    n = (struct redis_note){state, c->store, c->life, c->token, c->note.seq};
    err = redis_note_write(c->dir, &n, &fd);
    if (err == 0 && c->note_fd >= 0)
        close(c->note_fd);
    if (err == 0) {
        c->note = n;
        c->note_fd = fd;
    }
    pthread_mutex_unlock(&c->note_lock);
    return err;
}

void redis_claim_on_seq(void *arg, uint64_t seq)
{
    struct redis_claim *c = arg;

    if (seq <= c->noted_seq)
        return;
    pthread_mutex_lock(&c->note_lock);
    if (seq > c->note.seq) {
        c->note.seq = seq;
        c->note_err = redis_note_advance(c->note_fd, &c->note);
        c->noted_seq = seq;
    }
    pthread_mutex_unlock(&c->note_lock);
}

/* On a full copy-on-write disk the note lags, which must not keep the node from deleting. */
int redis_claim_sync(struct redis_claim *c)
{
    int fd, err;

    pthread_mutex_lock(&c->note_lock);
    fd = fcntl(c->note_fd, F_DUPFD_CLOEXEC, 0); /* so that writers need not wait for the disk */
    err = fd < 0 ? 0 : c->note_err;
    pthread_mutex_unlock(&c->note_lock);
    if (fd >= 0 && fdatasync(fd) < 0)
        err = -errno;
    if (fd >= 0)
        close(fd);
    return err == -ENOSPC ? 0 : err;
}

/* --- who uses it ---------------------------------------------------------------------------- */

static uint64_t hex_of(const struct redis_reply *r)
{
    char text[24];

    redis_copy_text(text, sizeof(text), redis_reply_bytes(r));
    return strtoull(text, NULL, 16);
}

static void take_owner(struct owner *o, const struct redis_reply *r)
{
    o->there = redis_reply_kind(redis_reply_at(r, 3)) == REDIS_BYTES;
    redis_copy_text(o->node, sizeof(o->node), redis_reply_bytes(redis_reply_at(r, 1)));
    o->store = hex_of(redis_reply_at(r, 2));
    o->token = hex_of(redis_reply_at(r, 3));
    o->life = (uint64_t)redis_reply_number(redis_reply_at(r, 4));
    redis_copy_text(o->run_id, sizeof(o->run_id), redis_reply_bytes(redis_reply_at(r, 5)));
    redis_copy_text(o->fsync, sizeof(o->fsync), redis_reply_bytes(redis_reply_at(r, 6)));
    redis_copy_text(o->host, sizeof(o->host), redis_reply_bytes(redis_reply_at(r, 7)));
    redis_copy_text(o->pid, sizeof(o->pid), redis_reply_bytes(redis_reply_at(r, 8)));
    o->lost = redis_reply_bytes(redis_reply_at(r, 9)).len > 0;
}

/* list: the field of kvfs:state. Damage to that hash as a whole shows once the store is open. */
static int take_features(struct owner *o, int64_t format, const struct redis_reply *list,
                         struct err *err)
{
    const uint8_t number = format > 0 && format <= UINT8_MAX ? (uint8_t)format : 0;
    struct buf names = {0};
    uint64_t listed = 0;
    int ret = 0;

    /* A list with a wrong checksum counts as missing, which a raised format does not allow. */
    if (redis_state_decode(STATE_FEATURES, redis_reply_bytes(list), &names) == -ENOMEM)
        ret = err_set(err, -ENOMEM, "no memory");
    if (ret == 0)
        ret = feature_list_decode(buf_span(&names), &listed, err);
    if (ret == 0)
        ret = feature_set_in_use(span_of(&number, 1), listed, &o->features, err);
    buf_fini(&names);
    return ret;
}

static int ask_owner(struct redis_link *l, struct owner *out, struct err *err)
{
    struct redis_reply *r[4] = {NULL};
    struct owner o = {0};
    int ret = redis_link_add_text(l, "HMGET", "kvfs:owner", "format", "node", "store", "token",
                                  "life", "run_id", "fsync", "host", "pid", "lost", NULL);

    if (ret == 0)
        ret = redis_link_add_text(l, "MGET", "kvfs:seq", "kvfs:session", NULL);
    if (ret == 0)
        ret = redis_link_add_text(l, "EXISTS", "kvfs:keys", "kvfs:state", "kvfs:loose",
                                  "kvfs:blocks", NULL);
    if (ret == 0)
        ret = redis_link_add_text(l, "HMGET", "kvfs:state", STATE_FEATURES, NULL);
    if (ret < 0)
        return err_set(err, ret, "no memory");
    for (unsigned i = 0; i < 4 && ret == 0; i++)
        ret = redis_link_next(l, &r[i], err);
    for (unsigned i = 0; i < 3 && ret == 0; i++)
        if (redis_reply_kind(r[i]) == REDIS_ERROR)
            ret = redis_reply_errno(r[i], err);
    if (ret == 0) {
        int64_t seq = redis_reply_number(redis_reply_at(r[1], 0));
        int64_t format = redis_reply_number(redis_reply_at(r[0], 0));

        take_owner(&o, r[0]);
        o.seq = seq > 0 ? (uint64_t)seq : 0;
        redis_copy_text(o.session, sizeof(o.session), redis_reply_bytes(redis_reply_at(r[1], 1)));
        o.has_data = redis_reply_number(r[2]) > 0;
        if (o.there)
            ret = take_features(&o, format, redis_reply_at(r[3], 0), err);
        *out = o;
    }
    for (unsigned i = 0; i < 4; i++)
        redis_reply_free(r[i]);
    return ret;
}

static int check_owner(const struct redis_claim *c, const struct owner *o, struct err *err)
{
    if (!o->there && o->has_data)
        return err_set(err, -EINVAL,
                       "it has data but no kvfs:owner, which tells whose: nobody can tell what "
                       "else is missing. Keep this database; on an unused one the node recovers "
                       "from its peers");
    if (o->there && strcmp(o->node, c->node_id) != 0)
        return err_set(err, -EINVAL, "it holds the data of node %s, not of %s", o->node,
                       c->node_id);
    return 0;
}

/*
 * Finds out whether another process still uses the data. Redis names a process that is not the last
 * one of this directory (that one has ended, or the directory would be locked). If it is alive it
 * probes, which changes something. Waits for such a change.
 */
static int wait_whether_it_shows(const struct redis_claim *c, struct redis_link *l, struct owner *o,
                                 struct err *err)
{
    struct owner first = *o;

    log_event(EVENT_REDIS_WAITS,
              "for=\"kvnode process %s on %s, whether it still uses this database\"", o->pid,
              o->host);
    for (unsigned ms = 0; ms < c->shows_ms; ms += LOOK_MS) {
        int ret;

        if (c->stopped != NULL && c->stopped())
            return err_set(err, -ECANCELED, "stopped while it waited");
        (void)poll(NULL, 0, LOOK_MS); /* a pause: the process cannot be asked, it may be frozen */
        ret = ask_owner(l, o, err);
        if (ret < 0)
            return ret;
        if (o->seq != first.seq || o->token != first.token ||
            strcmp(o->session, first.session) != 0)
            return err_set(err, -EBUSY, "in use by another kvnode: process %s on %s", o->pid,
                           o->host);
    }
    return 0;
}

/* Returns whether Redis may have lost something that this node had told others it has. */
static bool may_have_lost(const struct owner *o, const struct redis_info *s,
                          const struct redis_note *n)
{
    if (o->lost)
        return true;
    if (n->state != REDIS_NOTE_NONE) {
        if (n->state == REDIS_NOTE_LOST || n->store != o->store || n->life > o->life)
            return true;
        if ((n->life == o->life && n->token != o->token) || o->seq < n->seq)
            return true;
        if (n->state == REDIS_NOTE_CLOSED && n->token == o->token)
            return false;
    }
    if (strcmp(o->fsync, "always") == 0)
        return false;
    /* The same process of Redis still knows all that it was told. */
    return s->run_id[0] == '\0' || strcmp(s->run_id, o->run_id) != 0;
}

/* --- taking it ------------------------------------------------------------------------------ */

static int add_eval(struct redis_link *l, enum redis_script script, const struct span *args,
                    size_t n)
{
    struct span words[40] = {span_str("EVAL"), span_str(redis_script_text(script)), span_str("0")};

    for (size_t i = 0; i < n; i++)
        words[3 + i] = args[i];
    return redis_link_add(l, words, n + 3);
}

static int eval(struct redis_link *l, enum redis_script script, const struct span *args, size_t n,
                struct redis_reply **out, struct err *err)
{
    int ret = add_eval(l, script, args, n);

    return ret < 0 ? err_set(err, ret, "no memory") : redis_link_next(l, out, err);
}

/* Notes what the answer to TAKE or AGAIN tells: seq, and how many keys there are. */
static void note_begun(struct redis_claim *c, const struct redis_reply *r, uint64_t number,
                       const struct redis_info *s, uint64_t *seq)
{
    int64_t n_keys = redis_reply_number(redis_reply_at(r, 1));
    int64_t told = redis_reply_number(redis_reply_at(r, 0));

    pthread_mutex_lock(&c->lock);
    c->n_keys = n_keys > 0 ? (uint64_t)n_keys : 0;
    c->number = number;
    c->memory = s->memory;
    pthread_mutex_unlock(&c->lock);
    (void)redis_disk_note(&c->disk, s);
    *seq = told > 0 ? (uint64_t)told : 0;
}

static int take(struct redis_claim *c, struct redis_link *l, const struct owner *o,
                const struct redis_info *s, uint64_t number, uint64_t *seq, const char *session,
                struct err *err)
{
    char before[20] = "", store[20], token[20], life[24], pid[16], host[80] = "";
    struct redis_reply *r;
    int ret;

    if (o->there)
        (void)snprintf(before, sizeof(before), "%016" PRIx64, o->token);
    (void)snprintf(store, sizeof(store), "%016" PRIx64, c->store);
    (void)snprintf(token, sizeof(token), "%016" PRIx64, c->token);
    (void)snprintf(life, sizeof(life), "%" PRIu64, c->life);
    (void)snprintf(pid, sizeof(pid), "%d", (int)getpid());
    (void)gethostname(host, sizeof(host) - 1);
    {
        const struct span args[] = {
            span_str(before),   span_str(session),
            span_str("node"),   span_str(c->node_id),
            span_str("store"),  span_str(store),
            span_str("token"),  span_str(token),
            span_str("life"),   span_str(life),
            span_str("run_id"), span_str(s->run_id),
            span_str("fsync"),  span_str(store_fsync_names[c->mode]),
            span_str("host"),   span_str(host),
            span_str("pid"),    span_str(pid),
            span_str("lost"),   span_str(""), /* if it was set, DIR/redis says so by now */
        };

        ret = eval(l, REDIS_TAKE, args, sizeof(args) / sizeof(args[0]), &r, err);
    }
    if (ret < 0)
        return ret;
    if (redis_reply_is_error(r, "KVFSMOVED"))
        ret = -EBUSY;
    else if (redis_reply_kind(r) != REDIS_LIST)
        ret = redis_reply_errno(r, err);
    else
        note_begun(c, r, number, s, seq);
    redis_reply_free(r);
    return ret;
}

static int random_u64(uint64_t *out)
{
    return getrandom(out, sizeof(*out), 0) == (ssize_t)sizeof(*out) ? 0 : -EIO;
}

/* Chooses this process's token and life, above all lives that were there before. */
static int become(struct redis_claim *c, const struct owner *o, const struct redis_note *n)
{
    uint64_t least = n->state != REDIS_NOTE_NONE ? n->life : 0;
    int err = random_u64(&c->token);

    c->fresh = !o->there;
    c->store = o->store;
    c->features = o->features;
    if (err == 0 && c->fresh)
        err = random_u64(&c->store);
    if (o->there && o->life > least)
        least = o->life;
    c->life = least + 1;
    return err;
}

static int take_first(struct redis_claim *c, struct redis_link *l, const struct redis_info *s,
                      uint64_t number, uint64_t *seq, char session[REDIS_SESSION_LEN],
                      struct err *err)
{
    struct redis_note n = {0};
    struct owner o;
    int ret = redis_note_read(c->dir, &n);

    if (ret < 0)
        return err_set(err, ret, "%s/redis: %s", c->dir,
                       ret == -EBADMSG ? "makes no sense; remove it" : strerror(-ret));
    ret = ask_owner(l, &o, err);
    if (ret == 0)
        ret = check_owner(c, &o, err);
    if (ret == 0 && o.there && (n.state == REDIS_NOTE_NONE || n.token != o.token))
        ret = wait_whether_it_shows(c, l, &o, err);
    if (ret < 0)
        return ret;
    c->distrusted = o.there && may_have_lost(&o, s, &n);
    ret = become(c, &o, &n);
    /* From here on the next start must not trust it either, whatever ends this process. */
    if (ret == 0 && c->distrusted)
        ret = note_own(c, REDIS_NOTE_LOST);
    if (ret < 0)
        return err_set(err, ret, "%s/redis: %s", c->dir, strerror(-ret));
    (void)snprintf(session, REDIS_SESSION_LEN, "%016" PRIx64 ":%" PRIu64, c->token, number);
    ret = take(c, l, &o, s, number, seq, session, err);
    if (ret == 0 && !c->distrusted) {
        c->note.seq = *seq; /* no other thread runs yet */
        ret = note_own(c, REDIS_NOTE_OPEN);
        if (ret < 0)
            return err_set(err, ret, "%s/redis: %s", c->dir, strerror(-ret));
    }
    c->begun = ret == 0;
    return ret;
}

/* Takes the data, and tries again if another process was faster. */
static int take_at_last(struct redis_claim *c, struct redis_link *l, const struct redis_info *s,
                        uint64_t number, uint64_t *seq, char session[REDIS_SESSION_LEN],
                        struct err *err)
{
    int ret = -EBUSY;

    err->msg[0] = '\0';
    for (unsigned i = 0; i < TAKE_TRIES && ret == -EBUSY && err->msg[0] == '\0'; i++)
        ret = take_first(c, l, s, number, seq, session, err);
    return ret == -EBUSY && err->msg[0] == '\0'
               ? err_set(err, ret, "other kvnodes want to use it as well")
               : ret;
}

/* --- a session after the first -------------------------------------------------------------- */

/*
 * There will be no session any more: data was lost, or another process has taken over. A loss is
 * noted at once, because this process may be killed before it has stopped by itself. (The script
 * has noted it in Redis, too, for the directory's disk may be full.)
 */
static int ended(struct redis_claim *c, const struct redis_reply *r, struct err *err)
{
    struct span text = redis_reply_bytes(r);
    int ret;

    c->taken_over = redis_reply_is_error(r, "KVFSTAKEN");
    if (c->taken_over)
        return err_set(err, -EBADMSG, "another kvnode has taken over what this node keeps in it");
    ret = note_own(c, REDIS_NOTE_LOST);
    if (ret < 0)
        log_event(EVENT_REDIS_LOSS_NOT_NOTED, "error=%s", log_text(strerror(-ret)));
    return err_set(err, -EBADMSG, "it has lost what it had acknowledged: %.*s",
                   text.len > 9 ? (int)text.len - 9 : 0, (const char *)text.data + 9);
}

static int take_again(struct redis_claim *c, struct redis_link *l, const struct redis_info *s,
                      uint64_t number, uint64_t *seq, char session[REDIS_SESSION_LEN],
                      struct err *err)
{
    char token[20], no[24], least[24];
    struct redis_reply *r;
    int ret;

    (void)snprintf(token, sizeof(token), "%016" PRIx64, c->token);
    (void)snprintf(no, sizeof(no), "%" PRIu64, number);
    (void)snprintf(least, sizeof(least), "%" PRIu64, *seq);
    (void)snprintf(session, REDIS_SESSION_LEN, "%s:%s", token, no);
    {
        const struct span args[] = {span_str(token), span_str(no), span_str(least),
                                    span_str(s->run_id)};

        ret = eval(l, REDIS_AGAIN, args, sizeof(args) / sizeof(args[0]), &r, err);
    }
    if (ret < 0)
        return ret;
    if (redis_reply_is_error(r, "KVFSLOST") || redis_reply_is_error(r, "KVFSTAKEN"))
        ret = ended(c, r, err);
    else if (redis_reply_kind(r) != REDIS_LIST)
        ret = redis_reply_errno(r, err);
    else
        note_begun(c, r, number, s, seq);
    redis_reply_free(r);
    return ret;
}

/*
 * Returns whether Redis has a whole log. A log that was switched on (CONFIG SET appendonly yes)
 * begins with a copy of all data. Until that is complete nothing is durable, whatever appendfsync
 * says. (Later copies replace a log that is whole.)
 */
static bool note_log(struct redis_claim *c, const struct redis_info *s)
{
    bool logs;

    pthread_mutex_lock(&c->lock);
    if (s->aof_off)
        c->logs = false;
    else if (!s->rewriting)
        c->logs = true;
    logs = c->logs;
    pthread_mutex_unlock(&c->lock);
    return logs;
}

int redis_claim_begin(void *arg, struct redis_link *l, uint64_t number, uint64_t *seq,
                      char session[REDIS_SESSION_LEN], struct err *err)
{
    struct redis_claim *c = arg;
    struct redis_info s;
    int ret = redis_info_ask(l, &s, err);

    bool logs = ret == 0 && note_log(c, &s);

    if (ret == 0)
        ret = redis_info_check(&s, c->mode, &c->unverified_told, err);
    if (ret == 0 && c->is_secured)
        ret = redis_privacy_check(c->url, &s, err);
    if (ret == 0 && c->is_secured)
        ret = redis_privacy_check_users(l, c->url, &s, err);
    if (ret < 0)
        return ret;
    if (!logs && c->mode != STORE_FSYNC_NEVER)
        return err_set(err, -EAGAIN,
                       "its log is only being begun, and keeps nothing until it is "
                       "whole");
    return c->begun ? take_again(c, l, &s, number, seq, session, err)
                    : take_at_last(c, l, &s, number, seq, session, err);
}

/* --- the rest ------------------------------------------------------------------------------- */

bool redis_claim_fresh(const struct redis_claim *c)
{
    return c->fresh;
}

bool redis_claim_distrusted(const struct redis_claim *c)
{
    return c->distrusted;
}

uint64_t redis_claim_features(const struct redis_claim *c)
{
    return c->features;
}

bool redis_claim_taken(const struct redis_claim *c)
{
    return c->taken_over;
}

uint64_t redis_claim_token(const struct redis_claim *c)
{
    return c->token;
}

uint64_t redis_claim_keys(struct redis_claim *c, uint64_t *number)
{
    uint64_t n;

    pthread_mutex_lock(&c->lock);
    n = c->n_keys;
    *number = c->number;
    pthread_mutex_unlock(&c->lock);
    return n;
}

struct redis_memory redis_claim_memory(struct redis_claim *c)
{
    struct redis_memory m;

    pthread_mutex_lock(&c->lock);
    m = c->memory;
    pthread_mutex_unlock(&c->lock);
    return m;
}

struct redis_disk *redis_claim_disk(struct redis_claim *c)
{
    return &c->disk;
}

/* Redis rewrites its log only when that has grown, which it cannot on a full disk. */
static int ask_for_rewrite(struct redis_link *l, struct err *err)
{
    struct redis_reply *r = NULL;
    int ret = redis_link_add_text(l, "BGREWRITEAOF", NULL);

    ret = ret < 0 ? err_set(err, ret, "no memory") : redis_link_next(l, &r, err);
    redis_reply_free(r); /* after a refusal the node stays full, which its status shows */
    return ret;
}

int redis_claim_look(struct redis_claim *c, struct redis_link *l, struct err *err)
{
    bool told = true; /* it was logged when the session began */
    struct redis_info s;
    int ret = redis_info_ask(l, &s, err);

    if (ret < 0)
        return ret;
    (void)note_log(c, &s);
    pthread_mutex_lock(&c->lock);
    c->memory = s.memory;
    pthread_mutex_unlock(&c->lock);
    if (redis_disk_note(&c->disk, &s))
        ret = ask_for_rewrite(l, err);
    /* It may have no connection to spare for this check, which then waits for the next look. */
    if (ret == 0 && c->is_secured && redis_privacy_check(c->url, &s, err) == -EACCES)
        ret = -EACCES;
    if (ret == 0 && c->is_secured)
        ret = redis_privacy_check_users(l, c->url, &s, err);
    return ret < 0 ? ret : redis_info_check(&s, c->mode, &told, err);
}

int redis_claim_trust(struct redis_claim *c)
{
    return note_own(c, REDIS_NOTE_OPEN);
}

int redis_claim_leave(struct redis_claim *c)
{
    struct redis_note n = {0};
    int err = redis_note_read(c->dir, &n);

    /* What was condemned meanwhile stays condemned. */
    if (err < 0 || !c->begun || n.state != REDIS_NOTE_OPEN)
        return err;
    return note_own(c, REDIS_NOTE_CLOSED);
}

int redis_claim_condemn(const char *dir, struct err *err)
{
    struct redis_note n = {0};
    int ret = redis_note_read(dir, &n);

    if (ret == 0 && n.state != REDIS_NOTE_NONE) {
        n.state = REDIS_NOTE_LOST;
        ret = redis_note_write(dir, &n, NULL);
    }
    return ret < 0 ? err_set(err, ret, "%s/redis: %s", dir, strerror(-ret)) : 0;
}

int redis_claim_new(const struct store_redis_opts *opts, const char *dir, const char *node_id,
                    struct redis_claim **out, struct err *err)
{
    struct redis_claim *c = calloc(1, sizeof(*c));

    if (c == NULL)
        return err_set(err, -ENOMEM, "no memory");
    c->dir = dir;
    c->node_id = node_id;
    c->url = opts->url;
    c->mode = opts->mode;
    c->is_secured = opts->is_secured;
    c->shows_ms = opts->shows_ms != 0 ? opts->shows_ms : SHOWS_MS;
    c->stopped = opts->stopped;
    c->note_fd = -1;
    pthread_mutex_init(&c->lock, NULL);
    pthread_mutex_init(&c->note_lock, NULL);
    redis_disk_init(&c->disk);
    *out = c;
    return 0;
}

void redis_claim_free(struct redis_claim *c)
{
    if (c == NULL)
        return;
    if (c->note_fd >= 0)
        close(c->note_fd);
    redis_disk_fini(&c->disk);
    pthread_mutex_destroy(&c->note_lock);
    pthread_mutex_destroy(&c->lock);
    free(c);
}
