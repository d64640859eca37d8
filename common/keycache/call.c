/*
 * call.c - a call that memory could not answer. It tries again after each load, and after each
 * batch if it lacks room. Otherwise it bypasses the cache: it waits for the changes that must come
 * before it, and goes to the cluster. No change of its keys is deferred meanwhile.
 */
#include "common/keycache/impl.h"

#include "common/base/minmax.h"
#include "common/base/transition.h"
#include "common/client/register/seals.h"
#include "common/client/round/job.h"

#define LOADS_MAX 3U /* two keys, and a value; more would not be cached either */

enum call_kind {
    CALL_READ,
    CALL_LIST,
    CALL_WRITE,
    CALL_RENAME,
    CALL_LINK,
    CALL_MOVE,
    CALL_BARRIER
};

enum call_phase {
    CALL_TRYING,
    CALL_DRAINING, /* until the batch `serial` is stored */
    CALL_BYPASSING,
    CALL_DONE, /* it has its result */
};

static const unsigned phases[] = {
    [CALL_TRYING] = TO(CALL_DRAINING) | TO(CALL_DONE),
    [CALL_DRAINING] = TO(CALL_BYPASSING) | TO(CALL_DONE),
    [CALL_BYPASSING] = TO(CALL_DONE),
    [CALL_DONE] = TO(CALL_DRAINING), /* a change has overtaken a read */
};

struct keycall {
    struct job job;
    struct keycache *kc;
    enum call_kind kind;
    enum call_phase phase;
    struct span keys[2]; /* the second may be the same */
    union {
        struct read_args read;
        struct list_args list;
        struct write_args write;
        struct rename_args rename;
        struct link_args link;
        struct move_args move;
        bool reports; /* a barrier does, of conflicts and losses */
    } args;
    union {
        struct read_result read;
        struct list_result list;
        struct write_result write;
    } res;
    union {
        read_done_fn *read;
        list_done_fn *list;
        write_done_fn *write;
        op_done_fn *op;
    } done;
    void *arg;

    unsigned n_loads;
    struct buf marker; /* that must be sealed before the bypass; or empty */
    uint64_t serial;
    uint64_t begun; /* its bypass, see load_begin() */
    struct direct_move move;
    struct list waiting, bypassing;
};

static bool is_change(const struct keycall *call)
{
    return call->kind >= CALL_WRITE && call->kind <= CALL_MOVE;
}

/* --- the order of calls --- */

bool calls_are_bypassing(const struct keycache *kc, struct span key)
{
    for (struct list *l = kc->bypassing.next; l != &kc->bypassing; l = l->next) {
        const struct keycall *call = container_of(l, struct keycall, bypassing);

        for (unsigned i = 0; i < 2; i++) {
            struct span other = call->keys[i];

            if (span_eq(key, other) || (key_is_marker(key) && span_has_prefix(other, key)) ||
                (call->kind == CALL_MOVE && span_has_prefix(key, other)))
                return true;
        }
    }
    return false;
}

bool calls_are_moving(const struct keycache *kc, struct span key, bool is_listed)
{
    for (struct list *l = kc->bypassing.next; l != &kc->bypassing; l = l->next) {
        const struct keycall *call = container_of(l, struct keycall, bypassing);

        if (call->kind != CALL_MOVE || call->phase != CALL_BYPASSING)
            continue;
        for (unsigned i = 0; i < 2; i++) {
            struct span marker = call->keys[i], name = span_of(marker.data, marker.len - 1);

            if (span_has_prefix(key, marker) || span_eq(key, is_listed ? key_parent(name) : name))
                return true;
        }
    }
    return false;
}

/* True if unstored changes would be missing in what the cluster answers to a read or listing. */
static bool is_behind(const struct keycall *call)
{
    struct span key = call->keys[0];
    uint8_t prefix[KEY_LEN_MAX + 1];

    if (call->kind == CALL_LIST) {
        while (key.len > 0 && !key_is_marker(key))
            key.len--;
        return keycache_has_changes(call->kc, key, true);
    }
    if (keycache_has_changes(call->kc, key, false) ||
        keycache_has_changes(call->kc, buf_span(&call->res.read.moved_to), false))
        return true;
    if (!call->args.read.peek || key.len > KEY_LEN_MAX)
        return false;
    memcpy(prefix, key.data, key.len);
    prefix[key.len] = '/';
    /* What is deferred in a delegation neither makes nor removes the directory itself. */
    return keycache_has_changes(call->kc, span_of(prefix, key.len + 1),
                                delegations_cover(call->kc, key, FOR_READING) != 0);
}

static void wait_for(struct keycall *call, uint64_t serial)
{
    assert(serial > call->kc->stored_serial && serial <= call->kc->last_serial);
    list_insert(&call->kc->waiting, &call->waiting);
    batches_hurry(call->kc, serial);
    if (call->kind == CALL_WRITE && call->args.write.timeout_ms != 0)
        op_wake_at(&call->job.op, call->job.op.began_us + 1000ULL * call->args.write.timeout_ms);
}

/*
 * Each retry of a stalled batch has a whole timeout, of which a write's caller may have used a
 * part. While a quorum responds, the batch may only be large, and the write goes on waiting.
 */
static void end_wait_if_stalled(struct keycall *call)
{
    struct keycache *kc = call->kc;
    struct err why;
    int err;

    pthread_mutex_lock(&kc->lock);
    err = kc->status.err;
    why = kc->status.why;
    pthread_mutex_unlock(&kc->lock);
    if (err == -EHOSTDOWN && !client_quorum_is_fit(call->job.op.c, call->keys[0]))
        job_resume(call, err, &why);
}

void calls_resume(struct keycache *kc, int err, const struct err *why)
{
    while (!list_empty(&kc->waiting)) {
        struct keycall *call = container_of(kc->waiting.next, struct keycall, waiting);

        list_remove(&call->waiting);
        if (err == 0) {
            job_yield(&call->job);
        } else {
            call->job.why = *why;
            op_fail_soon(&call->job.op, err);
        }
    }
}

/* What a write does is not known before its edit runs, but one that can resume commits data. */
void calls_fail_removals(struct keycache *kc)
{
    for (struct list *l = kc->waiting.next, *next; l != &kc->waiting; l = next) {
        struct keycall *call = container_of(l, struct keycall, waiting);

        next = l->next;
        if (call->kind == CALL_RENAME ||
            (call->kind == CALL_WRITE && call->args.write.resume == NULL)) {
            list_remove(l);
            op_fail_soon(&call->job.op,
                         err_set(&call->job.why, -EIO, "earlier changes were discarded"));
        }
    }
}

/* --- loading --- */

static void on_key_loaded(void *arg, struct read_result *res)
{
    struct keycall *call = arg;

    if (read_error_is_of_value(res->err))
        call->n_loads = LOADS_MAX;
    job_resume(call, read_error_is_of_value(res->err) ? 0 : res->err, &res->why);
}

static void on_listing_loaded(void *arg, struct list_result *res)
{
    struct keycall *call = arg;

    call->n_loads = LOADS_MAX;
    job_resume(call, res->err, &res->why);
}

/* A large value would cost a whole chunk, which only a reader has use for. */
static bool wants_value(const struct keycall *call, struct span key)
{
    enum knowledge known;
    const struct trie_node *n = trie_find(call->kc, key, &known);

    if (call->kind == CALL_READ)
        return call->args.read.want_value;
    return n == NULL || known != KNOWN_ENTRY || n->entry->size <= INLINE_VALUE_MAX;
}

/* Unlocks. */
static struct op *start_load(struct keycall *call, struct need need)
{
    struct keycache *kc = call->kc;
    struct list_args list = {.prefix = need.key, .delimiter = true, .limit = LIST_LIMIT_MAX};
    struct read_args read = {.key = need.key,
                             .want_value = wants_value(call, need.key),
                             .peek = call->kind == CALL_READ && call->args.read.peek};

    trie_unlock(kc);
    call->n_loads++;
    if (need.kind == NEED_LISTING)
        return load_listing(kc, call->job.op.c, &list, on_listing_loaded, call);
    read.length = read.want_value ? CACHED_VALUE_MAX : 0;
    load_ahead(kc, call->job.op.c, &read);
    return load_key(kc, call->job.op.c, &read, on_key_loaded, call);
}

/* --- sealing --- */

/*
 * On an exclusive mount, the previous holder's last mkdir could still arrive and hide a new file. A
 * batch prevents that by sealing the marker of the name, and so must a creation that bypasses the
 * cache.
 */
static void plan_seal(struct keycall *call)
{
    struct span key = call->keys[1];
    enum knowledge known;
    const struct trie_node *n = trie_find(call->kc, key, &known);
    const struct record *rec = node_record(n, known);

    if (rec == NULL || record_is_live(rec) || key_is_marker(key) || key.len >= KEY_LEN_MAX ||
        seals_found_name_absent(call->job.op.c->opts.seals, key))
        return;
    buf_add_span(&call->marker, key);
    buf_u8(&call->marker, '/');
    if (call->marker.err == 0 &&
        seals_cover(call->job.op.c->opts.seals, buf_span(&call->marker), UINT64_MAX))
        buf_fini(&call->marker);
}

static void on_sealed(void *arg, struct read_result *res)
{
    struct keycall *call = arg;

    buf_fini(&call->marker);
    job_resume(call, res->err == 0 && record_is_live(&res->rec.rec) ? -EEXIST : res->err,
               &res->why);
}

static struct op *start_seal(struct keycall *call)
{
    struct read_args args = {.key = buf_span(&call->marker), .seals_absent_marker = true};

    return call->marker.err < 0 ? NULL : load_key(call->kc, call->job.op.c, &args, on_sealed, call);
}

/* --- bypassing the cache --- */

static void on_read(void *arg, struct read_result *res)
{
    struct keycall *call = arg;
    struct keycache *kc = call->kc;

    call->res.read = *res;
    *res = (struct read_result){0};
    TRANSITION(phases, call->phase, CALL_DONE);
    pthread_mutex_lock(&kc->lock);
    /* A provisional version is lower than the stored one of an older state, which must not show. */
    if (call->res.read.err == 0 && list_empty(&call->bypassing) && is_behind(call)) {
        read_result_fini(&call->res.read);
        call->res.read = (struct read_result){0};
        TRANSITION(phases, call->phase, CALL_DRAINING);
        call->serial = kc->last_serial;
        list_insert(&kc->bypassing, &call->bypassing);
    }
    trie_unlock(kc);
    job_resume(call, 0, NULL);
}

static void on_listed(void *arg, struct list_result *res)
{
    struct keycall *call = arg;

    call->res.list = *res;
    *res = (struct list_result){0};
    TRANSITION(phases, call->phase, CALL_DONE);
    job_resume(call, 0, NULL);
}

static void on_written(void *arg, struct write_result *res)
{
    struct keycall *call = arg;
    struct keycache *kc = call->kc;

    pthread_mutex_lock(&kc->lock);
    if (call->kind != CALL_WRITE)
        trie_doubt(kc, call->keys[0], BALLOT_NONE);
    if (call->kind == CALL_RENAME && res->same_file)
        trie_doubt(kc, call->keys[1], BALLOT_NONE);
    else
        load_written(kc, call->keys[1], res, call->begun);
    trie_unlock(kc);
    write_result_take(&call->res.write, res);
    TRANSITION(phases, call->phase, CALL_DONE);
    job_resume(call, 0, NULL);
}

static void on_moved(void *arg, int err, const struct err *why)
{
    struct keycall *call = arg;

    pthread_mutex_lock(&call->kc->lock);
    load_moved(call->kc, &call->args.move, call->move, err);
    TRANSITION(phases, call->phase, CALL_DONE);
    trie_unlock(call->kc);
    job_resume(call, err, why);
}

static struct op *start_move(struct keycall *call)
{
    struct keycache *kc = call->kc;
    struct op *op;

    pthread_mutex_lock(&kc->lock);
    call->move = load_begin_move(kc, &call->args.move);
    op = client_move(call->move.begun != 0 ? kc->opts.client : call->job.op.c, &call->args.move,
                     on_moved, call);
    if (op == NULL)
        load_moved(kc, &call->args.move, call->move, -ENOMEM);
    trie_unlock(kc);
    return op;
}

static struct op *start_bypass(struct keycall *call)
{
    struct keycache *kc = call->kc;
    struct client *c = call->job.op.c;

    if (call->marker.len > 0 || call->marker.err < 0)
        return start_seal(call);
    switch (call->kind) {
    case CALL_READ:
        if (view_may_answer(kc, &call->args.read))
            load_ahead(kc, c, &call->args.read);
        return load_key(kc, c, &call->args.read, on_read, call);
    case CALL_LIST:
        return load_listing(kc, c, &call->args.list, on_listed, call);
    case CALL_WRITE:
        return client_write(c, &call->args.write, on_written, call);
    case CALL_RENAME:
        return client_rename(c, &call->args.rename, on_written, call);
    case CALL_LINK:
        return client_link(c, &call->args.link, on_written, call);
    case CALL_MOVE:
        return start_move(call);
    case CALL_BARRIER:
        break;
    }
    return NULL;
}

static int end_barrier(struct keycall *call)
{
    struct keycache *kc = call->kc;
    int err = call->args.reports ? kc->unreported : 0;

    kc->status.n_barriers++;
    if (err == 0)
        return 0;
    kc->unreported = 0;
    return err_set(&call->job.why, err, "%s",
                   err == -ESTALE ? "another client has changed the same files"
                                  : "earlier changes were discarded");
}

/* --- the job --- */

/* A large file with changes can be read once its base has a lease, which only the loop can take. */
static struct need try_read(struct keycall *call)
{
    enum knowledge known;
    struct trie_node *n = trie_find(call->kc, call->keys[0], &known);

    if (n != NULL && call->args.read.accepts_patched)
        value_lease_base(call->kc, n);
    return view_read(call->kc, &call->args.read, &call->res.read);
}

static struct need try_memory(struct keycall *call)
{
    struct keycache *kc = call->kc;

    switch (call->kind) {
    case CALL_READ:
        return try_read(call);
    case CALL_LIST:
        return view_list(kc, &call->args.list, &call->res.list);
    case CALL_WRITE:
        return change_write(kc, &call->args.write, &call->res.write);
    case CALL_RENAME:
        return change_rename(kc, &call->args.rename, &call->res.write);
    case CALL_LINK:
        return change_link(kc, &call->args.link, &call->res.write);
    case CALL_MOVE:
        return change_move(kc, &call->args.move);
    case CALL_BARRIER:
        break;
    }
    return NEED(CLUSTER);
}

/* Until a move is stored, the cluster has its keys under their old names. */
static struct need find_need(struct keycall *call)
{
    struct keycache *kc = call->kc;
    struct need need = try_memory(call);
    bool loads = need.kind == NEED_KEY || need.kind == NEED_LISTING;

    if (need.kind == NEED_NOTHING || call->kind == CALL_BARRIER)
        return need;
    if (moves_in_the_way(kc, call->keys[0]) != 0 || moves_in_the_way(kc, call->keys[1]) != 0)
        return NEED(PROGRESS);
    if (loads && (call->n_loads >= LOADS_MAX || !kc->live || !(is_change(call) || is_behind(call))))
        return NEED(CLUSTER);
    return need;
}

/* Path walks, and reads that follow the feed, say nothing about where programs work. */
static void note_miss(struct keycall *call)
{
    struct span key = call->keys[1];

    if (is_change(call))
        delegations_warm(call->kc, key_parent(key), FOR_CHANGING);
    else if (call->kind == CALL_LIST ? !call->args.list.is_passive
                                     : call->kind == CALL_READ && !call->args.read.peek &&
                                           !call->args.read.is_passive && !key_is_marker(key))
        delegations_warm(call->kc, key_is_marker(key) ? key : key_parent(key), FOR_READING);
}

static void begin_bypass(struct keycall *call)
{
    struct keycache *kc = call->kc;
    bool is_ordered = call->kind >= CALL_WRITE || is_behind(call);

    TRANSITION(phases, call->phase, CALL_DRAINING);
    call->serial = is_ordered ? kc->last_serial : 0;
    if (kc->opts.defers_changes)
        note_miss(call);
    if (is_change(call) && call->job.op.c->opts.seals != NULL)
        plan_seal(call);
    if (is_ordered && call->kind != CALL_LIST && call->kind != CALL_BARRIER)
        list_insert(&kc->bypassing, &call->bypassing);
}

static void call_step(struct job *job)
{
    struct keycall *call = (struct keycall *)job;
    struct keycache *kc = call->kc;
    struct need need = NEED(CLUSTER);
    int err = 0;

    if (!list_empty(&call->waiting)) { /* its own timeout has woken it */
        end_wait_if_stalled(call);
        return;
    }
    pthread_mutex_lock(&kc->lock);
    if (call->phase == CALL_TRYING)
        need = find_need(call);
    if (need.kind == NEED_KEY || need.kind == NEED_LISTING) {
        job_await(job, start_load(call, need));
        return;
    }
    if (call->phase == CALL_TRYING && need.kind == NEED_CLUSTER)
        begin_bypass(call);
    if (need.kind == NEED_NOTHING) {
        TRANSITION(phases, call->phase, CALL_DONE);
    } else if (call->phase != CALL_DONE && is_change(call) && kc->refusal < 0) {
        err = err_set(&job->why, kc->refusal, "%s", kc->refusal_why.msg);
    } else if (need.kind == NEED_PROGRESS) {
        wait_for(call, kc->stored_serial + 1);
    } else if (call->phase == CALL_DRAINING && kc->stored_serial < call->serial) {
        wait_for(call, call->serial);
    } else if (call->kind == CALL_BARRIER) {
        err = end_barrier(call);
        TRANSITION(phases, call->phase, CALL_DONE);
    } else if (call->phase == CALL_DRAINING) {
        TRANSITION(phases, call->phase, CALL_BYPASSING);
        call->begun = load_begin(kc);
    }
    trie_unlock(kc);
    if (err < 0 || call->phase == CALL_DONE)
        job_finish(job, err);
    else if (call->phase == CALL_BYPASSING)
        job_await(job, start_bypass(call));
}

static void call_finish(struct job *job, int err)
{
    struct keycall *call = (struct keycall *)job;
    bool has_result = call->phase == CALL_DONE;

    pthread_mutex_lock(&call->kc->lock);
    list_remove(&call->waiting);
    list_remove(&call->bypassing);
    pthread_mutex_unlock(&call->kc->lock);
    buf_fini(&call->marker);
    if (call->kind == CALL_READ) {
        if (!has_result)
            call->res.read = (struct read_result){.err = err, .why = job->why};
        call->done.read(call->arg, &call->res.read);
        read_result_fini(&call->res.read);
    } else if (call->kind == CALL_LIST) {
        if (!has_result)
            call->res.list = (struct list_result){.err = err, .why = job->why};
        call->done.list(call->arg, &call->res.list);
        list_result_fini(&call->res.list);
    } else if (call->kind == CALL_MOVE || call->kind == CALL_BARRIER) {
        call->done.op(call->arg, err, &job->why);
    } else {
        const struct write_resume *resume =
            call->kind == CALL_WRITE ? call->args.write.resume : NULL;

        if (!has_result)
            call->res.write = (struct write_result){
                .err = err, .why = job->why, .certain = !resume || !write_resume_has_begun(resume)};
        call->done.write(call->arg, &call->res.write);
        write_result_fini(&call->res.write);
    }
}

static struct op *call_start(struct keycache *kc, struct client *c, const struct keycall *init)
{
    static const struct job_type type = {sizeof(*init), OP_OF_KEY, call_step, call_finish};
    struct keycall *call = job_new_untimed(&type, c, (struct span){0}, NULL, NULL);

    if (call == NULL)
        return NULL;
    call->kc = kc;
    call->kind = init->kind;
    memcpy(call->keys, init->keys, sizeof(call->keys));
    call->args = init->args;
    call->done = init->done;
    call->arg = init->arg;
    list_init(&call->waiting);
    list_init(&call->bypassing);
    return &call->job.op;
}

/* The renewal of a lease must not wait for batches, which may be waiting for that renewal. */
static bool bypasses_cache(enum call_kind kind, struct span key)
{
    return key_is_internal(key) && (kind <= CALL_LIST || key_class_of(key) != KEY_HOME);
}

/* Defines keycache_NAME(). Its keys are the fields `first` and `second` of the arguments. */
#define CALL(name, call_kind, result, first, second)                                               \
    struct op *keycache_##name(struct keycache *kc, struct client *c,                              \
                               const struct name##_args *args, result##_done_fn *done, void *arg)  \
    {                                                                                              \
        if (bypasses_cache(call_kind, args->first))                                                \
            return client_##name(c, args, done, arg);                                              \
        return call_start(kc, c,                                                                   \
                          &(struct keycall){.kind = (call_kind),                                   \
                                            .keys = {args->first, args->second},                   \
                                            .args.name = *args,                                    \
                                            .done.result = done,                                   \
                                            .arg = arg});                                          \
    }

CALL(read, CALL_READ, read, key, key)
CALL(list, CALL_LIST, list, prefix, prefix)
CALL(write, CALL_WRITE, write, key, key)
CALL(rename, CALL_RENAME, write, from, to)
CALL(link, CALL_LINK, write, from, to)
CALL(move, CALL_MOVE, op, from, to)

struct op *keycache_barrier(struct keycache *kc, struct client *c, op_done_fn *done, void *arg)
{
    struct keycall call = {.kind = CALL_BARRIER, .args.reports = true, .done.op = done, .arg = arg};

    return call_start(kc, c, &call);
}

struct op *keycache_drain(struct keycache *kc, struct client *c, op_done_fn *done, void *arg)
{
    return call_start(kc, c, &(struct keycall){.kind = CALL_BARRIER, .done.op = done, .arg = arg});
}
