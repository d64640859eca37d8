/* appends.c - programs and HTTP clients append to shared logs, and read them. */
#include "tests/whole/faults/faults.h"
#include "tests/whole/workloads/workload.h"

#define LOGS_MAX 32U
#define LINE_LEN_MAX 3000U
#define LONG_LEN (1000U << 10) /* the kernel may split a longer write */
#define PIECE_LEN (1U << 20)
#define SPLIT_CALLS_MAX 10U
#define BUFFERS_MAX 1024U
#define PIECE_PAUSE_US (20 * VT_MS)
#define IN_MEMORY_LEN (60U << 10)
#define LONG_WRITES_MAX 3U
#define LOG_LEN_MAX (2500U << 10) /* then the writers begin the next log */

struct logs {
    struct site site;
    struct log_model logs[LOGS_MAX];
    unsigned n_logs;      /* the last is in use */
    unsigned rotations;   /* per mille of the steps, which begin a new one early */
    bool splits_appends;  /* the checks must pass over a log once such an append has failed */
    bool has_long_append; /* under way; one at a time */
};

static struct key name_of(const struct logs *l, unsigned i)
{
    return key_of("%slog%u", l->site.dir.text, i);
}

static void set_up(void *model, struct program *p)
{
    struct logs *l = model;

    (void)p;
    l->n_logs = 1;
    l->splits_appends = chance(400);
    l->rotations = chance(600) ? 0 : 50;
}

/* The first append creates a log, so its absence is like an empty one. */
static void check_one(struct logs *l, unsigned i, struct program *p)
{
    struct key key = name_of(l, i);
    struct view v = view_begin(p, key.text);
    int err = read_log(p, key.text, &l->logs[i]);

    if (err == -ENOENT)
        log_check(&l->logs[i], &v, span_of(NULL, 0));
    else
        (void)succeeded(p, err);
}

static void check(void *model, struct program *p)
{
    for (unsigned i = 0; i < ((struct logs *)model)->n_logs; i++)
        check_one(model, i, p);
}

static unsigned current_log(struct logs *l)
{
    const struct log_model *log = &l->logs[l->n_logs - 1];
    bool is_due = log->len > LOG_LEN_MAX || log->whole_us == VT_NEVER || chance(l->rotations);

    if (is_due && !l->has_long_append && l->n_logs < LOGS_MAX)
        l->n_logs++;
    return l->n_logs - 1;
}

/* Like `cat report >> log`: several writes, which one batch takes together. */
static void append_long(struct logs *l, struct descriptor *d, struct log_model *log)
{
    struct program *p = d->program;
    struct change *earlier[LONG_WRITES_MAX];
    unsigned n = 0;

    l->has_long_append = true;
    for (uint64_t left = draw_between(0, LONG_WRITES_MAX - 1); left > 0; left--) {
        earlier[n] = log_begin(log, p->session, LONG_LEN);
        n += succeeded(p, write_change(d, earlier[n], false));
    }
    if (append_and_close(d, log, LONG_LEN) == 0) {
        while (n > 0)
            change_acknowledge(earlier[--n]);
    }
    l->has_long_append = false;
}

/* After a failure it looks for its line at once, while the mount still keeps that. */
static void append_line(struct logs *l, unsigned i, struct descriptor *d)
{
    size_t len = draw_value_len(chance(50) ? LONG_LEN / 8 : LINE_LEN_MAX);
    struct program *p = d->program;

    if (append_and_close(d, &l->logs[i], len) < 0 && p->session->state == SESSION_MOUNTED)
        check_one(l, i, p);
}

/* limits.md, Very large appends: in a container, if another flush waits "for over 2 s". */
static bool may_be_split(const struct program *p, const struct change *c)
{
    return p->session->seat->kernel.hides_callers && vt_now() >= c->begun_us + 2 * VT_S;
}

/* One call that the kernel splits: a write of over 1 MiB, or a writev of very many buffers. */
static int write_in_pieces(struct descriptor *d, struct log_model *log, struct change **out)
{
    bool is_long = world.value_len_max > LONG_LEN / 10 && chance(30);
    bool is_vector = !is_long && !d->program->session->seat->kernel.hides_callers;
    unsigned n = is_vector ? (unsigned)draw_between(BUFFERS_MAX / 4, BUFFERS_MAX) : 1;
    size_t len = draw_between(BUFFERS_MAX, LINE_LEN_MAX) + (is_long ? PIECE_LEN : 0);
    struct change *c = *out = log_begin(log, d->program->session, len);
    struct buf bytes = {0}, parts = {0};
    int err;

    c->is_split = true;
    change_encode(c, &bytes);
    for (size_t i = 0; i < n; i++)
        buf_add(&parts, &(struct span){bytes.data + len * i / n, len * (i + 1) / n - len * i / n},
                sizeof(struct span));
    log->whole_us = VT_NEVER;
    err = do_writev(d, (const void *)parts.data, n);
    if (succeeded(d->program, err) && !may_be_split(d->program, c))
        log->whole_us = vt_now();
    buf_fini(&bytes);
    buf_fini(&parts);
    return err;
}

/* Some programs go on for so long that write-back becomes due within one of their calls. */
static void append_in_pieces(struct logs *l, struct descriptor *d, struct log_model *log)
{
    unsigned n = 0, n_wanted = chance(500) ? 1 : SPLIT_CALLS_MAX;
    struct change *changes[SPLIT_CALLS_MAX];
    int err;

    l->has_long_append = true;
    d->program->task.piece_pause_us = n_wanted > 1 ? PIECE_PAUSE_US : 0;
    do {
        if (n == 1)
            vt_sleep(draw_between(600 * VT_MS, VT_S));
        err = write_in_pieces(d, log, &changes[n++]);
    } while (n < n_wanted && log->whole_us != VT_NEVER);
    d->program->task.piece_pause_us = 0;
    l->has_long_append = false;
    linger();
    if (close_with_change(d, changes[--n], err) == 0) {
        while (n > 0)
            change_acknowledge(changes[--n]);
    }
}

/* Like a service whose log somebody watches with `tail -f`. */
static void append_and_watch(struct descriptor *d, struct log_model *log)
{
    struct program *p = d->program;
    struct descriptor reader;
    struct buf bytes = {0};
    struct change *c;
    int err;

    if (!succeeded(p, do_open(p, d->key.text, O_RDONLY, &reader))) {
        (void)succeeded(p, do_close(d));
        return;
    }
    world_sleep_to_beat(draw_scale(VT_MS, 2 * VT_S));
    c = log_begin(log, p->session, CHANGE_LEN_MIN);
    err = write_change(d, c, false);
    p->reads_from_memory =
        log->len < IN_MEMORY_LEN && !world.has_small_machines && !faults_include(SLOWS_TRANSFERS);
    if (succeeded(p, err))
        (void)succeeded(p, do_read(&reader, IN_MEMORY_LEN, &bytes));
    p->reads_from_memory = false;
    buf_fini(&bytes);
    (void)succeeded(p, do_close(&reader));
    (void)close_with_change(d, c, err);
}

static bool may_append_in_pieces(const struct logs *l, const struct log_model *log)
{
    return l->site.area->kind == AREA_SHARED && l->splits_appends && !l->has_long_append &&
           log->whole_us != VT_NEVER;
}

static void append_or_read(void *model, struct program *p)
{
    unsigned long_chance = p->session->seat->slow.depth > 0 ? 80 : 5;
    struct logs *l = model;
    unsigned i = current_log(l);
    struct descriptor d;

    if (chance(l->logs[i].len > LONG_LEN ? 80 : 300))
        check_one(l, i, p);
    else if (!succeeded(p, do_open(p, name_of(l, i).text, O_WRONLY | O_APPEND | O_CREAT, &d)))
        return;
    else if (world.value_len_max > LONG_LEN / 10 && !l->has_long_append && chance(long_chance))
        append_long(l, &d, &l->logs[i]);
    else if (may_append_in_pieces(l, &l->logs[i]) && chance(300))
        append_in_pieces(l, &d, &l->logs[i]);
    else if (chance(100))
        append_and_watch(&d, &l->logs[i]);
    else
        append_line(l, i, &d);
}

static void post_or_get(void *model, struct program *p)
{
    struct logs *l = model;
    unsigned i = current_log(l);

    if (chance(200))
        check_one(l, i, p);
    else
        (void)succeeded(p, http_store(p, name_of(l, i).text,
                                      log_begin(&l->logs[i], NULL, draw_value_len(LINE_LEN_MAX)),
                                      true));
}

const struct workload appends = {"appends",      ANY_AREA,    sizeof(struct logs), set_up,
                                 append_or_read, post_or_get, .check = check};
