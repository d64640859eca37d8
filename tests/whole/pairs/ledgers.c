/*
 * ledgers.c - the holder of a lock appends to another file, in turns with a program that has no
 * lock. Their mount is cut off until the lock has a new holder. Then none of the old holder's lines
 * may arrive any more, and all of the other program's must (docs/guide/mount.md, Losing a lock).
 */
#include "tests/whole/machines/mounts.h"
#include "tests/whole/pairs/pairs.h"
#include "tests/whole/report/tally.h"

#define LOCK_KEY PAIRS_DIR "/ledger.lock"
#define LEDGER_KEY PAIRS_DIR "/ledger"

struct clerk {
    struct descriptor lock, ledger;
    const char *mark; /* one byte, which stands for a line */
    size_t n_written;
};

static void open_files(struct clerk *c, struct session *s)
{
    struct program *p = program_new(s);

    require_success(p, do_open(p, LOCK_KEY, O_RDWR, &c->lock));
    require_success(p, do_open(p, LEDGER_KEY, O_WRONLY | O_APPEND, &c->ledger));
}

static void take_lock(struct clerk *c, enum lock_kind kind)
{
    struct program *p = c->lock.program;
    struct lock_range all = {F_WRLCK, .end = INT64_MAX};

    p->session->has_locked = true;
    p->locked_us = vt_now();
    require_success(p, VETTED(p, c->lock.key, sys_lock_range(c->lock.file, kind, all, true)));
}

static void append(struct clerk *c)
{
    require_success(c->ledger.program, do_write(&c->ledger, span_str(c->mark)));
    c->n_written++;
}

static size_t count_marks(struct program *reader, const struct clerk *c)
{
    struct descriptor d;
    struct buf all = {0};
    size_t n = 0;

    require_success(reader, do_open(reader, LEDGER_KEY, O_RDONLY, &d));
    read_whole(&d, &all);
    require_success(reader, do_close(&d));
    for (size_t i = 0; i < all.len; i++)
        n += all.data[i] == (uint8_t)c->mark[0];
    buf_fini(&all);
    return n;
}

/* Each descriptor of the ledger may hear of the discard. */
static void close_files(struct clerk *c)
{
    (void)sys_close(c->ledger.file, true);
    (void)sys_close(c->lock.file, true);
}

void append_after_losing_a_lock(struct program *checker)
{
    enum lock_kind kind = (enum lock_kind)draw_between(BY_FLOCK, BY_OFD);
    bool tells_callers_apart = chance(750);
    struct clerk old = {.mark = "o"}, next = {.mark = "n"}, other = {.mark = "x"};
    struct session *s;
    size_t n_seen;
    int late;

    put_value(key_of(LOCK_KEY), span_str(""));
    put_value(key_of(LEDGER_KEY), span_str("-"));
    s = mount_partner_in(MODE_DEFAULT, tells_callers_apart ? ON_HOST : IN_CONTAINER);
    open_files(&old, s);
    open_files(&other, s);
    open_files(&next, checker->session);
    take_lock(&old, kind);
    cut_off(s->seat);
    for (uint64_t n = draw_between(1, 5); n > 0; n--)
        append(chance(500) ? &old : &other);
    take_lock(&next, kind);
    n_seen = count_marks(checker, &old);
    reconnect(s->seat);
    vt_sleep(EPISODE_AFTERMATH_US + world.lock_lease_s * VT_S);
    late = sys_write(old.ledger.file, span_str(old.mark));
    REQUIRE(ATOMIC, late == -EIO, "an append under a lost lock returns %d", late);
    if (tells_callers_apart)
        append(&other);
    close_files(&old);
    close_files(&other);
    close_files(&next);
    session_stop(s, false);
    session_await_end(s);
    REQUIRE(DURABLE, count_marks(checker, &other) == other.n_written,
            "a lost lock takes the lines of another program along");
    /* limits.md: "Appends to other files that the mount has already accepted are still stored". */
    REQUIRE(ATOMIC, count_marks(checker, &old) == (tells_callers_apart ? n_seen : old.n_written),
            "the ledger has the wrong number of lines from a lost lock's holder");
    tally_add(TOPIC_WORKLOAD, "pairs: ledgers", 1);
}
