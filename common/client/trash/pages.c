/* pages.c - asks every node for its rows, a page at a time, and merges them in key order. */
#include <errno.h>
#include <stdlib.h>

#include "common/base/minmax.h"
#include "common/client/round/ask.h"
#include "common/client/round/job.h"
#include "common/client/trash/scan_impl.h"
#include "common/proto/release.h"

#define PAGE_ROWS 2000U
#define ASKS_MAX 32U
#define AGAIN_US 200000U

/* --- merging ---------------------------------------------------------------------------------- */

/* A node repeats a key's present record at the start of each page. */
static void advance(struct trash_scan *s, struct source *from)
{
    while (view_row_next(&from->rest, &from->row))
        if (span_cmp(from->row.key, buf_span(&s->position)) > 0)
            return;
    from->row = (struct view_row){0};
}

static bool needs_page(const struct source *from)
{
    return from->state == SOURCE_OPEN && from->row.key.len == 0;
}

static bool decode_row(struct view_row row, struct span origin, struct trash_row *out)
{
    if (out->place.stamp == STAMP_MAX)
        return record_decode(row.record, origin, &out->rec) == 0;
    return record_decode(row.record, row.key, &out->rec) == 0 &&
           trash_entry_of(&out->rec, &out->entry) && out->entry.removal.stamp == out->place.stamp;
}

/* Takes the copies of s->row.key from all sources. False: none can be read. */
static bool take_copies(struct trash_scan *s, struct span origin)
{
    struct trash_row *best = &s->row;
    struct trash_entry authored = {0};
    unsigned n_agreeing = 0;
    uint64_t stamp = 0;

    best->rec.version = BALLOT_NONE;
    for (struct source *from = s->sources; from < s->sources + s->layout->n_nodes; from++) {
        struct trash_row copy = {.key = best->key, .place = best->place};
        struct view_row row = from->row;
        struct removal last;
        bool is_better;

        if (!span_eq(row.key, best->key))
            continue;
        advance(s, from);
        if (!decode_row(row, origin, &copy))
            continue;
        last = record_removal(&copy.rec);
        is_better = ballot_cmp(copy.rec.version, best->rec.version) > 0;
        if (last.stamp == stamp || is_better)
            n_agreeing = last.stamp == stamp ? n_agreeing + 1 : 1;
        if (is_better) {
            *best = copy;
            stamp = last.stamp;
        }
        if (authored.author.len == 0)
            authored = copy.entry;
    }
    if (authored.author.len > 0) { /* its replica may have lacked the destroyed record */
        best->entry.author = authored.author;
        best->entry.removal.who = authored.removal.who;
    }
    best->is_confirmed = n_agreeing >= ring_majority(s->layout->ring);
    return !ballot_is_none(best->rec.version);
}

/* 1: s->row.key is the lowest of all sources. */
static int find_lowest(struct trash_scan *s)
{
    s->row.key = (struct span){0};
    for (struct source *from = s->sources; from < s->sources + s->layout->n_nodes; from++) {
        if (needs_page(from))
            return -EAGAIN;
        if (from->row.key.len > 0 &&
            (s->row.key.len == 0 || span_cmp(from->row.key, s->row.key) < 0))
            s->row.key = from->row.key;
    }
    return s->row.key.len > 0;
}

int pages_next_row(struct trash_scan *s)
{
    struct buf origin = {0};
    int ret = -EAGAIN;

    while (s->layout != NULL && (ret = find_lowest(s)) == 1) {
        (void)key_trash_place(s->row.key, &s->row.place); /* take_page() has checked it */
        buf_clear(&origin);
        trash_place_key(&origin, s->row.place);
        if (origin.err < 0 || buf_set(&s->position, s->row.key) < 0) {
            ret = -ENOMEM;
            break;
        }
        if (take_copies(s, buf_span(&origin)))
            break;
        s->reach.n_damaged++;
    }
    buf_fini(&origin);
    return ret;
}

void pages_fini(struct trash_scan *s)
{
    for (unsigned i = 0; s->layout != NULL && i < s->layout->n_nodes; i++) {
        value_fini(&s->sources[i].page);
        buf_fini(&s->sources[i].next);
    }
    free(s->sources);
    s->sources = NULL;
    s->layout = NULL;
}

/* --- fetching --------------------------------------------------------------------------------- */

struct fetching {
    struct job job;
    struct trash_scan *scan;
    struct window window;
    unsigned next;  /* the node to look at */
    bool asks_down; /* also the nodes that are thought to be down */
    int refusal;    /* that no retry would change */
};

/* Begins anew at the position. 0 or -ENOMEM. */
static int open_sources(struct trash_scan *s, const struct layout *l)
{
    struct source *sources = calloc(l->n_nodes, sizeof(*sources));

    if (sources == NULL)
        return -ENOMEM;
    pages_fini(s);
    s->sources = sources;
    s->layout = l;
    for (unsigned i = 0; i < l->n_nodes; i++) {
        sources[i].state = layout_has_keys(l, i) ? SOURCE_OPEN : SOURCE_AT_END;
        if (buf_set(&sources[i].next, buf_span(&s->position)) < 0)
            return -ENOMEM;
    }
    return 0;
}

static bool page_is_sound(const struct trash_scan *s, const struct source *from,
                          const struct ask_result *res)
{
    struct cursor c = cursor_of(value_span(res->value));
    struct span last = {0}, class = key_rules(KEY_TRASH)->prefix;
    struct trash_place place;
    struct view_row row;

    for (; view_row_next(&c, &row); last = row.key)
        if (!key_trash_place(row.key, &place) || span_cmp(row.key, last) <= 0 ||
            !span_has_prefix(span_of(row.key.data + class.len, row.key.len - class.len),
                             buf_span(&s->prefix)))
            return false;
    return c.err == 0 &&
           (!res->answer->more || (res->answer->next.len <= STORED_KEY_LEN_MAX &&
                                   span_cmp(res->answer->next, buf_span(&from->next)) > 0));
}

static int take_page(struct trash_scan *s, struct source *from, const struct ask_result *res)
{
    uint64_t begins_us = 0, room_kib = 0;

    if (!page_is_sound(s, from, res))
        return -EPROTO;
    if (buf_set(&from->next, res->answer->next) < 0)
        return -ENOMEM;
    value_fini(&from->page);
    from->page = value_ref(res->value);
    from->rest = cursor_of(value_span(from->page));
    from->state = res->answer->more ? SOURCE_OPEN : SOURCE_AT_END;
    (void)extension_get(&res->answer->ext, EXT_TRASH_BEGINS, &begins_us);
    s->reach.begins_us = max_u64(s->reach.begins_us, begins_us);
    (void)extension_get(&res->answer->ext, EXT_TRASH_ROOM, &room_kib);
    if (room_kib <= s->reach.room >> 10)
        s->reach.room = room_kib << 10;
    s->reach.hides_homes |= extension_is_set(&res->answer->ext, EXT_HIDES_HOMES);
    advance(s, from);
    return 0;
}

/* Only for 0.11.0: it takes the request for damaged. */
static bool may_lack_trash(const struct fetching *f, const struct source *from)
{
    unsigned node = (unsigned)(from - f->scan->sources);
    unsigned release = health_get(client_health(f->job.op.c), node).release;

    return release == RELEASE_UNKNOWN || !release_is_at_least(release, RELEASE(0, 12));
}

static void on_page(void *arg, struct ask_result *res)
{
    struct window_slot *slot = arg;
    struct fetching *f = slot->window->owner;
    struct source *from = slot->item;
    int err = res->err < 0 ? res->err : take_page(f->scan, from, res);

    if (err < 0) {
        from->state = SOURCE_ABSENT;
        f->job.why = res->why;
    }
    if (err == -EACCES || err == -ENOMEM)
        f->refusal = err;
    if (f->refusal == -ENOMEDIUM || (err == -EINVAL && may_lack_trash(f, from)))
        f->refusal = err_set(&f->job.why, -ENOMEDIUM, TRASH_IS_UNDECIDED);
    job_slot_ended(slot);
}

static void ask(struct fetching *f, unsigned node)
{
    struct trash_scan *s = f->scan;
    struct source *from = &s->sources[node];
    struct client *c = f->job.op.c;
    struct message m = {
        .kind = MSG_TRASH,
        .flags = s->query.extent == TRASH_OF_DIRECTORY ? MSG_DELIMITER
                 : s->query.is_thorough                ? MSG_NO_SKIP
                                                       : 0,
        .key = buf_span(&s->prefix),
        .start_after = buf_span(&from->next),
        .offset = s->query.since_us,
        .limit = s->query.page_rows != 0 ? min_u64(s->query.page_rows, LIST_LIMIT_MAX) : PAGE_ROWS};
    struct ask_args args = {node, &m, .timeout_ms = c->opts.timeout_ms / 2 + 1,
                            .layout = s->layout};
    struct health_info info = health_get(client_health(c), node);
    struct window_slot *slot;

    if (s->query.group != 0)
        extension_require(&m.ext, EXT_TRASH_GROUP, s->query.group);
    if (info.release != RELEASE_UNKNOWN && !release_is_at_least(info.release, RELEASE(0, 12)))
        f->refusal = err_set(&f->job.why, -ENOMEDIUM, TRASH_IS_UNDECIDED);
    if (f->refusal < 0 || (!f->asks_down && !info.up && info.seen_us != 0)) {
        from->state = SOURCE_ABSENT;
        return;
    }
    slot = window_enter(&f->window, from, 0);
    if (window_begun(slot, client_ask(c, &args, on_page, slot)) < 0)
        f->refusal = -ENOMEM;
}

/* Also notes the absent nodes. 1: the others will do; 0; -ENOMEM. */
static int has_enough_sources(struct trash_scan *s)
{
    const struct layout *l = s->layout;
    bool *present = calloc(l->n_nodes, sizeof(*present)), has_any = false, is_covered;

    if (present == NULL)
        return -ENOMEM;
    buf_clear(&s->reach.absent);
    for (unsigned i = 0; i < l->n_nodes; i++) {
        present[i] = s->sources[i].state != SOURCE_ABSENT;
        has_any |= present[i] && layout_has_keys(l, i);
        if (!present[i])
            buf_u32(&s->reach.absent, i);
    }
    is_covered = layout_covered(l, present);
    free(present);
    return s->reach.absent.err < 0 ? -ENOMEM : is_covered || (has_any && s->query.accepts_partial);
}

/* All have responded or failed. Returns the job's result, or 1 if it goes on. */
static int conclude(struct fetching *f)
{
    struct trash_scan *s = f->scan;
    struct op *op = &f->job.op;
    uint64_t now_us = transport_now_us(op->c->opts.transport);
    int ret = f->refusal < 0 ? f->refusal : has_enough_sources(s);

    if (ret < 0)
        return ret;
    if (ret == 1 && s->layout == client_layout(op->c))
        return s->reach.begins_us != 0 ? 0 : err_set(&f->job.why, -ENOMEDIUM, TRASH_IS_UNDECIDED);
    if (now_us >= op->began_us + 1000ULL * client_limit_ms(op->c))
        return err_wrap(&f->job.why, -EHOSTDOWN, "too few nodes respond to read the trash");
    ret = open_sources(s, client_layout(op->c));
    f->next = 0;
    op_wake_at(op, now_us + (f->asks_down ? AGAIN_US : 0));
    f->asks_down = true;
    return ret < 0 ? ret : 1;
}

static void fetching_step(struct job *job)
{
    struct fetching *f = (struct fetching *)job;
    struct trash_scan *s = f->scan;
    int ret = s->layout == NULL ? open_sources(s, client_layout(job->op.c)) : 0;

    op_wake_at(&job->op, UINT64_MAX);
    for (; ret == 0 && f->next < s->layout->n_nodes && window_has_room(&f->window, 0); f->next++)
        if (needs_page(&s->sources[f->next]))
            ask(f, f->next);
    if (ret == 0 && (f->window.n > 0 || (ret = conclude(f)) == 1))
        return;
    job_finish(job, ret);
}

/* A later call must not take the nodes that have failed this one for needless. */
static void fetching_finish(struct job *job, int err)
{
    if (err < 0)
        pages_fini(((struct fetching *)job)->scan);
}

struct op *client_scan_trash(struct client *c, struct trash_scan *s, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct fetching), OP_OF_NODE, fetching_step,
                                         fetching_finish};
    struct fetching *f = job_new_untimed(&type, c, (struct span){0}, done, arg);

    if (f == NULL)
        return NULL;
    f->scan = s;
    f->job.window = &f->window;
    window_init(&f->window, f, ASKS_MAX, UINT64_MAX);
    return &f->job.op;
}
