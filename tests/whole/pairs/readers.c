/*
 * readers.c - another client changes a file under descriptors that stay open. All follow an
 * overwrite. An upload is a rename to a reader, but not to a writer or the holder of the file's
 * lock (docs/guide/mount.md, Open files).
 */
#include <string.h>
#include <unistd.h>

#include "tests/whole/machines/mounts.h"
#include "tests/whole/pairs/pairs.h"
#include "tests/whole/report/tally.h"

#define N_FILES 8U
#define N_ROUNDS 5U
#define POLL_US (100 * VT_MS)
#define UNREPORTED_LAG_US (2 * VT_S) /* limits.md: without a feed, "up to two seconds" */
#define OUTAGE_US (60 * VT_S)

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

static void upload(struct open_subject *f)
{
    buf_clear(&f->now);
    add_random_bytes(&f->now, draw_scale(16, 50000));
    put_value(f->key, buf_span(&f->now));
}

static uint64_t number_of_name(struct open_subject *f, struct program *p)
{
    struct file_info info;

    require_success(p, do_stat(p, f->key.text, &info));
    return info.ino;
}

static uint64_t number_of(struct descriptor *d)
{
    struct file_info info;

    require_success(d->program, VETTED(d->program, d->key, sys_fstat(d->file, &info)));
    return info.ino;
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

static void follow_overwrites(struct open_subject *f)
{
    uint64_t number = number_of(&f->reader);

    for (unsigned i = 0; i < N_ROUNDS; i++) {
        overwrite(f, f->other);
        await_caches();
        REQUIRE(CONSISTENT, shows(&f->reader, &f->now), "the reader of %s misses an overwrite",
                f->key.text);
        REQUIRE(CONSISTENT, number_of(&f->reader) == number && number_of_name(f, f->here) == number,
                "an overwrite changes the inode number of %s", f->key.text);
    }
}

/* Neither polls, nor later overwrites, nor a later writer, nor another file's lock move it. */
static void outlast_uploads(struct open_subject *f)
{
    struct program *p = program_new(f->here->session);
    uint64_t first = number_of(&f->reader), last = first, number;
    struct descriptor lock, writer;

    for (unsigned i = 0; i < N_ROUNDS; i++) {
        upload(f);
        if (chance(300))
            overwrite(f, f->other);
        for (uint64_t n = draw_between(0, N_ROUNDS); n > 0; n--)
            poll_end(f, &f->reader);
        require_old(f);
        await_caches();
        number = number_of_name(f, p);
        REQUIRE(CONSISTENT,
                number != first && number != last && number == number_of_name(f, f->other) &&
                    number_of(&f->reader) == first,
                "the inode numbers of %s do not show an upload as a rename", f->key.text);
        last = number;
    }
    require_success(p, do_open(p, f->key.text, O_RDWR, &writer));
    REQUIRE(CONSISTENT, shows(&writer, &f->now), "a new writer of %s misses an upload",
            f->key.text);
    require_success(f->here, do_open(f->here, f->lock_key.text, O_RDWR, &lock));
    require_success(f->here, do_lock(&lock, BY_FLOCK, F_WRLCK, true));
    require_old(f);
    require_success(f->here, do_close(&lock));
    require_success(p, do_close(&writer));
}

static void lock_after_upload(struct open_subject *f)
{
    struct descriptor rival;

    require_success(f->other, do_open(f->other, f->key.text, O_RDONLY, &rival));
    require_success(f->other, do_lock(&rival, BY_FLOCK, F_WRLCK, true));
    upload(f);
    require_success(f->other, do_close_and_release(&rival));
    require_success(f->here, do_lock(&f->reader, BY_FLOCK, F_WRLCK, true));
    REQUIRE(CONSISTENT, shows(&f->reader, &f->now), "the holder of the lock of %s misses an upload",
            f->key.text);
}

static void write_after_upload(struct open_subject *f)
{
    struct program *p = f->here;
    struct descriptor writer;
    uint64_t number;

    require_success(p, do_open(p, f->key.text, O_WRONLY | O_APPEND, &writer));
    number = number_of(&writer);
    upload(f);
    if (chance(500))
        await_caches();
    require_success(p, VETTED(p, f->key, sys_pwrite(writer.file, 0, span_str("more"))));
    REQUIRE(CONSISTENT, number_of(&writer) == number, "the inode number of the open %s changes",
            f->key.text);
    require_success(p, do_close(&writer));
    buf_add_span(&f->now, span_str("more"));
    REQUIRE(DURABLE, has_value(f->key, buf_span(&f->now)), "%s lacks what followed an upload",
            f->key.text);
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
        if (chance(600))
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
        for (uint64_t n = draw_between(0, 4); n > 0; n--)
            chance(500) ? poll_end(&f, &f.reader) : require_old(&f);
        if (chance(200))
            follow_overwrites(&f);
        else if (chance(300))
            outlast_uploads(&f);
        else if (chance(300))
            chance(500) ? lock_after_upload(&f) : write_after_upload(&f);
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

/* A stat would refresh the file, and so would a read that passes its end. */
static void require_starts(struct open_subject *files)
{
    for (struct open_subject *f = files; f < files + N_FILES; f++) {
        struct buf start = {0};

        require_success(f->here, VETTED(f->here, f->key, sys_pread(f->reader.file, 0, 8, &start)));
        REQUIRE(CONSISTENT, span_eq(buf_span(&start), span_of(f->now.data, 8)),
                "the reader of %s has outdated pages", f->key.text);
        buf_fini(&start);
    }
}

void poll_open_files(struct program *checker)
{
    struct session *s = mount_partner_without_feed(chance(300) ? MODE_HARD : MODE_DEFAULT);
    struct open_subject files[N_FILES];

    for (unsigned i = 0; i < N_FILES; i++) {
        struct open_subject *f = &files[i];

        *f =
            (struct open_subject){checker, program_new(s), .key = key_of(PAIRS_DIR "/polled%u", i)};
        overwrite(f, checker);
        require_success(f->here, do_open(f->here, f->key.text, O_RDONLY, &f->reader));
    }
    require_starts(files);
    if (chance(300)) {
        cut_off(s->seat);
        vt_sleep(OUTAGE_US);
        require_starts(files);
        reconnect(s->seat);
        vt_sleep(EPISODE_AFTERMATH_US);
    }
    for (unsigned i = 0; i < N_FILES; i++)
        overwrite(&files[i], checker);
    vt_sleep(UNREPORTED_LAG_US);
    require_starts(files);
    for (struct open_subject *f = files; f < files + N_FILES; f++) {
        require_success(f->here, do_close(&f->reader));
        buf_fini(&f->now);
    }
    session_stop(s, false);
    session_await_end(s);
    tally_add(TOPIC_WORKLOAD, "pairs: open files without a feed", 1);
}
