/* value_stream.c - streams a large value part by part. */
#include "node/routes/value_stream.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

struct part {
    struct value_stream *stream;
    struct fetch_args args; /* length 0: the part is unused */
    struct value value;     /* empty until it has arrived */
};

struct value_stream {
    struct value_stream_opts opts;
    pthread_mutex_t lock; /* all below */
    unsigned refs;        /* one for the owner and one for each part that is coming */
    bool waiting;
    int err;
    struct err why;
    uint64_t next; /* the first byte not asked for yet */
    struct part parts[];
};

static void stream_unref_unlock(struct value_stream *s)
{
    bool last = --s->refs == 0;

    pthread_mutex_unlock(&s->lock);
    if (!last)
        return;
    for (unsigned i = 0; i < s->opts.n_parts; i++)
        value_fini(&s->parts[i].value);
    pthread_mutex_destroy(&s->lock);
    pinned_unref(s->opts.from);
    free(s);
}

static void on_part(void *arg, struct fetch_result *res)
{
    struct part *p = arg;
    struct value_stream *s = p->stream;
    void (*more)(void *) = s->opts.more;
    void *more_arg = s->opts.arg;
    bool wake;

    pthread_mutex_lock(&s->lock);
    if (res->err < 0) {
        s->err = res->err;
        s->why = res->why;
    } else {
        assert(res->value.len == p->args.length);
        p->value = value_ref(res->value);
    }
    wake = s->waiting;
    s->waiting = false;
    stream_unref_unlock(s);
    if (wake)
        more(more_arg);
}

/* Asks the replicas for as many parts as there is room for. */
static void fill_locked(struct value_stream *s)
{
    uint64_t end = s->opts.offset + s->opts.length;

    for (unsigned i = 0; i < s->opts.n_parts && s->err == 0; i++) {
        struct part *p = &s->parts[i];
        uint64_t length = s->opts.part_len - s->next % s->opts.part_len;

        if (p->args.length > 0 || s->next == end)
            continue;
        p->stream = s;
        p->args = (struct fetch_args){
            .from = s->opts.from,
            .offset = s->next,
            .length = length < end - s->next ? length : end - s->next,
        };
        s->next += p->args.length;
        s->err = cluster_fetch_async(s->opts.cluster, &p->args, on_part, p);
        s->refs += s->err == 0;
    }
}

int value_stream_new(const struct value_stream_opts *opts, struct value_stream **out)
{
    struct value_stream *s = calloc(1, sizeof(*s) + opts->n_parts * sizeof(struct part));

    assert(opts->length > 0 && opts->first.len <= opts->length && opts->n_parts > 0);
    if (s == NULL)
        return -ENOMEM;
    s->opts = *opts;
    s->opts.from = pinned_ref(opts->from);
    s->refs = 1;
    pthread_mutex_init(&s->lock, NULL);
    s->parts[0].args = (struct fetch_args){.offset = opts->offset, .length = opts->first.len};
    s->parts[0].value = value_ref(opts->first);
    s->next = opts->offset + opts->first.len;
    pthread_mutex_lock(&s->lock);
    fill_locked(s);
    pthread_mutex_unlock(&s->lock);
    *out = s;
    return 0;
}

/* Returns the part that has brought this byte of the pinned value, or NULL. */
static const struct part *find_locked(const struct value_stream *s, uint64_t at)
{
    for (const struct part *p = s->parts; p < s->parts + s->opts.n_parts; p++)
        if (p->args.offset <= at && at < p->args.offset + p->value.len)
            return p;
    return NULL;
}

/* Returns the stream's error, or 0 with more() due. */
static int wait_locked(struct value_stream *s)
{
    s->waiting = s->err == 0;
    return s->err;
}

int value_stream_poll(struct value_stream *s, uint64_t len, struct err *why)
{
    uint64_t arrived = 0;
    const struct part *p;
    int r;

    pthread_mutex_lock(&s->lock);
    while ((p = find_locked(s, s->opts.offset + arrived)) != NULL)
        arrived += p->value.len;
    r = arrived >= len ? 1 : wait_locked(s);
    if (r < 0)
        *why = s->why;
    pthread_mutex_unlock(&s->lock);
    return r;
}

static void drop_before_locked(struct value_stream *s, uint64_t at)
{
    for (struct part *p = s->parts; p < s->parts + s->opts.n_parts; p++) {
        if (p->value.len > 0 && p->args.offset + p->value.len <= at) {
            value_fini(&p->value);
            p->args.length = 0;
        }
    }
}

int64_t value_stream_read(struct value_stream *s, uint64_t pos, void *out, size_t cap)
{
    uint64_t at = s->opts.offset + pos;
    const struct part *p;
    size_t skip, n;
    int err;

    pthread_mutex_lock(&s->lock);
    drop_before_locked(s, at);
    fill_locked(s);
    p = find_locked(s, at);
    err = p == NULL ? wait_locked(s) : 0;
    pthread_mutex_unlock(&s->lock);
    if (p == NULL)
        return err;
    /* Only this function changes a part that has arrived. */
    skip = (size_t)(at - p->args.offset);
    n = p->value.len - skip < cap ? p->value.len - skip : cap;
    memcpy(out, p->value.data + skip, n);
    return (int64_t)n;
}

void value_stream_free(struct value_stream *s)
{
    if (s == NULL)
        return;
    pthread_mutex_lock(&s->lock);
    assert(!s->waiting);
    stream_unref_unlock(s);
}
