/*
 * followers.c - programs follow a log while it grows, and others poll its size. The kernel zeroes a
 * page beyond each size that a reply gives it, but a follower must get only the appended bytes.
 */
#include "tests/whole/machines/mounts.h"
#include "tests/whole/pairs/pairs.h"
#include "tests/whole/report/tally.h"

#define N_LINES 100U
#define N_FOLLOWERS 3U
#define PAUSE_MAX_US 300U

static struct {
    struct key key;
    struct buf written;
    bool is_complete;
} log_file;

static void pause_briefly(void)
{
    vt_sleep(draw_scale(1, PAUSE_MAX_US));
}

static void append_lines(void *program)
{
    bool syncs = chance(300);
    struct descriptor d;

    require_success(program, do_open(program, log_file.key.text, O_WRONLY | O_APPEND, &d));
    for (unsigned i = 0; i < N_LINES; i++) {
        struct key line = key_of("line %u of the log\n", i);

        buf_add_span(&log_file.written, span_str(line.text));
        require_success(program, do_write(&d, span_str(line.text)));
        if (syncs)
            require_success(program, do_fsync(&d));
        if (chance(500))
            pause_briefly();
    }
    require_success(program, do_close(&d));
    log_file.is_complete = true;
}

/* Polls slow down while the appender waits for the cluster. */
static void await_growth(size_t *seen_len, unsigned *n_idle)
{
    *n_idle = *seen_len == log_file.written.len ? *n_idle + 1 : 0;
    *seen_len = log_file.written.len;
    pause_briefly();
    vt_sleep((uint64_t)*n_idle * *n_idle * *n_idle);
}

static void follow(void *program)
{
    struct buf got = {0};
    struct descriptor d;
    unsigned n_idle = 0;
    size_t seen_len = 0;

    require_success(program, do_open(program, log_file.key.text, O_RDONLY, &d));
    while (!log_file.is_complete) {
        require_success(program, do_read(&d, draw_scale(1, 8192), &got));
        REQUIRE(CONSISTENT, span_has_prefix(buf_span(&log_file.written), buf_span(&got)),
                "a follower of %s reads bytes that nobody has written", log_file.key.text);
        await_growth(&seen_len, &n_idle);
    }
    require_success(program, do_close(&d));
    buf_fini(&got);
}

static void poll_size(void *program)
{
    unsigned n_idle = 0;
    size_t seen_len = 0;

    while (!log_file.is_complete) {
        require_success(program, do_stat(program, log_file.key.text, &(struct file_info){0}));
        await_growth(&seen_len, &n_idle);
    }
}

void follow_growing_log(struct program *checker)
{
    struct session *s = mount_partner(MODE_DEFAULT);

    log_file.key = key_of(PAIRS_DIR "/followed");
    buf_set(&log_file.written, span_str("first\n"));
    put_value(log_file.key, buf_span(&log_file.written));
    fork_call(append_lines, program_new(chance(700) ? s : checker->session));
    for (unsigned i = 0; i < N_FOLLOWERS; i++) {
        fork_call(follow, program_new(s));
        fork_call(poll_size, program_new(s));
    }
    join_all();
    session_stop(s, false);
    session_await_end(s);
    buf_fini(&log_file.written);
    tally_add(TOPIC_WORKLOAD, "pairs: followers", 1);
}
