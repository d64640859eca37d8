/*
 * holders.c - the holder of a lock changes the locked file and another, and gives way in one of the
 * ways that programs can. The next holder, on another mount, must see those changes through
 * descriptors that it has had all along. None may arrive later (docs/guide/mount.md, Locks).
 */
#include <string.h>

#include "tests/whole/machines/mounts.h"
#include "tests/whole/net/net.h"
#include "tests/whole/pairs/pairs.h"
#include "tests/whole/report/tally.h"

#define N_LOCKS 10U
#define FEED_LAG_US_MAX (800 * VT_MS)
#define RANGE_END 9U /* of the bytes that the next holder asks for */

enum release {
    BY_UNLOCK,
    BY_DOWNGRADE,
    BY_CLOSE,
    BY_PARTIAL_UNLOCK, /* not for flock, as is the next */
    BY_PARTIAL_DOWNGRADE,
    BY_CLOSING_DUP, /* only for POSIX locks, as is the next */
    BY_CLOSING_READER,
};

enum edit { EDIT_NONE, EDIT_PATCH, EDIT_EXTEND, EDIT_TRUNCATE, EDIT_OVERWRITE, EDIT_APPEND };

struct guarded {
    struct key key;
    enum edit edit;
    struct buf old, bytes, seen; /* before and after the edit; as the next holder has read it */
    struct descriptor writer, viewer;
};

struct contest {
    struct program *holder, *next;
    struct guarded files[2]; /* the locked one, and another */
    enum lock_kind kind;
    unsigned type; /* of the holder's lock */
    enum release release;
    struct descriptor lock, next_lock;
    bool may_discard; /* its explicit release has failed */
};

static struct contest contests[N_LOCKS];

#define FOR_EACH_FILE(f, c) for (struct guarded * (f) = (c)->files; (f) < (c)->files + 2; (f)++)

static int set_lock(struct descriptor *d, enum lock_kind kind, unsigned type, uint64_t end)
{
    struct program *p = d->program;
    struct lock_range range = {type, .end = kind == BY_FLOCK ? INT64_MAX : end};

    p->session->has_locked = true;
    p->locked_us = p->locked_us != 0 ? p->locked_us : vt_now();
    name_system_call(p, type == F_UNLCK ? "unlock" : "lock", d->key);
    return program_vet(p, STORES, sys_lock_range(d->file, kind, range, type != F_UNLCK));
}

static bool downgrades(const struct contest *c)
{
    return c->release == BY_DOWNGRADE || c->release == BY_PARTIAL_DOWNGRADE;
}

static void close_if_open(struct descriptor *d)
{
    if (d->file != NULL)
        (void)succeeded(d->program, do_close(d));
    d->file = NULL;
}

/* --- the holder --- */

static void open_and_lock(void *arg)
{
    struct contest *c = arg;

    FOR_EACH_FILE (f, c) {
        int flags = O_RDWR | (f->edit == EDIT_APPEND ? O_APPEND : 0);

        require_success(c->next,
                        do_open(c->next, f->key.text, chance(700) ? O_RDONLY : O_RDWR, &f->viewer));
        read_whole(&f->viewer, &f->seen);
        require_success(c->holder, do_open(c->holder, f->key.text, flags, &f->writer));
    }
    require_success(c->next, do_open(c->next, c->files->key.text, O_RDWR, &c->next_lock));
    require_success(c->holder,
                    do_open(c->holder, c->files->key.text,
                            c->release == BY_CLOSING_READER ? O_RDONLY : O_RDWR, &c->lock));
    require_success(c->holder,
                    set_lock(c->release == BY_CLOSING_READER ? &c->files->writer : &c->lock,
                             c->kind, c->type, INT64_MAX));
}

static void edit(struct guarded *f)
{
    struct program *p = f->writer.program;
    size_t at = f->edit == EDIT_PATCH ? draw_between(0, f->bytes.len - 1) : f->bytes.len;

    if (f->edit == EDIT_TRUNCATE || f->edit == EDIT_OVERWRITE) {
        at = f->bytes.len = f->edit == EDIT_TRUNCATE ? draw_between(1, f->bytes.len - 1) : 0;
        require_success(p, VETTED(p, f->key, sys_truncate(BY_FILE(f->writer.file), at)));
    }
    if (f->edit == EDIT_NONE || f->edit == EDIT_TRUNCATE)
        return;
    if (f->edit == EDIT_PATCH)
        f->bytes.data[at] ^= 1;
    else
        add_random_bytes(&f->bytes, draw_scale(8, 5000));
    sys_seek(f->writer.file, at);
    require_success(
        p, do_write(&f->writer,
                    span_of(f->bytes.data + at, f->edit == EDIT_PATCH ? 1 : f->bytes.len - at)));
}

static int give_way(struct contest *c)
{
    uint64_t end = c->release >= BY_PARTIAL_UNLOCK ? RANGE_END : INT64_MAX;
    struct descriptor closed = c->lock;

    if (downgrades(c))
        return set_lock(&c->lock, c->kind, F_RDLCK, end);
    if (c->release == BY_UNLOCK || c->release == BY_PARTIAL_UNLOCK)
        return set_lock(&c->lock, c->kind, F_UNLCK, end);
    if (c->release == BY_CLOSING_DUP)
        (void)sys_dup(closed.file);
    else
        c->lock.file = NULL;
    (void)succeeded(c->holder, do_close(&closed));
    return 0; /* "the mount keeps the lock until it has flushed the changes" */
}

static void edit_and_give_way(void *arg)
{
    struct contest *c = arg;

    FOR_EACH_FILE (f, c)
        edit(f);
    c->may_discard = !succeeded(c->holder, give_way(c));
}

/* After a failed downgrade, the holder may still have its exclusive lock. */
static void repeat_downgrade(void *arg)
{
    struct contest *c = arg;

    if (c->may_discard && downgrades(c))
        require_success(c->holder, give_way(c));
}

/* --- the next holder --- */

static void follow(void *arg)
{
    struct contest *c = arg;

    require_success(c->next,
                    set_lock(&c->next_lock, c->kind, downgrades(c) ? F_RDLCK : F_WRLCK, RANGE_END));
    FOR_EACH_FILE (f, c) {
        read_whole(&f->viewer, &f->seen);
        REQUIRE(CONSISTENT,
                span_eq(buf_span(&f->seen), buf_span(&f->bytes)) ||
                    (c->may_discard && span_eq(buf_span(&f->seen), buf_span(&f->old))),
                "the next holder misses edit %d of %s, after release %d of lock kind %d", f->edit,
                f->key.text, c->release, c->kind);
    }
}

static void meet(void *arg)
{
    bool waits = chance(500);

    open_and_lock(arg);
    if (waits) {
        fork_call(follow, arg);
        vt_sleep(draw_scale(VT_MS, 300 * VT_MS));
    }
    edit_and_give_way(arg);
    if (!waits)
        follow(arg);
}

static void close_all(void *arg)
{
    struct contest *c = arg;

    close_if_open(&c->lock);
    close_if_open(&c->next_lock);
    FOR_EACH_FILE (f, c) {
        close_if_open(&f->writer);
        close_if_open(&f->viewer);
    }
}

static void check_stored(void *arg)
{
    struct contest *c = arg;

    FOR_EACH_FILE (f, c) {
        REQUIRE(ATOMIC, has_value(f->key, buf_span(&f->seen)),
                "a guarded change of %s arrives after the next holder has read it", f->key.text);
        buf_fini(&f->old);
        buf_fini(&f->bytes);
        buf_fini(&f->seen);
    }
}

/* --- the course --- */

static void draw_contest(struct contest *c, bool is_cut_off)
{
    static const enum release last_releases[] = {
        [BY_FLOCK] = BY_CLOSE, [BY_FCNTL] = BY_CLOSING_READER, [BY_OFD] = BY_PARTIAL_DOWNGRADE};

    *c = (struct contest){.kind = (enum lock_kind)draw_between(BY_FLOCK, BY_OFD)};
    c->release = (enum release)draw_between(BY_UNLOCK, last_releases[c->kind]);
    c->type = downgrades(c) || chance(750) ? F_WRLCK : F_RDLCK;
    /* A shared lock guards no other file. */
    c->files[0].edit = (enum edit)draw_between(EDIT_NONE, EDIT_APPEND);
    c->files[1].edit = (enum edit)draw_between(EDIT_NONE, c->type == F_WRLCK ? EDIT_APPEND : 0);
    FOR_EACH_FILE (f, c) {
        if (is_cut_off && (f->edit == EDIT_TRUNCATE || f->edit == EDIT_OVERWRITE))
            f->edit = EDIT_PATCH; /* one call, so that a discard takes all or nothing */
        f->key = key_of(PAIRS_DIR "/held%u.%u", (unsigned)(c - contests), (unsigned)(f - c->files));
        add_random_bytes(&f->old, draw_scale(16, 100U << 10));
        buf_set(&f->bytes, buf_span(&f->old));
        put_value(f->key, buf_span(&f->old));
    }
}

static void for_all_contests(void (*fn)(void *))
{
    for (unsigned i = 0; i < N_LOCKS; i++)
        fork_call(fn, &contests[i]);
    join_all();
}

static void give_way_while_cut_off(struct seat *s)
{
    for_all_contests(open_and_lock);
    cut_off(s);
    for_all_contests(edit_and_give_way);
    reconnect(s);
    vt_sleep(EPISODE_AFTERMATH_US);
    for_all_contests(repeat_downgrade);
    for_all_contests(follow);
}

/* A prompt feed would bring the next holder's files up to date without the lock. */
static void meet_with_late_feed(const struct seat *s)
{
    uint64_t lag_us = draw_between(0, FEED_LAG_US_MAX);

    net_set_stream_lag(s->machine, lag_us);
    for_all_contests(meet);
    net_set_stream_lag(s->machine, 0);
    vt_sleep(lag_us);
}

void hand_locks_over(struct program *checker)
{
    static const enum mode modes[] = {MODE_DEFAULT, MODE_NOCTO, MODE_WRITEBEHIND};
    /* A tombstone must outlast any delay of a write. */
    bool is_cut_off = world.tombstone_age_s == 0 && chance(250);
    struct session *s;

    for (unsigned i = 0; i < N_LOCKS; i++)
        draw_contest(&contests[i], is_cut_off);
    s = mount_partner_in(is_cut_off ? MODE_DEFAULT : modes[draw_between(0, 2)],
                         chance(250) ? IN_CONTAINER : ON_HOST);
    for (struct contest *c = contests; c < contests + N_LOCKS; c++) {
        bool holds_there = is_cut_off || chance(600);

        c->holder = program_new(holds_there ? s : checker->session);
        c->next = program_new(holds_there ? checker->session : s);
    }
    if (is_cut_off)
        give_way_while_cut_off(s->seat);
    else
        meet_with_late_feed((chance(500) ? s : checker->session)->seat);
    for_all_contests(close_all);
    session_stop(s, false);
    session_await_end(s);
    for_all_contests(check_stored);
    tally_add(TOPIC_WORKLOAD, "pairs: holders", !is_cut_off);
    tally_add(TOPIC_WORKLOAD, "pairs: holders in a partition", is_cut_off);
}
