/*
 * outputs.c - a job keeps its output open, and checks no close. Meanwhile time passes, or another
 * client removes its directory or rotates its log. What a write has accepted must be stored, as
 * docs/guide/mount.md says. An upload must likewise show in its directory's stored times.
 */
#include <string.h>

#include "tests/whole/faults/faults.h"
#include "tests/whole/machines/mounts.h"
#include "tests/whole/pairs/pairs.h"
#include "tests/whole/report/tally.h"

#define OUTPUTS_DIR PAIRS_DIR "/outputs"
#define SLOW_KEY OUTPUTS_DIR "/slow"
#define N_BUFFERS 1024
#define PRIVATE_MODE 0750U
#define ROTATIONS_MAX 16U /* that a mount can follow */
#define SETTLE_US (4 * VT_S)

static void write_text(struct descriptor *d, const char *text)
{
    require_success(d->program, do_write(d, span_str(text)));
}

/* `server > log`, or a program that rewrites its status file all the time. */
static void overwrite_without_closing(struct program *job)
{
    struct key key = key_of(OUTPUTS_DIR "/log");
    bool rewrites = chance(500);
    struct descriptor d;
    uint64_t begun_us;

    put_value(key, span_str("old"));
    require_success(job, do_open(job, key.text, O_WRONLY | O_TRUNC, &d));
    begun_us = vt_now();
    write_text(&d, "new");
    for (unsigned i = 1; i <= 8; i++) {
        vt_sleep(VT_S);
        if (rewrites) {
            require_success(job, VETTED(job, key, sys_truncate(BY_FILE(d.file), 0)));
            sys_seek(d.file, 0);
            write_text(&d, "new");
        }
    }
    REQUIRE(SAFE_TO_SHARE, has_value(key, span_str("old")) || vt_now() > begun_us + 9 * VT_S,
            "the overwrite of %s is published early", key.text);
    vt_sleep(SETTLE_US);
    REQUIRE(DURABLE, has_value(key, span_str("new")), "%s is withheld for over 10 s", key.text);
    require_success(job, do_close(&d));
}

static void make_private(struct program *p, struct key dir)
{
    require_success(p, do_mkdir(p, dir.text));
    require_success(p, VETTED(p, dir, sys_chmod(BY_PATH(&p->task, dir.text), PRIVATE_MODE)));
}

/* `find -empty -delete` cannot see a file that is not flushed yet. */
static void remove_directories_of_new_file(struct program *job, struct program *cleaner, unsigned n)
{
    struct key outer = key_of(OUTPUTS_DIR "/out%u", n), inner = key_of("%s/in", outer.text);
    struct key key = key_of("%s/result", inner.text);
    struct descriptor d;
    struct file_info st;

    make_private(job, outer);
    make_private(job, inner);
    require_success(job, do_open(job, key.text, O_WRONLY | O_CREAT | O_TRUNC, &d));
    if (sys_rmdir(&cleaner->task, inner.text) == 0 && chance(500))
        (void)sys_rmdir(&cleaner->task, outer.text);
    if (chance(700))
        vt_sleep(draw_scale(100, 2 * VT_S));
    write_text(&d, "result");
    require_success(job, do_close(&d));
    REQUIRE(DURABLE, has_value(key, span_str("result")), "%s is lost to an rmdir", key.text);
    await_caches();
    for (unsigned i = 0; i < 2; i++) {
        require_success(cleaner, do_stat(cleaner, (i == 0 ? outer : inner).text, &st));
        REQUIRE(DURABLE, (st.mode & 0777 & ~PRIVATE_MODE) == 0,
                "a directory above %s is back with the mode %o", key.text, st.mode);
    }
}

/* limits.md: "An idle writer can lose track of a renamed file". */
static void rotate_out_of_reach(struct program *job, struct program *rotator)
{
    struct key key = key_of(OUTPUTS_DIR "/rotated"), first = key_of("%s.0", key.text);
    unsigned n_rotations = chance(500) ? ROTATIONS_MAX + 2 : 2;
    struct descriptor d;
    int err;

    put_value(key, span_str("old"));
    require_success(job, do_open(job, key.text, O_WRONLY | O_APPEND, &d));
    cut_off(job->session->seat);
    for (unsigned i = 0; i < n_rotations; i++) {
        require_success(rotator,
                        do_rename(rotator, key.text, key_of("%s.%u", key.text, i).text, 0));
        require_success(rotator, create_file(rotator, key.text, O_EXCL, span_str("")));
    }
    vt_sleep(SETTLE_US);
    reconnect(job->session->seat);
    vt_sleep(3 * SETTLE_US);
    err = sys_write(d.file, span_str("+new"));
    require_success(job, do_close(&d));
    REQUIRE(DURABLE,
            err >= 0 ? has_value(first, span_str("old+new"))
                     : err == -ESTALE && n_rotations > ROTATIONS_MAX,
            "a write to %s returns %d after %u rotations", key.text, err, n_rotations);
}

static void append_meanwhile(void *rival)
{
    for (unsigned i = 0; i < 4; i++) {
        vt_sleep(SETTLE_US);
        require_success(rival, create_file(rival, SLOW_KEY, O_APPEND, span_str("-")));
    }
}

/* The kernel splits this call into pieces that take longer in all than one of them may. */
static void append_slowly(struct program *job, struct program *rival)
{
    static struct span parts[N_BUFFERS];
    struct buf bytes = {0};
    struct descriptor d;
    const uint8_t *first;

    for (unsigned i = 0; i < N_BUFFERS; i++)
        parts[i] = span_str("x");
    put_value(key_of(SLOW_KEY), span_str("-"));
    require_success(job, do_open(job, SLOW_KEY, O_WRONLY | O_APPEND, &d));
    fork_call(append_meanwhile, rival);
    job->task.piece_pause_us = 6 * VT_S;
    REQUIRE(PROGRESS, sys_writev(d.file, parts, N_BUFFERS) >= 0, "a slow append fails");
    job->task.piece_pause_us = 0;
    require_success(job, do_close(&d));
    join_all();
    require_success(rival, read_file(rival, SLOW_KEY, &bytes));
    first = memchr(bytes.data, 'x', bytes.len);
    REQUIRE(ATOMIC, bytes.len == N_BUFFERS + 5 && memchr(first, '-', N_BUFFERS) == NULL,
            "a slow append is torn");
    buf_fini(&bytes);
}

/* No mount has the directory in its cache when the upload comes. */
static void upload_unwatched(struct program *checker)
{
    struct key dir = key_of(OUTPUTS_DIR "/uploads");
    struct file_info st;
    uint64_t begun_us;

    put_value(key_of("%s/", dir.text), span_str(""));
    vt_sleep(VT_S);
    begun_us = vt_now();
    put_value(key_of("%s/%s", dir.text, chance(500) ? "file" : "implicit/file"), span_str("new"));
    vt_sleep(SETTLE_US);
    require_success(checker, do_stat(checker, dir.text, &st));
    REQUIRE(DATES, st.mtime_ns >= (int64_t)(VT_EPOCH_US + begun_us) * 1000,
            "%s has an mtime from before an upload", dir.text);
}

/* No node can store the times of a directory without a marker. */
static void upload_watched(struct program *checker)
{
    struct key dir = key_of(OUTPUTS_DIR "/implicit");
    struct descriptor d;
    struct file_info st;
    uint64_t begun_us;

    put_value(key_of("%s/a", dir.text), span_str("old"));
    await_caches();
    require_success(checker, do_open(checker, dir.text, O_RDONLY | O_DIRECTORY, &d));
    await_caches();
    begun_us = vt_now();
    put_value(key_of("%s/b", dir.text), span_str("new"));
    await_caches();
    require_success(checker, VETTED(checker, dir, sys_fstat(d.file, &st)));
    REQUIRE(DATES, st.mtime_ns >= (int64_t)(VT_EPOCH_US + begun_us) * 1000,
            "%s has an mtime from before an upload", dir.text);
    require_success(checker, do_close(&d));
}

void keep_outputs(struct program *checker)
{
    struct session *s = mount_partner_in(MODE_DEFAULT, chance(250) ? IN_CONTAINER : ON_HOST);
    struct program *job = program_new(s);

    require_success(checker, do_mkdir(checker, OUTPUTS_DIR));
    overwrite_without_closing(job);
    for (unsigned i = 0; i < 4; i++)
        remove_directories_of_new_file(job, checker, i);
    if (world.tombstone_age_s == 0)
        rotate_out_of_reach(job, checker);
    if (!s->seat->kernel.hides_callers)
        append_slowly(job, checker);
    if (!faults_include(SKEWS_CLOCKS))
        (chance(500) ? upload_unwatched : upload_watched)(checker);
    session_stop(s, false);
    session_await_end(s);
    tally_add(TOPIC_WORKLOAD, "pairs: outputs", 1);
}
