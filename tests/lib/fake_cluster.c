/* fake_cluster.c - cluster.h in memory, for tests of the mount's core. */
#include "tests/lib/fake_cluster.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/client/round/health.h"
#include "common/cluster/cluster_usage.h"
#include "common/proto/keypath.h"
#include "common/proto/rename_note.h"
#include "tests/lib/fake_pinned.h"

struct item {
    struct buf key;
    struct record_copy rec;
    struct value value;
};

struct waiter {
    bool interrupted;
};

struct cluster {
    pthread_mutex_t lock; /* all but `delayed` */
    struct config *cfg;
    struct membership *membership;
    struct health *health;
    struct item *items; /* in key order, with tombstones */
    size_t n, cap;
    uint64_t counter;
    uint64_t n_bytes, n_sent;
    unsigned n_calls, fail_at;
    int fail_err;
    bool fail_on, fail_applied;
    bool settle_reads, followed;
    unsigned meddle_at; /* which call */
    const char *meddle_key, *meddle_value;
    void (*meanwhile)(void *arg);
    void *meanwhile_arg;
    void (*after_read)(void *arg);
    void *after_read_arg;
    bool supersedes;
    const char *superseding; /* NULL: a deletion */
    bool holds;
    struct write_result held;
    write_done_fn *held_done;
    void *held_arg;
    unsigned before_at; /* which call */
    void (*before)(void *arg);
    void *before_arg;
    pthread_mutex_t delayed_lock;
    struct list delayed; /* struct delayed_job, by arm.link */
};

struct cluster *fake_cluster_new(uint64_t max_value_size)
{
    struct cluster *c = calloc(1, sizeof(*c));
    struct buf text = {0};
    struct err err = {0};

    assert(c != NULL);
    buf_addf(&text,
             "{\"nodes\":[{\"id\":\"a\",\"addr\":\"localhost:1\"}],\"replication_factor\":1,"
             "\"max_value_size\":%llu}",
             (unsigned long long)max_value_size);
    assert(config_parse("fake.json", buf_span(&text), &c->cfg, &err) == 0);
    assert(membership_new(c->cfg->layout, &c->membership) == 0);
    assert(health_new(c->membership, &c->health) == 0);
    buf_fini(&text);
    pthread_mutex_init(&c->lock, NULL);
    pthread_mutex_init(&c->delayed_lock, NULL);
    list_init(&c->delayed);
    fake_cluster_heal(c);
    return c;
}

void fake_cluster_upgrade(struct cluster *c, unsigned format)
{
    health_pin_cluster(c->health, 1);
    health_note_format(c->health, 1, format);
}

void fake_cluster_free(struct cluster *c)
{
    for (size_t i = 0; i < c->n; i++) {
        buf_fini(&c->items[i].key);
        record_copy_fini(&c->items[i].rec);
        value_fini(&c->items[i].value);
    }
    free(c->items);
    config_free(c->cfg);
    health_free(c->health);
    membership_free(c->membership);
    pthread_mutex_destroy(&c->delayed_lock);
    pthread_mutex_destroy(&c->lock);
    free(c);
}

/* --- items ------------------------------------------------------------------------------------ */

/* Returns the first index whose key is not less than `key`. */
static size_t position(const struct cluster *c, struct span key)
{
    size_t i = 0;

    while (i < c->n && span_cmp(buf_span(&c->items[i].key), key) < 0)
        i++;
    return i;
}

static struct item *find(struct cluster *c, struct span key)
{
    size_t i = position(c, key);

    return i < c->n && span_eq(buf_span(&c->items[i].key), key) ? &c->items[i] : NULL;
}

static struct item *find_or_add(struct cluster *c, struct span key)
{
    struct item *it = find(c, key);
    size_t i = position(c, key);

    if (it != NULL)
        return it;
    if (c->n == c->cap) {
        c->cap = c->cap > 0 ? 2 * c->cap : 64;
        c->items = realloc(c->items, c->cap * sizeof(*c->items));
        assert(c->items != NULL);
    }
    memmove(&c->items[i + 1], &c->items[i], (c->n - i) * sizeof(*c->items));
    c->n++;
    c->items[i] = (struct item){0};
    buf_add_span(&c->items[i].key, key);
    return &c->items[i];
}

/* Returns the id of the write. */
static uint64_t store(struct cluster *c, struct span key, struct draft *d, struct value old)
{
    struct buf sums = {0};
    struct record rec = d->rec;
    struct value value = d->patch != NULL ? fake_pinned_patch(d->patch, old, &c->n_sent)
                                          : value_ref(d->same_value ? old : d->value);
    struct record_copy copy = {0};
    struct item *it = find_or_add(c, key);

    record_sums(&sums, value_span(value));
    rec.version = (struct ballot){++c->counter, 1, 0};
    if (record_is_live(&rec) && (d->replaces || rec.generation == 0))
        rec.generation = trace_generation(&(struct write_trace){.id = c->counter});
    rec.seq = it->rec.rec.seq + 1;
    rec.n_recent = it->rec.rec.n_recent;
    memcpy(rec.recent, it->rec.rec.recent, sizeof(rec.recent));
    memmove(&rec.recent[1], &rec.recent[0], (RECENT_MAX - 1) * sizeof(rec.recent[0]));
    rec.recent[0] = c->counter;
    rec.n_recent += rec.n_recent < RECENT_MAX;
    rec.size = value.len;
    rec.notes = d->notes != NULL ? buf_span(d->notes) : it->rec.rec.notes;
    rec.sums = buf_span(&sums);
    assert(record_copy(&rec, &copy) == 0);
    record_copy_fini(&it->rec);
    value_fini(&it->value);
    it->rec = copy;
    it->value = value;
    buf_fini(&sums);
    return rec.recent[0];
}

bool fake_cluster_get(struct cluster *c, const char *key, struct span *value)
{
    struct item *it = find(c, span_str(key));

    if (it == NULL || !record_is_live(&it->rec.rec))
        return false;
    if (value != NULL)
        *value = value_span(it->value);
    return true;
}

static void put_span(struct cluster *c, struct span key, struct span value, uint32_t mode)
{
    struct draft d = {.rec.mode = mode};

    assert(value_copy(value, &d.value) == 0);
    store(c, key, &d, (struct value){0});
    value_fini(&d.value);
}

static void delete_span(struct cluster *c, struct span key)
{
    struct draft d = {.rec.flags = RECORD_TOMBSTONE};

    store(c, key, &d, (struct value){0});
}

/* Like a PUT, this keeps the file's attributes. */
static void overwrite(struct cluster *c, struct span key, struct span value)
{
    const struct record *cur = &find(c, key)->rec.rec;
    struct draft d = {.rec = {.mode = cur->mode, .rdev = cur->rdev}, .replaces = true};

    assert(value_copy(value, &d.value) == 0);
    store(c, key, &d, (struct value){0});
    value_fini(&d.value);
}

static void supersede(struct cluster *c, struct span key, struct write_result *out)
{
    c->supersedes = false;
    if (c->superseding != NULL)
        overwrite(c, key, span_str(c->superseding));
    else
        delete_span(c, key);
    out->rec_is = WRITE_SUPERSEDED;
}

/* These take the lock, since other threads may be at work. */
void fake_cluster_put(struct cluster *c, const char *key, const char *text)
{
    pthread_mutex_lock(&c->lock);
    put_span(c, span_str(key), span_str(text), 0);
    pthread_mutex_unlock(&c->lock);
}

void fake_cluster_update(struct cluster *c, const char *key, const char *text)
{
    struct draft d = {0};

    pthread_mutex_lock(&c->lock);
    d.rec = find(c, span_str(key))->rec.rec;
    assert(value_copy(span_str(text), &d.value) == 0);
    store(c, span_str(key), &d, (struct value){0});
    pthread_mutex_unlock(&c->lock);
    value_fini(&d.value);
}

void fake_cluster_link(struct cluster *c, const char *key, const char *target)
{
    pthread_mutex_lock(&c->lock);
    put_span(c, span_str(key), span_str(target), S_IFLNK | 0777);
    pthread_mutex_unlock(&c->lock);
}

void fake_cluster_delete(struct cluster *c, const char *key)
{
    pthread_mutex_lock(&c->lock);
    delete_span(c, span_str(key));
    pthread_mutex_unlock(&c->lock);
}

static void keep_forwards(struct buf *out, const struct item *it, uint64_t but_of)
{
    struct note n;

    if (it == NULL)
        return;
    for (struct cursor at = cursor_of(it->rec.rec.notes); note_next(&at, &n);)
        if (n.file != but_of)
            note_add(out, &n);
}

/* rec: the attributes under the new name. */
static void move_locked(struct cluster *c, struct span from, struct span to, struct record rec)
{
    struct buf notes = {0}, kept = {0};
    struct draft moved = {.rec = rec, .same_value = true, .notes = &kept};
    struct draft left = {.rec.flags = RECORD_TOMBSTONE, .notes = &notes};

    /* The file must not meet its own forward when it is deleted under its new name. */
    keep_forwards(&kept, find(c, to), record_file_id(&rec));
    note_add(&notes, &(struct note){.kind = NOTE_FORWARD, .file = record_file_id(&rec), .key = to});
    keep_forwards(&notes, find(c, from), record_file_id(&rec));
    store(c, to, &moved, find(c, from)->value);
    store(c, from, &left, (struct value){0});
    buf_fini(&notes);
    buf_fini(&kept);
}

void fake_cluster_move(struct cluster *c, const char *from, const char *to)
{
    pthread_mutex_lock(&c->lock);
    move_locked(c, span_str(from), span_str(to), find(c, span_str(from))->rec.rec);
    pthread_mutex_unlock(&c->lock);
}

unsigned fake_cluster_n_live(struct cluster *c)
{
    unsigned n = 0;

    for (size_t i = 0; i < c->n; i++)
        n += record_is_live(&c->items[i].rec.rec);
    return n;
}

void fake_cluster_settle_reads(struct cluster *c)
{
    c->settle_reads = true;
}

void fake_cluster_follow(struct cluster *c)
{
    c->followed = true;
}

/* --- faults ----------------------------------------------------------------------------------- */

void fake_cluster_fail(struct cluster *c, unsigned n, int err, bool on, bool applied)
{
    c->fail_at = c->n_calls + n;
    c->fail_err = err;
    c->fail_on = on;
    c->fail_applied = applied;
}

void fake_cluster_heal(struct cluster *c)
{
    c->fail_err = 0;
}

void fake_cluster_meddle(struct cluster *c, unsigned n, const char *key, const char *value)
{
    c->meddle_at = c->n_calls + n;
    c->meddle_key = key;
    c->meddle_value = value;
}

unsigned fake_cluster_n_calls(struct cluster *c)
{
    return c->n_calls;
}

uint64_t fake_cluster_n_bytes(struct cluster *c)
{
    return c->n_bytes;
}

uint64_t fake_cluster_n_sent(struct cluster *c)
{
    return c->n_sent;
}

void fake_cluster_before(struct cluster *c, unsigned n, void (*before)(void *arg), void *arg)
{
    pthread_mutex_lock(&c->lock);
    c->before_at = c->n_calls + n;
    c->before = before;
    c->before_arg = arg;
    pthread_mutex_unlock(&c->lock);
}

/* Calls before(), if it is time, and then takes the lock. */
static void begin_call(struct cluster *c)
{
    void (*before)(void *) = NULL;

    pthread_mutex_lock(&c->lock);
    if (c->before != NULL && c->n_calls == c->before_at) {
        before = c->before;
        c->before = NULL;
    }
    pthread_mutex_unlock(&c->lock);
    if (before != NULL)
        before(c->before_arg);
    pthread_mutex_lock(&c->lock);
}

static int next_fault(struct cluster *c, struct waiter *w)
{
    unsigned n = c->n_calls++;

    if (c->meddle_key != NULL && n == c->meddle_at) {
        if (c->meddle_value != NULL)
            put_span(c, span_str(c->meddle_key), span_str(c->meddle_value), 0);
        else
            delete_span(c, span_str(c->meddle_key));
        c->meddle_key = NULL;
    }

    if (w != NULL && w->interrupted)
        return -EINTR;
    if (c->fail_err == 0 || n < c->fail_at || (n > c->fail_at && !c->fail_on))
        return 0;
    return c->fail_err;
}

void fake_cluster_after_read(struct cluster *c, void (*after)(void *arg), void *arg)
{
    c->after_read = after;
    c->after_read_arg = arg;
}

/* --- cluster.h -------------------------------------------------------------------------------- */

uint64_t cluster_n_http_requests(struct cluster *c)
{
    return fake_cluster_n_calls(c);
}

struct health *cluster_health(struct cluster *c)
{
    return c->health;
}

const struct layout *cluster_layout(const struct cluster *c)
{
    return health_layout(c->health);
}

const struct config *cluster_config(const struct cluster *c)
{
    return c->cfg;
}

bool cluster_ring_differs(struct cluster *c, unsigned node, struct err *why)
{
    (void)c;
    (void)node;
    (void)why;
    return false;
}

bool cluster_post_after(struct cluster *c, struct delayed_job *job, uint32_t ms)
{
    (void)ms;
    pthread_mutex_lock(&c->delayed_lock);
    list_insert(&c->delayed, &job->arm.link);
    pthread_mutex_unlock(&c->delayed_lock);
    return true;
}

bool fake_cluster_run_delayed(struct cluster *c)
{
    struct list due;
    bool any;

    list_init(&due);
    pthread_mutex_lock(&c->delayed_lock);
    any = !list_empty(&c->delayed);
    while (!list_empty(&c->delayed)) {
        struct list *first = c->delayed.next;

        list_remove(first);
        list_insert(&due, first);
    }
    pthread_mutex_unlock(&c->delayed_lock);
    while (!list_empty(&due)) {
        struct list *first = due.next;
        struct delayed_job *job;

        list_remove(first);
        job = container_of(container_of(first, struct loop_job, link), struct delayed_job, arm);
        job->fn(job);
    }
    return any;
}

int waiter_new(struct waiter **out)
{
    *out = calloc(1, sizeof(**out));
    return *out != NULL ? 0 : -ENOMEM;
}

void waiter_free(struct waiter *w)
{
    free(w);
}

void waiter_interrupt(struct waiter *w)
{
    w->interrupted = true;
}

static void peek(struct cluster *c, struct span key, struct read_result *out)
{
    struct buf prefix = {0};

    buf_add_span(&prefix, key);
    buf_u8(&prefix, '/');
    for (size_t i = position(c, buf_span(&prefix)); i < c->n && !out->has_child; i++) {
        struct item *it = &c->items[i];

        if (!span_has_prefix(buf_span(&it->key), buf_span(&prefix)))
            break;
        if (!record_is_live(&it->rec.rec))
            continue;
        out->has_child = true;
        buf_add_span(&out->child_key, buf_span(&it->key));
        entry_of_record(&out->child, buf_span(&out->child_key), &it->rec.rec);
    }
    buf_fini(&prefix);
}

/* Returns the key at the end of the file's forwards, and puts it in *moved_to if there are any. */
static struct span follow(struct cluster *c, struct span key, uint64_t file, struct buf *moved_to)
{
    const struct item *it;

    while (file != 0 && (it = find(c, key)) != NULL && record_forward(&it->rec.rec, file, &key)) {
        buf_clear(moved_to);
        buf_add_span(moved_to, key);
        key = buf_span(moved_to);
    }
    return key;
}

int cluster_read(struct cluster *c, const struct read_args *args, struct waiter *w,
                 struct read_result *out)
{
    void (*after)(void *);
    struct item *it;

    assert(key_check(args->key) == 0);
    begin_call(c);
    *out = (struct read_result){.err = next_fault(c, w), .followed = c->followed};
    it = find(c, follow(c, args->key, args->file, &out->moved_to));
    if (out->err == 0 && !ballot_is_none(args->pin) &&
        (it == NULL || ballot_cmp(it->rec.rec.version, args->pin) != 0))
        out->err = -ESTALE;
    if (out->err == 0 && it != NULL) {
        assert(record_copy(&it->rec.rec, &out->rec) == 0);
        if (args->want_value)
            out->pinned = fake_pinned_stored(it->value);
        if (args->want_value && args->offset < it->value.len) {
            size_t from = args->offset - args->offset % CHUNK_SIZE, n = it->value.len - from;

            if (args->length < n)
                n = (args->length + CHUNK_SIZE - 1) / CHUNK_SIZE * CHUNK_SIZE;
            if (n > it->value.len - from)
                n = it->value.len - from;
            out->value = value_slice(it->value, from, n);
            out->value_offset = from;
            c->n_bytes += n;
        }
        if (c->settle_reads)
            it->rec.rec.version.counter = ++c->counter;
    }
    if (out->err == 0 && args->peek)
        peek(c, args->key, out);
    after = c->after_read;
    c->after_read = NULL;
    pthread_mutex_unlock(&c->lock);
    if (after != NULL)
        after(c->after_read_arg);
    return out->err;
}

static void pass_moment(struct cluster *c)
{
    void (*meanwhile)(void *) = c->meanwhile;

    c->meanwhile = NULL;
    if (meanwhile != NULL)
        meanwhile(c->meanwhile_arg);
}

static const struct record *record_at(struct cluster *c, struct span key)
{
    static const struct record none;
    const struct item *it = find(c, key);

    return it != NULL ? &it->rec.rec : &none;
}

static struct value value_at(struct cluster *c, struct span key)
{
    const struct item *it = find(c, key);

    return it != NULL ? it->value : (struct value){0};
}

/* True if the key's value has the bytes that the edit appends at this offset. */
static bool has_landed(struct cluster *c, const struct write_args *args, struct span key,
                       uint64_t offset)
{
    struct value old = value_at(c, key), patched;
    struct draft next = {.key = key, .rec = *record_at(c, key)};
    size_t len;
    bool same;

    if (old.len <= offset || args->edit(args->ctx, record_at(c, key), old, &next) < 0)
        return false;
    patched = fake_pinned_patch(next.patch, old, &(uint64_t){0});
    len = patched.len - old.len;
    same = len > 0 && offset + len <= old.len &&
           memcmp(old.data + offset, patched.data + old.len, len) == 0;
    value_fini(&patched);
    return same;
}

/* Decides the earlier attempts of a write that is now at `key`. True if one was applied. */
static bool was_applied(struct cluster *c, const struct write_args *args, struct span key)
{
    struct write_resume *r = args->resume;
    struct landing at;

    if (r->trace.fate == FATE_IN_DOUBT)
        r->trace.fate = trace_fate_in(&r->trace, record_at(c, buf_span(&r->key)));
    while (r->trace.fate == FATE_HIDDEN) {
        if (!resume_next_landing(r, &at))
            resume_end_search(r, args->appends);
        else if (has_landed(c, args, key, at.offset))
            r->trace.fate = FATE_APPLIED;
        else
            resume_note_absent(r, record_at(c, key));
    }
    return r->trace.fate == FATE_APPLIED;
}

/* Calls the edit and stores its draft. Fills in *out but for the error, which it returns. */
static int apply(struct cluster *c, const struct write_args *args, struct span key,
                 struct write_result *out)
{
    const struct record *cur = record_at(c, key);
    struct write_resume *r = args->resume;
    struct value old = args->want_value ? value_at(c, key) : (struct value){0};
    struct draft next = {.key = key, .rec = *cur, .maybe_applied = r != NULL && r->undecided};
    int err;

    next.rec.flags = 0;
    c->n_bytes += old.len;
    err = args->edit(args->ctx, cur, old, &next);
    if (err == 0 && r != NULL) {
        assert(resume_note_draft(r, key, cur, args->appends) == 0);
        trace_note_sent(&r->trace, cur, BALLOT_NONE);
    }
    if (err == 0) {
        out->existed = record_is_live(cur);
        out->id = store(c, key, &next, value_at(c, key));
        if (r != NULL)
            r->trace.id = out->id;
        if (c->supersedes)
            supersede(c, key, out);
        else if (next.patch != NULL)
            out->pinned = fake_pinned_stored(value_at(c, key));
    }
    value_fini(&next.value);
    return err;
}

int cluster_write(struct cluster *c, const struct write_args *args, struct waiter *w,
                  struct write_result *out)
{
    struct span key;
    int fault, err = 0;
    bool arrives;

    assert(key_check(args->key) == 0);
    begin_call(c);
    *out = (struct write_result){.id = ++c->counter};
    fault = next_fault(c, w);
    arrives = fault == 0 || (c->fail_applied && fault == c->fail_err); /* not if interrupted */
    key = follow(c, args->key, args->file, &out->moved_to);
    if (arrives && args->resume != NULL && was_applied(c, args, key)) {
        out->rec_is = WRITE_SUPERSEDED;
        out->existed = args->resume->trace.replaces_live;
        out->pinned = fake_pinned_stored(value_at(c, key));
    } else if (arrives) {
        err = apply(c, args, key, out);
    }
    if (fault == 0 || (arrives && err == 0))
        assert(record_copy(record_at(c, key), &out->rec) == 0);
    out->err = fault != 0 ? fault : err;
    out->certain = fault == 0 || !arrives;
    if (args->resume != NULL) {
        if (out->err == 0)
            args->resume->trace.fate = FATE_APPLIED;
        out->certain = !write_resume_has_begun(args->resume);
    }
    pthread_mutex_unlock(&c->lock);
    pass_moment(c);
    return out->err;
}

static int rename_locked(struct cluster *c, const struct rename_args *args)
{
    const struct record *source = record_at(c, args->from);
    struct record next = *source;
    int err = record_is_live(source) ? 0 : -ENOENT;

    if (err == 0 && args->check != NULL)
        err = args->check(args->ctx, source);
    if (err == 0 && args->edit != NULL)
        err = args->edit(args->ctx, source, record_at(c, args->to), &next);
    if (err == 0)
        move_locked(c, args->from, args->to, next);
    return err;
}

int cluster_rename(struct cluster *c, const struct rename_args *args, struct waiter *w,
                   struct write_result *out)
{
    int fault, err = 0;

    begin_call(c);
    fault = next_fault(c, w);
    *out = (struct write_result){.certain = fault == 0 || !c->fail_applied};
    if (fault == 0 || (c->fail_applied && fault == c->fail_err))
        err = rename_locked(c, args);
    out->err = fault != 0 ? fault : err;
    if (out->err == 0) {
        assert(record_copy(record_at(c, args->to), &out->rec) == 0);
        out->pinned = fake_pinned_stored(value_at(c, args->to));
    }
    pthread_mutex_unlock(&c->lock);
    pass_moment(c);
    return out->err;
}

int cluster_link(struct cluster *c, const struct link_args *args, struct waiter *w,
                 struct write_result *out)
{
    (void)c, (void)args, (void)w;
    *out = (struct write_result){.err = -EOPNOTSUPP, .certain = true};
    return out->err;
}

/* Appends the first live key that is longer than the prefix. False: there is none. */
static bool first_below(struct cluster *c, struct span prefix, size_t longer_than, struct buf *out)
{
    bool found = false;

    pthread_mutex_lock(&c->lock);
    for (size_t i = position(c, prefix); i < c->n && !found; i++) {
        struct span key = buf_span(&c->items[i].key);

        found = span_has_prefix(key, prefix) && key.len > longer_than &&
                record_is_live(&c->items[i].rec.rec);
        if (found && out != NULL)
            buf_add_span(out, key);
    }
    pthread_mutex_unlock(&c->lock);
    return found;
}

static int check_move(struct cluster *c, const struct move_args *args)
{
    const struct record *source = record_at(c, args->from);

    if (!record_is_live(source) || (args->number != 0 && source->rdev != args->number))
        return -ENOENT;
    if (args->noreplace && first_below(c, args->to, 0, NULL))
        return -EEXIST;
    if (first_below(c, args->from, KEY_LEN_MAX + args->from.len - args->to.len, NULL))
        return -ENAMETOOLONG;
    return first_below(c, args->to, args->to.len, NULL) ? -ENOTEMPTY : 0;
}

/* Each key takes a call. Only the first can fail: after that a node would complete the move. */
int cluster_move(struct cluster *c, const struct move_args *args, struct waiter *w, struct err *why)
{
    struct buf from = {0}, to = {0};
    int err;

    (void)why;
    begin_call(c);
    err = next_fault(c, w);
    pthread_mutex_unlock(&c->lock);
    if (err == 0)
        err = check_move(c, args);
    while (err == 0 && first_below(c, args->from, 0, &from)) {
        struct write_result res = {0};

        buf_add_span(&to, args->to);
        buf_add(&to, from.data + args->from.len, from.len - args->from.len);
        begin_call(c);
        (void)next_fault(c, NULL);
        (void)rename_locked(c, &(struct rename_args){.from = buf_span(&from), .to = buf_span(&to)});
        assert(record_copy(record_at(c, buf_span(&to)), &res.rec) == 0);
        pthread_mutex_unlock(&c->lock);
        pass_moment(c);
        args->wrote(args->ctx, buf_span(&from), &(struct write_result){.err = -ENOENT});
        args->wrote(args->ctx, buf_span(&to), &res);
        write_result_fini(&res);
        buf_clear(&from);
        buf_clear(&to);
    }
    buf_fini(&from);
    buf_fini(&to);
    return err;
}

/* No marker here has a claim. */
int cluster_await_move(struct cluster *c, const struct await_args *args, struct waiter *w,
                       struct err *why)
{
    (void)c, (void)args, (void)w;
    return err_set(why, -ENOSYS, "the fake cluster has no moves to wait for");
}

void fake_cluster_hold(struct cluster *c)
{
    c->holds = true;
}

void fake_cluster_deliver(struct cluster *c)
{
    struct write_result res = c->held;

    c->held = (struct write_result){0};
    c->held_done(c->held_arg, &res);
    write_result_fini(&res);
}

void fake_cluster_supersede(struct cluster *c, const char *value)
{
    c->supersedes = true;
    c->superseding = value;
}

void fake_cluster_meanwhile(struct cluster *c, void (*meanwhile)(void *arg), void *arg)
{
    c->meanwhile = meanwhile;
    c->meanwhile_arg = arg;
}

int cluster_write_async(struct cluster *c, const struct write_args *args, write_done_fn *done,
                        void *arg)
{
    struct write_result res = {0};

    cluster_write(c, args, NULL, &res);
    if (c->holds) {
        c->holds = false;
        c->held = res;
        c->held_done = done;
        c->held_arg = arg;
        return 0;
    }
    done(arg, &res);
    write_result_fini(&res);
    return 0;
}

int cluster_fetch(struct cluster *c, const struct fetch_args *args, struct waiter *w,
                  struct fetch_result *out)
{
    begin_call(c);
    *out = (struct fetch_result){.err = next_fault(c, w)};
    if (out->err == 0)
        fake_pinned_fetch(args, out);
    c->n_bytes += out->value.len;
    pthread_mutex_unlock(&c->lock);
    return out->err;
}

int cluster_stage(struct cluster *c, const struct stage_args *args, struct waiter *w,
                  struct stage_result *out)
{
    begin_call(c);
    *out = (struct stage_result){.err = next_fault(c, w)};
    if (out->err == 0) {
        struct value staged = fake_pinned_patch(&args->patch, (struct value){0}, &c->n_sent);

        out->pinned = fake_pinned_stored(staged);
        value_fini(&staged);
    }
    pthread_mutex_unlock(&c->lock);
    return out->err;
}

int cluster_read_async(struct cluster *c, const struct read_args *args, read_done_fn *done,
                       void *arg)
{
    struct read_result res;

    cluster_read(c, args, NULL, &res);
    done(arg, &res);
    read_result_fini(&res);
    return 0;
}

int cluster_read_along(struct cluster *c, const struct read_args *args, read_done_fn *done,
                       void *arg)
{
    return cluster_read_async(c, args, done, arg);
}

bool cluster_try_write(struct cluster *c, const struct write_args *args, struct write_result *out)
{
    (void)c, (void)args, (void)out;
    return false;
}

struct keycache_status cluster_cache_status(struct cluster *c, conflict_fn *visit, void *arg)
{
    (void)c;
    (void)visit;
    (void)arg;
    return (struct keycache_status){0};
}

bool cluster_is_read_only(struct cluster *c)
{
    (void)c;
    return false;
}

struct keycache *cluster_keycache(struct cluster *c)
{
    (void)c;
    return NULL;
}

void keycache_acknowledge(struct keycache *kc)
{
    (void)kc;
}

void cluster_note_conflict(struct cluster *c, struct span key, struct span copy_key)
{
    (void)c, (void)key, (void)copy_key;
}

void cluster_each_unstored(struct cluster *c, void (*visit)(void *arg, struct span key), void *arg)
{
    (void)c, (void)visit, (void)arg;
}

bool cluster_has_value(struct cluster *c, struct span key)
{
    (void)c, (void)key;
    return false;
}

int cluster_barrier(struct cluster *c, enum barrier_kind kind, struct waiter *w, struct err *why)
{
    (void)c, (void)kind, (void)w, (void)why;
    return 0;
}

bool cluster_is_reserved(struct cluster *c, struct span key)
{
    (void)c, (void)key;
    return false;
}

int cluster_list_async(struct cluster *c, const struct list_args *args, list_done_fn *done,
                       void *arg)
{
    struct list_result res;

    cluster_list(c, args, NULL, &res);
    done(arg, &res);
    list_result_fini(&res);
    return 0;
}

int cluster_fetch_async(struct cluster *c, const struct fetch_args *args, fetch_done_fn *done,
                        void *arg)
{
    struct fetch_result res;

    cluster_fetch(c, args, NULL, &res);
    done(arg, &res);
    fetch_result_fini(&res);
    return 0;
}

int cluster_stage_async(struct cluster *c, const struct stage_args *args, stage_done_fn *done,
                        void *arg)
{
    struct stage_result res;

    cluster_stage(c, args, NULL, &res);
    done(arg, &res);
    stage_result_fini(&res);
    return 0;
}

/* Returns the length of the common prefix to show for the key; 0: none. */
static size_t rolled_up(const struct list_args *args, struct span key)
{
    const uint8_t *slash;

    if (!args->delimiter || key.len == args->prefix.len)
        return 0;
    slash = memchr(key.data + args->prefix.len, '/', key.len - args->prefix.len);
    return slash != NULL ? (size_t)(slash + 1 - key.data) : 0;
}

/* It has no quotas. */
struct op *cluster_query_quotas(struct client *c, void *ctx, op_done_fn *done, void *arg)
{
    (void)c, (void)ctx, (void)done, (void)arg;
    return NULL;
}

struct op *cluster_query_disks(struct client *c, void *ctx, op_done_fn *done, void *arg)
{
    return cluster_query_quotas(c, ctx, done, arg);
}

int cluster_run_async(struct cluster *c, const struct run_args *args, op_done_fn *done, void *arg)
{
    (void)c, (void)args, (void)done, (void)arg;
    return -EOPNOTSUPP;
}

int cluster_run(struct cluster *c, cluster_start_fn *start, void *ctx, struct waiter *w,
                struct err *why)
{
    (void)c, (void)start, (void)ctx, (void)w;
    return err_set(why, -EOPNOTSUPP, "the fake cluster runs no operations");
}

int cluster_list(struct cluster *c, const struct list_args *args, struct waiter *w,
                 struct list_result *out)
{
    struct span last = {0}; /* the common prefix shown last */

    begin_call(c);
    *out = (struct list_result){.err = next_fault(c, w), .followed = c->followed};
    for (size_t i = 0; i < c->n && out->err == 0; i++) {
        struct item *it = &c->items[i];
        struct span key = buf_span(&it->key);
        struct entry e;
        size_t up;

        if (!record_is_live(&it->rec.rec) || !span_has_prefix(key, args->prefix) ||
            span_cmp(key, args->start_after) <= 0 ||
            (args->start_after.len > 0 && args->delimiter &&
             args->start_after.data[args->start_after.len - 1] == '/' &&
             span_has_prefix(key, args->start_after) && args->start_after.len > args->prefix.len))
            continue;
        up = rolled_up(args, key);
        if (up > 0 && last.len == up && span_has_prefix(key, last))
            continue;
        if (out->n == args->limit) {
            out->more = true;
            break;
        }
        entry_of_record(&e, key, &it->rec.rec);
        e.prefix_len = (uint32_t)up;
        entry_encode(&out->entries, &e);
        out->n++;
        last = up > 0 ? span_of(key.data, up) : last;
        buf_clear(&out->next);
        buf_add(&out->next, key.data, up > 0 ? up : key.len);
    }
    pthread_mutex_unlock(&c->lock);
    return out->err;
}

/* These are in common/client/, which is not linked. */
void fetch_result_fini(struct fetch_result *r)
{
    value_fini(&r->value);
}

void stage_result_fini(struct stage_result *r)
{
    pinned_unref(r->pinned);
}

void read_result_fini(struct read_result *r)
{
    record_copy_fini(&r->rec);
    pinned_unref(r->pinned);
    r->pinned = NULL;
    value_fini(&r->value);
    buf_fini(&r->child_key);
    buf_fini(&r->moved_to);
}

void write_result_fini(struct write_result *r)
{
    record_copy_fini(&r->rec);
    pinned_unref(r->pinned);
    r->pinned = NULL;
    buf_fini(&r->moved_to);
}

void list_result_fini(struct list_result *r)
{
    buf_fini(&r->entries);
    buf_fini(&r->next);
}
