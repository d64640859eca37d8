/*
 * readers.c - another mount overwrites a file under descriptors that stay open. A writer and the
 * holder of a lock get the new contents, a reader keeps the old ones, and one that waits at the end
 * switches (docs/guide/mount.md, Open files).
 */
#include <string.h>
#include <unistd.h>

#include "tests/whole/machines/mounts.h"
#include "tests/whole/pairs/pairs.h"
#include "tests/whole/report/tally.h"

#define N_FILES 8U
#define N_ROUNDS 5U
#define POLL_US (100 * VT_MS)
#define POLLS_MIN 3U  /* that make a reader one that waits */
#define POLLS_MAX 40U /* which outlast the pause that its earlier reads have caused */

struct open_subject {
    struct program *other, *here;
    struct key key, lock_key;
    struct buf old, now;
    struct descriptor reader;
};

static void overwrite(struct open_subject *f, struct program *p)
{
    buf_clear(&f->now);
    add_random_bytes(&f->now, draw_scale(16, 50000));
    require_success(p, create_file(p, f->key.text, O_TRUNC, buf_span(&f->now)));
}

static bool shows(struct descriptor *d, const struct buf *expected)
{
    struct buf bytes = {0};
    bool is_same;

    read_whole(d, &bytes);
    is_same = span_eq(buf_span(&bytes), buf_span(expected));
    buf_fini(&bytes);
    return is_same;
}

/* Asks for more at the end of the old version, in one of the ways that programs do. */
static void poll_end(struct open_subject *f, struct descriptor *d)
{
    struct program *p = d->program;
    struct file_info info;
    struct buf bytes = {0};

    sys_seek(d->file, f->old.len);
    require_success(p, chance(300)   ? VETTED(p, f->key, sys_fstat(d->file, &info))
                       : chance(500) ? VETTED(p, f->key, sys_lseek(d->file, 0, SEEK_END))
                                     : VETTED(p, f->key, sys_read(d->file, 1, &bytes)));
    buf_fini(&bytes);
    vt_sleep(POLL_US);
}

static void require_old(struct open_subject *f)
{
    REQUIRE(SAFE_TO_SHARE, shows(&f->reader, &f->old), "the reader of %s has lost its version",
            f->key.text);
}

static void read_again_and_again(struct open_subject *f)
{
    for (unsigned i = 0; i < N_ROUNDS; i++) {
        if (i == 0 || chance(300))
            overwrite(f, f->other);
        vt_sleep(draw_scale(VT_MS, VT_S));
        for (uint64_t n = draw_between(0, POLLS_MIN - 1); n > 0; n--)
            poll_end(f, &f->reader);
        require_old(f);
    }
    await_caches();
    for (unsigned i = 0; i < POLLS_MAX; i++)
        poll_end(f, &f->reader);
    REQUIRE(CONSISTENT, shows(&f->reader, &f->now), "the reader of %s waits at its end in vain",
            f->key.text);
}

/* Neither a reader that waits, nor a writer that comes later, nor another's lock moves it. */
static void pause_beside_others(struct open_subject *f)
{
    struct program *p = program_new(f->here->session);
    struct descriptor waiting, lock, writer;

    require_success(p, do_open(p, f->key.text, O_RDONLY, &waiting));
    overwrite(f, f->other);
    require_success(p, do_open(p, f->key.text, O_RDWR, &writer));
    REQUIRE(CONSISTENT, shows(&writer, &f->now), "a new writer of %s misses an overwrite",
            f->key.text);
    for (unsigned i = 0; i < 2 * POLLS_MIN; i++)
        poll_end(f, &waiting);
    require_success(p, do_close_and_release(&waiting));
    require_success(p, do_open(p, f->lock_key.text, O_RDWR, &lock));
    require_success(p, do_lock(&lock, BY_FLOCK, F_WRLCK, true));
    require_old(f);
    require_success(p, do_close(&lock));
    require_success(p, do_close(&writer));
}

static void overwrite_under_lock(struct open_subject *f, struct program *p)
{
    struct descriptor lock;

    require_success(p, do_open(p, f->lock_key.text, O_RDWR, &lock));
    require_success(p, do_lock(&lock, BY_FLOCK, F_WRLCK, true));
    overwrite(f, p);
    require_success(p, do_close_and_release(&lock));
}

/*
 * The lock is another file. The worker has a descriptor that can write, beside another program's
 * reader, or one that cannot. The previous holder may be on its own mount.
 */
static void work_under_lock(struct open_subject *f)
{
    struct program *p = program_new(f->here->session);
    int flags = chance(500) ? O_RDWR : O_RDONLY;
    struct descriptor own, lock;

    require_success(p, do_open(p, f->lock_key.text, O_RDWR, &lock));
    require_success(p, do_open(p, f->key.text, flags, &own));
    for (uint64_t n = draw_between(1, 3); n > 0; n--) {
        if (chance(700)) {
            overwrite_under_lock(f, f->other);
        } else {
            overwrite(f, f->other);
            overwrite_under_lock(f, program_new(p->session));
        }
        if (flags == O_RDONLY || chance(500))
            require_success(p, do_lock(&lock, BY_FLOCK, chance(700) ? F_WRLCK : F_RDLCK, true));
        else
            await_caches();
        REQUIRE(CONSISTENT, shows(&own, &f->now), "the %s of %s misses an overwrite",
                flags == O_RDWR ? "writer" : "holder of the lock", f->key.text);
        require_success(p, do_lock(&lock, BY_FLOCK, F_UNLCK, false));
    }
    require_success(p, do_close(&own));
    require_success(p, do_close(&lock));
}

/* The revocation of the name waits for its directory, while the reader learns of its file's end. */
static void link_after_replacement(struct open_subject *f)
{
    struct key draft = key_of("%s.draft", f->key.text),
               to = key_of("shared/%s", strrchr(f->key.text, '/') + 1);
    struct program *p = f->here;
    struct descriptor dir;
    struct file_info info;

    put_value(draft, span_str("the successor"));
    require_success(p, do_open(p, PAIRS_DIR, O_RDONLY | O_DIRECTORY, &dir));
    kernel_stall_listing(dir.file, draw_scale(10 * VT_MS, 900 * VT_MS));
    require_success(p, do_close(&dir));
    require_success(f->other, do_rename(f->other, draft.text, f->key.text, 0));
    vt_sleep(draw_scale(1, 50 * VT_MS));
    require_success(p, VETTED(p, f->key, sys_fstat(f->reader.file, &info)));
    require_old(f);
    require_success(p, do_link(p, f->key.text, to.text));
    REQUIRE(CONSISTENT, has_value(to, span_str("the successor")), "%s is a link to a replaced file",
            to.text);
}

/* A call that overtakes the change feed must not keep the mount from dropping its pages. */
static void touch_before_feed(struct open_subject *f)
{
    const struct vt_machine *machine = f->here->session->seat->machine;
    struct program *p = f->here;
    struct descriptor writer;
    struct buf start = {0};

    require_success(p, do_open(p, f->key.text, O_RDWR, &writer));
    require_old(f);
    net_set_stream_lag(machine, 300 * VT_MS);
    overwrite(f, f->other);
    require_success(p, VETTED(p, f->key, sys_chmod(BY_FILE(writer.file), 0640)));
    net_set_stream_lag(machine, 0);
    await_caches();
    require_success(p, VETTED(p, f->key, sys_pread(writer.file, 0, 8, &start)));
    REQUIRE(CONSISTENT, span_eq(buf_span(&start), span_of(f->now.data, 8)),
            "the writer of %s keeps the pages of an overwritten version", f->key.text);
    require_success(p, do_close(&writer));
    buf_fini(&start);
}

void overwrite_open_files(struct program *checker)
{
    enum location where = chance(250) ? IN_CONTAINER : ON_HOST;
    struct session *s = mount_partner_in(MODE_DEFAULT, where);

    for (unsigned i = 0; i < N_FILES; i++) {
        struct open_subject f = {checker, program_new(s), key_of(PAIRS_DIR "/read%u", i),
                                 .lock_key = key_of(PAIRS_DIR "/read%u.lock", i)};

        put_value(f.lock_key, span_of(NULL, 0));
        overwrite(&f, checker);
        buf_set(&f.old, buf_span(&f.now));
        require_success(f.here, do_open(f.here, f.key.text, O_RDONLY, &f.reader));
        for (uint64_t n = draw_between(0, 4); n > 0; n--) /* which proves nothing about later */
            chance(500) ? poll_end(&f, &f.reader) : require_old(&f);
        if (chance(400))
            read_again_and_again(&f);
        else if (where == ON_HOST && chance(300)) /* limits.md, In a container */
            pause_beside_others(&f);
        else if (where == ON_HOST && chance(250))
            link_after_replacement(&f);
        else if (chance(200))
            touch_before_feed(&f);
        else
            work_under_lock(&f);
        require_success(f.here, do_close(&f.reader));
        buf_fini(&f.old);
        buf_fini(&f.now);
    }
    session_stop(s, false);
    session_await_end(s);
    tally_add(TOPIC_WORKLOAD, "pairs: open files", 1);
}
