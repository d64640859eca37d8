/*
 * edits.c - a mount edits files at random, and closes them: at once, after a pause, or while it is
 * cut off. Before it has stored a file, a rival may append to that, or ask for its lock.
 */
#include <string.h>

#include "tests/whole/checks/discards.h"
#include "tests/whole/machines/mounts.h"
#include "tests/whole/pairs/pairs.h"
#include "tests/whole/report/tally.h"

#define N_FILES 8U
#define EDITS_MAX 6U
#define N_LABELS 2U
#define RIVAL_LINE "the rival's line\n"

static const char *const labels[N_LABELS] = {"user.one", "user.two"};

enum ending { ENDS_AT_ONCE, ENDS_AFTER_PAUSE, ENDS_CUT_OFF };
enum rival { RIVAL_NONE, RIVAL_APPENDS, RIVAL_LOCKS };

struct edited {
    struct key key;
    struct program *editor, *checker;
    struct descriptor d;
    enum ending ending;
    enum rival rival;
    enum lock_kind lock_kind;
    bool is_overwritten;
    struct buf old, bytes;   /* without and with the edits */
    struct buf locked_bytes; /* what the rival has read under the lock */
    bool expires, has_label[N_LABELS];
    uint32_t mode;    /* 0: none was set */
    int64_t mtime_ns; /* 0: none was set since the last write */
};

static void resize(struct buf *bytes, size_t len, uint8_t filler)
{
    while (bytes->len < len)
        buf_u8(bytes, filler);
    bytes->len = len;
}

static void toggle_label(struct edited *f, struct program *p)
{
    uint64_t i = draw_between(0, N_LABELS - 1);

    f->has_label[i] = !f->has_label[i];
    set_label(p, f->key, labels[i], f->has_label[i]);
}

static void create(struct edited *f)
{
    struct program *client = program_new(NULL);
    struct http_call call = {"PUT", .key = f->key.text};

    resize(&f->old, chance(400) ? draw_between(100U << 10, 300U << 10) : draw_scale(8, 9000), '.');
    buf_add_span(&f->bytes, buf_span(&f->old));
    f->expires = chance(500);
    call.query = f->expires ? "?ttl=2000000000" : NULL;
    call.body = buf_span(&f->old);
    require_success(client, send_http(client, call));
}

/* --- the editor --- */

/* Stays within a file that has contents, so that it commutes with an append. */
static void write_somewhere(struct edited *f)
{
    size_t at = 0, len = 1;

    if (f->bytes.len > 0) {
        at = draw_between(0, f->bytes.len - 1);
    } else {
        len = draw_scale(1, 4000);
        resize(&f->bytes, len, 0);
    }
    memset(f->bytes.data + at, (int)draw_between('a', 'z'), len);
    sys_seek(f->d.file, at);
    require_success(f->editor, do_write(&f->d, span_of(f->bytes.data + at, len)));
    f->mtime_ns = 0;
}

static void set_mtime(struct edited *f, struct subject s)
{
    struct program *p = f->editor;

    f->mtime_ns = (int64_t)draw_between(1, VT_EPOCH_US) * 1000;
    require_success(p, VETTED(p, f->key, sys_utimens(s, TIME_UNCHANGED, f->mtime_ns)));
}

static void edit(struct edited *f)
{
    struct program *p = f->editor;
    struct subject s = chance(500) ? BY_FILE(f->d.file) : BY_PATH(&p->task, f->key.text);

    if (f->rival == RIVAL_NONE && chance(400)) {
        resize(&f->bytes, draw_between(1, f->old.len + f->old.len / 4), 0);
        f->mtime_ns = 0;
        require_success(p, VETTED(p, f->key, sys_truncate(s, f->bytes.len)));
    } else if (chance(250)) {
        write_somewhere(f);
    } else if (chance(400)) {
        set_mtime(f, s);
    } else if (chance(400)) {
        f->mode = 0600 | (uint32_t)draw_between(0, 077);
        require_success(p, VETTED(p, f->key, sys_chmod(s, f->mode)));
    } else {
        toggle_label(f, p);
    }
}

/* Before a cut there is only one write, so that a discard takes all or nothing. */
static void open_and_edit(void *arg)
{
    struct edited *f = arg;
    struct program *p = f->editor;

    require_success(p, do_open(p, f->key.text, O_RDWR | (f->is_overwritten ? O_TRUNC : 0), &f->d));
    if (f->rival == RIVAL_LOCKS)
        require_success(p, do_lock(&f->d, f->lock_kind, F_WRLCK, true));
    if (f->is_overwritten)
        buf_clear(&f->bytes);
    if (f->is_overwritten || f->ending == ENDS_CUT_OFF)
        write_somewhere(f);
    if (f->ending == ENDS_CUT_OFF)
        return;
    for (uint64_t n = draw_between(0, EDITS_MAX); n > 0; n--)
        edit(f);
    if (chance(300)) /* as cp -p does */
        set_mtime(f, BY_FILE(f->d.file));
}

static void close_edited(void *arg)
{
    struct edited *f = arg;

    if (f->ending == ENDS_AFTER_PAUSE)
        vt_sleep(draw_between(0, 3 * VT_S));
    (void)succeeded(f->editor, do_close(&f->d));
}

/* --- the rival --- */

static void append_as_rival(void *arg)
{
    struct edited *f = arg;
    struct http_call call = {"POST", f->key.text, "?append", .body = span_str(RIVAL_LINE)};
    struct program *client;

    if (f->rival != RIVAL_APPENDS)
        return;
    client = program_new(NULL);
    require_success(client, send_http(client, call));
    if (f->is_overwritten) /* its close has failed, so it yields */
        buf_set(&f->bytes, buf_span(&f->old));
    buf_add_str(&f->bytes, RIVAL_LINE);
    buf_add_str(&f->old, RIVAL_LINE);
    f->mtime_ns = 0;
}

static void lock_as_rival(void *arg)
{
    struct edited *f = arg;
    struct program *p = f->checker;
    struct descriptor d;

    if (f->rival != RIVAL_LOCKS)
        return;
    require_success(p, do_open(p, f->key.text, O_RDWR, &d));
    require_success(p, do_lock(&d, f->lock_kind, F_WRLCK, true));
    require_success(p, do_read(&d, f->bytes.len + 1, &f->locked_bytes));
    require_success(p, do_close(&d));
}

/* --- checking --- */

static void check_value(const struct edited *f)
{
    const struct session *s = f->editor->session;
    struct file_ref file = {span_str(f->key.text), s->started_us};
    bool may_be_old = f->ending == ENDS_CUT_OFF && discard_explains(s, file, -EIO);
    struct program *client = program_new(NULL);
    struct net_response r;
    struct span value;
    char date[48];
    bool expires;

    require_success(client, do_http(client, (struct http_call){"GET", .key = f->key.text}, &r));
    value = buf_span(&r.body);
    REQUIRE(DURABLE,
            span_eq(value, buf_span(&f->bytes)) ||
                (may_be_old && span_eq(value, buf_span(&f->old))),
            "%s has %zu bytes, which differ from the expected %zu", f->key.text, value.len,
            f->bytes.len);
    REQUIRE(ATOMIC, f->rival != RIVAL_LOCKS || span_eq(value, buf_span(&f->locked_bytes)),
            "a guarded change of %s arrives after the next holder has read it", f->key.text);
    expires = f->expires && (!f->is_overwritten || span_eq(value, buf_span(&f->old)));
    REQUIRE(EXPIRY, net_response_header(&r, "Kvfs-Expires", date, sizeof(date)) == expires,
            "%s has %s expiry time", f->key.text, expires ? "no" : "an");
    net_response_fini(&r);
}

static void check(void *arg)
{
    const struct edited *f = arg;
    struct file_info st;

    check_value(f);
    require_success(f->checker, do_stat(f->checker, f->key.text, &st));
    REQUIRE(DURABLE, f->mode == 0 || (st.mode & 0777) == f->mode, "%s has lost its mode",
            f->key.text);
    REQUIRE(DATES, f->mtime_ns == 0 || st.mtime_ns == f->mtime_ns,
            "%s has lost the mtime that was set after its last write", f->key.text);
    for (unsigned i = 0; i < N_LABELS; i++)
        REQUIRE(DURABLE, has_label(f->checker, f->key, labels[i]) == f->has_label[i],
                "%s has lost the last change of %s", f->key.text, labels[i]);
}

/* --- the course --- */

static struct edited files[N_FILES];

static void for_all_files(void (*fn)(void *))
{
    for (unsigned i = 0; i < N_FILES; i++)
        fork_call(fn, &files[i]);
    join_all();
}

static void set_up(struct program *checker, enum ending ending)
{
    for (struct edited *f = files; f < files + N_FILES; f++) {
        f->key = key_of(PAIRS_DIR "/%u", (unsigned)(f - files));
        f->checker = program_new(checker->session);
        f->ending = ending;
        f->rival = chance(ending == ENDS_CUT_OFF ? 400 : 100) ? RIVAL_LOCKS : RIVAL_NONE;
        f->rival = chance(350) ? RIVAL_APPENDS : f->rival;
        f->lock_kind = (enum lock_kind)draw_between(BY_FLOCK, BY_OFD);
        if (f->rival == RIVAL_NONE || (f->rival == RIVAL_APPENDS && ending == ENDS_CUT_OFF))
            f->is_overwritten = chance(500);
        create(f);
    }
    await_caches();
    for (struct edited *f = files; f < files + N_FILES; f++)
        toggle_label(f, checker);
}

/* A service on the same mount goes on with its log, which somebody watches. */
static void log_and_watch(void *arg)
{
    struct descriptor *log = arg, *reader = log + 1;
    struct program *p = log->program;
    struct buf bytes = {0};

    p->reads_from_memory = !world.has_small_machines;
    if (succeeded(p, do_write(log, span_str("a line\n"))))
        (void)succeeded(p, do_read(reader, 100, &bytes));
    buf_fini(&bytes);
    (void)succeeded(p, do_close(reader));
    (void)succeeded(p, do_close(log));
}

static void close_while_cut_off(struct seat *s)
{
    struct program *p = program_new(s->session);
    struct descriptor log[2];

    require_success(p, do_open(p, PAIRS_DIR "/log", O_WRONLY | O_APPEND | O_CREAT, &log[0]));
    require_success(p, do_open(p, PAIRS_DIR "/log", O_RDONLY, &log[1]));
    cut_off(s);
    fork_call(log_and_watch, log);
    for_all_files(close_edited);
    vt_sleep(draw_scale(100 * VT_MS, 2 * world.timeout_s * VT_S));
    for_all_files(append_as_rival);
    reconnect(s);
    for_all_files(lock_as_rival);
    vt_sleep(EPISODE_AFTERMATH_US);
}

void meet_unflushed_edits(struct program *checker)
{
    /* A tombstone must outlast any delay of a write. */
    bool is_cut = world.tombstone_age_s == 0 && chance(350);
    struct session *s;

    set_up(checker, is_cut ? ENDS_CUT_OFF : chance(600) ? ENDS_AFTER_PAUSE : ENDS_AT_ONCE);
    s = mount_partner(!is_cut && chance(550) ? MODE_WRITEBEHIND : MODE_DEFAULT);
    for (unsigned i = 0; i < N_FILES; i++)
        files[i].editor = program_new(s);
    for_all_files(open_and_edit);
    if (is_cut) {
        close_while_cut_off(s->seat);
    } else {
        for_all_files(append_as_rival);
        for_all_files(close_edited);
        for_all_files(lock_as_rival);
    }
    session_stop(s, false);
    session_await_end(s);
    await_caches();
    for_all_files(check);
    tally_add(TOPIC_WORKLOAD, "pairs: edits", !is_cut);
    tally_add(TOPIC_WORKLOAD, "pairs: edits before a partition", is_cut);
}
