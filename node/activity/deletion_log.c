/*
 * deletion_log.c - each file begins with a log_page line, whose `next` is the position of the
 * file's first byte in the whole log. So a cursor stays valid while the files rotate.
 */
#include "node/activity/deletion_log.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/base/bg_task.h"
#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/base/text.h"
#include "node/store/data_dir.h"

#define QUEUE_LEN_MAX (4U << 20)
#define MEMORY_LEN_MAX (4U << 20)
#define PAGE_LEN (1U << 20)
#define HEAD_LEN_MAX 96U
#define GATHER_US 250000U
#define FREE_LEN_MIN (64U << 20) /* or an eighth of the disk: as much as the store's reserve */

static_assert(HEAD_LEN_MAX + DELETION_LINE_MAX < DELETION_LOG_LEN_MIN / 2, "a line fits a file");

enum { OLDER, NEWER, N_PARTS };
static const char *const file_names[N_PARTS] = {"deletions.log.1", "deletions.log"};

/* One of the two files. len is 0 if there is none. */
struct part {
    int fd;            /* -1 in memory ... */
    struct buf memory; /* ... where this has the bytes */
    uint64_t position, begins_us;
    uint64_t head_len, len;
};
#define PART_NONE ((struct part){.fd = -1})

struct deletion_log {
    uint64_t part_len_max; /* 0: it is turned off */
    int dir_fd;            /* -1: in memory */
    struct bg_task task;

    pthread_mutex_t io_lock; /* guards the next three; taken before `lock` */
    struct part parts[N_PARTS];
    bool is_failing;
    bool is_torn; /* the newer part may end within a line */

    pthread_mutex_t lock; /* guards the rest */
    struct cluster *cluster;
    struct buf queue;
    uint64_t opened_us;
    uint64_t n_lost; /* and not yet in a DELETION_LOSS */
    bool is_awake;   /* the task will take another step without being woken */
};

/* --- the queue -------------------------------------------------------------------------------- */

static uint64_t now_us_locked(const struct deletion_log *log)
{
    uint64_t us = log->cluster != NULL ? cluster_now(log->cluster).now_us
                                       : clock_real()->wall_us(clock_real());

    return max_u64(1, min_u64(us, BALLOT_TIME_MAX_US));
}

void deletion_log_follow(struct deletion_log *log, struct cluster *cluster)
{
    pthread_mutex_lock(&log->lock);
    log->cluster = cluster;
    pthread_mutex_unlock(&log->lock);
}

void deletion_log_add(struct deletion_log *log, struct deletion_entry e)
{
    size_t len;
    bool wakes;

    if (log->part_len_max == 0)
        return;
    pthread_mutex_lock(&log->lock);
    len = log->queue.len;
    e.time_us = now_us_locked(log);
    if (len < QUEUE_LEN_MAX)
        deletion_encode(&log->queue, &e);
    if (len >= QUEUE_LEN_MAX || log->queue.err < 0) {
        log->queue.len = len;
        log->queue.err = 0;
        log->n_lost++;
    }
    wakes = !log->is_awake;
    log->is_awake = true;
    pthread_mutex_unlock(&log->lock);
    if (wakes)
        bg_task_wake(&log->task);
}

/* --- the files -------------------------------------------------------------------------------- */

static void part_close(struct part *p)
{
    if (p->fd >= 0)
        close(p->fd);
    buf_fini(&p->memory);
    *p = PART_NONE;
}

/* After an error the part ends where it did before; later bytes overwrite what is beyond. */
static int part_append(struct part *p, struct span bytes)
{
    for (size_t done = 0; p->fd >= 0 && done < bytes.len;) {
        ssize_t n = pwrite(p->fd, bytes.data + done, bytes.len - done, (off_t)(p->len + done));

        if (n <= 0)
            return n < 0 ? -errno : -EIO;
        done += (size_t)n;
    }
    if (p->fd < 0)
        buf_add_span(&p->memory, bytes);
    if (p->memory.err < 0) {
        p->memory.err = 0;
        return -ENOMEM;
    }
    p->len += bytes.len;
    return 0;
}

/* Replaces *out by up to len bytes. */
static int part_read(const struct part *p, uint64_t offset, size_t len, struct buf *out)
{
    ssize_t n;

    len = (size_t)min_u64(len, p->len - offset);
    if (p->fd < 0)
        return buf_set(out, span_of(p->memory.data + offset, len));
    buf_clear(out);
    if (buf_reserve(out, len + 1) == NULL)
        return -ENOMEM;
    n = pread(p->fd, out->data, len, (off_t)offset);
    if (n < 0 || (n == 0 && len > 0))
        return n < 0 ? -errno : -EIO;
    out->len = (size_t)n;
    return 0;
}

/* A file that makes no sense counts as absent, and the next rotation replaces it. */
static void part_load(struct part *p, int dir_fd, const char *name)
{
    struct buf bytes = {0};
    struct log_page head;
    struct span rest, line;
    struct stat st;

    p->fd = openat(dir_fd, name, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
    if (p->fd >= 0 && fstat(p->fd, &st) == 0) {
        p->len = (uint64_t)st.st_size;
        (void)part_read(p, 0, HEAD_LEN_MAX, &bytes);
    }
    rest = buf_span(&bytes);
    line = text_until(&rest, '\n');
    if (line.len < bytes.len && log_page_decode(line, &head)) {
        p->position = head.next;
        p->begins_us = head.begins_us;
        p->head_len = line.len + 1;
    } else {
        part_close(p);
    }
    buf_fini(&bytes);
}

static void load_parts(struct deletion_log *log)
{
    struct part *older = &log->parts[OLDER], *newer = &log->parts[NEWER];
    struct buf last = {0};

    for (unsigned i = 0; i < N_PARTS; i++)
        if (log->part_len_max == 0)
            (void)unlinkat(log->dir_fd, file_names[i], 0);
        else
            part_load(&log->parts[i], log->dir_fd, file_names[i]);
    if (newer->len == 0 || older->position >= newer->position)
        part_close(older); /* there is a gap behind it */
    older->len = min_u64(older->len, newer->position - older->position);
    log->is_torn =
        newer->len > 0 && (part_read(newer, newer->len - 1, 1, &last) < 0 || last.data[0] != '\n');
    buf_fini(&last);
}

/* Begins the newer part. What was in it, if anything, becomes the older one. */
static int rotate(struct deletion_log *log, uint64_t begins_us)
{
    struct part *older = &log->parts[OLDER], *newer = &log->parts[NEWER];
    struct buf head = {0};
    int err = 0;

    if (newer->len > 0) {
        if (log->dir_fd >= 0 &&
            renameat(log->dir_fd, file_names[NEWER], log->dir_fd, file_names[OLDER]) < 0 &&
            errno != ENOENT)
            return -errno;
        part_close(older);
        *older = *newer;
    }
    *newer =
        (struct part){.fd = -1, .position = older->position + older->len, .begins_us = begins_us};
    if (log->dir_fd >= 0 &&
        (newer->fd = openat(log->dir_fd, file_names[NEWER],
                            O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600)) < 0)
        err = -errno;
    log_page_encode(&head, (struct log_page){.begins_us = begins_us, .next = newer->position});
    if (err == 0)
        err = head.err < 0 ? head.err : part_append(newer, buf_span(&head));
    newer->head_len = head.len;
    log->is_torn = false;
    buf_fini(&head);
    if (err < 0)
        part_close(newer);
    return err;
}

/* Returns the whole lines within the first len bytes. */
static struct span whole_lines(struct span text, uint64_t len)
{
    const uint8_t *end = len > 0 ? memrchr(text.data, '\n', (size_t)min_u64(text.len, len)) : NULL;

    return span_of(text.data, end != NULL ? (size_t)(end + 1 - text.data) : 0);
}

static uint64_t time_of(struct span line)
{
    uint64_t us = 0;

    (void)text_number(text_until(&line, ' '), BALLOT_TIME_MAX_US, &us);
    return us;
}

/* The last of a disk's space must be left for the deletions themselves. */
static bool lacks_room(const struct deletion_log *log)
{
    struct statvfs disk;

    return log->dir_fd >= 0 && fstatvfs(log->dir_fd, &disk) == 0 &&
           disk.f_bavail < disk.f_blocks / 8 && disk.f_bavail * disk.f_frsize < FREE_LEN_MIN;
}

/* Leaves in *lines those that it has not written. */
static int write_lines(struct deletion_log *log, struct span *lines)
{
    struct part *p = &log->parts[NEWER];
    int err = log->is_torn ? part_append(p, span_str("\n")) : 0;

    log->is_torn = err < 0;
    while (err == 0 && lines->len > 0) {
        uint64_t room = p->len > 0 ? log->part_len_max - min_u64(p->len, log->part_len_max) : 0;
        struct span some = whole_lines(*lines, room);

        err = some.len > 0 ? part_append(p, some) : rotate(log, time_of(*lines));
        if (err == 0)
            *lines = text_from(*lines, some.len);
    }
    return err;
}

/* Writes the queue, after an entry that counts what was lost before. Returns if it was empty. */
static bool flush_io_locked(struct deletion_log *log)
{
    struct deletion_entry loss = {.kind = DELETION_LOSS, .actor = *actor_self()};
    struct buf queue, note = {0};
    struct span lines;
    int err = 0;

    pthread_mutex_lock(&log->lock);
    queue = log->queue;
    log->queue = (struct buf){0};
    loss.id = queue.len > 0 ? log->n_lost : 0;
    loss.time_us = now_us_locked(log);
    pthread_mutex_unlock(&log->lock);
    if (queue.len == 0) {
        buf_fini(&queue);
        return true;
    }
    lines = buf_span(&queue);
    err = lacks_room(log) ? -ENOSPC : write_lines(log, &lines);
    if (err == 0 && loss.id > 0) {
        deletion_encode(&note, &loss);
        err = note.err < 0 ? note.err : write_lines(log, &(struct span){note.data, note.len});
    }
    pthread_mutex_lock(&log->lock);
    log->n_lost -= err == 0 ? loss.id : 0;
    for (; lines.len > 0; log->n_lost++)
        (void)text_until(&lines, '\n');
    pthread_mutex_unlock(&log->lock);
    if (err < 0 && !log->is_failing)
        log_event(EVENT_DELETIONS_NOT_LOGGED, "error=\"%s\"", strerror(-err));
    log->is_failing = err < 0;
    buf_fini(&note);
    buf_fini(&queue);
    return false;
}

/* A failure is no failure of the task: deletions go on, and the disk's state is reported anyway. */
static int write_step(void *arg, struct bg_step *step)
{
    struct deletion_log *log = arg;
    bool was_empty;

    pthread_mutex_lock(&log->io_lock);
    was_empty = flush_io_locked(log);
    pthread_mutex_unlock(&log->io_lock);
    step->n_done += !was_empty;
    pthread_mutex_lock(&log->lock);
    log->is_awake = !was_empty || log->queue.len > 0;
    step->pause_us = log->is_awake ? GATHER_US : BG_UNTIL_WOKEN;
    pthread_mutex_unlock(&log->lock);
    return BG_IDLE;
}

int deletion_log_open(const char *dir, uint64_t len_max, struct deletion_log **out)
{
    static const struct bg_type writing = {
        .name = "deletions", .unit = "writes", .step = write_step};
    struct deletion_log *log = malloc(sizeof(*log));
    int dir_fd = log != NULL && dir != NULL ? data_dir_fd(dir) : -1, err = 0;

    if (log == NULL)
        return -ENOMEM;
    *log = (struct deletion_log){
        .part_len_max = (dir_fd >= 0 ? len_max : min_u64(len_max, MEMORY_LEN_MAX)) / 2,
        .dir_fd = dir_fd >= 0 ? dir_fd : -1,
        .parts = {PART_NONE, PART_NONE},
    };
    pthread_mutex_init(&log->io_lock, NULL);
    pthread_mutex_init(&log->lock, NULL);
    log->opened_us = now_us_locked(log);
    if (dir_fd >= 0)
        load_parts(log);
    if (len_max > 0 && log->parts[NEWER].len == 0)
        (void)rotate(log, log->opened_us); /* or else the first entry tries again */
    if (len_max > 0)
        err = bg_task_start(&log->task, &writing, log);
    if (err < 0)
        deletion_log_close(log);
    else
        *out = log;
    return err;
}

void deletion_log_close(struct deletion_log *log)
{
    if (log == NULL)
        return;
    bg_task_stop(&log->task);
    (void)flush_io_locked(log);
    part_close(&log->parts[OLDER]);
    part_close(&log->parts[NEWER]);
    if (log->dir_fd >= 0)
        close(log->dir_fd);
    pthread_mutex_destroy(&log->io_lock);
    pthread_mutex_destroy(&log->lock);
    free(log);
}

/* --- reading ---------------------------------------------------------------------------------- */

static bool is_in_path(struct span key, struct span path)
{
    return span_has_prefix(key, path) && (path.len == 0 || path.data[path.len - 1] == '/' ||
                                          key.len == path.len || key.data[path.len] == '/');
}

/* Appends the lines that the query selects. A damaged one counts as lost, unless it is too old. */
static int select_lines(struct span lines, const struct log_query *q, struct log_page *page,
                        struct buf *out)
{
    struct deletion_memory memory = {0};
    uint64_t n_damaged = 0;
    int err = 0;

    while (err != -ENOMEM && lines.len > 0) {
        struct span line = text_until(&lines, '\n');
        struct deletion_entry e;

        err = deletion_decode(line, &memory, &e);
        n_damaged += err < 0 && line.len > 0;
        if (err == 0 && e.time_us < q->since_us) {
            n_damaged = 0;
        } else if (err == 0 && (e.kind == DELETION_LOSS || is_in_path(e.key, q->path))) {
            buf_add_span(out, line);
            buf_u8(out, '\n');
        }
    }
    page->n_lost += n_damaged;
    deletion_memory_fini(&memory);
    return err == -ENOMEM ? err : out->err;
}

/* Reads the whole lines of one page into *bytes, and sets page->next. */
static int read_page_io_locked(struct deletion_log *log, const struct log_query *q,
                               struct log_page *page, struct buf *bytes)
{
    const struct part *older = &log->parts[OLDER], *newer = &log->parts[NEWER], *p = newer;
    uint64_t offset, end;
    int err;

    if (older->len > 0 &&
        (newer->len == 0 || (q->cursor < newer->position && q->since_us < newer->begins_us)))
        p = older;
    if (p->len == 0)
        return 0;
    page->n_lost += q->cursor > 0 && q->cursor < p->position; /* it has rotated meanwhile */
    offset = min_u64(max_u64(q->cursor, p->position + p->head_len) - p->position, p->len);
    err = part_read(p, offset, PAGE_LEN, bytes);
    if (err < 0)
        return err;
    if (offset + bytes->len < p->len && whole_lines(buf_span(bytes), bytes->len).len > 0)
        bytes->len = whole_lines(buf_span(bytes), bytes->len).len;
    end = offset + bytes->len;
    if (end < p->len)
        page->next = p->position + end;
    else if (p == older && newer->len > 0)
        page->next = newer->position;
    return 0;
}

/* Reads the end of both parts, which is a page at most. */
static int read_recent_io_locked(struct deletion_log *log, struct log_page *page, struct buf *bytes)
{
    uint64_t n_newer = log->parts[NEWER].len - log->parts[NEWER].head_len;
    struct buf some = {0};
    int err = 0;

    for (const struct part *p = log->parts; err == 0 && p < log->parts + N_PARTS; p++) {
        uint64_t room = PAGE_LEN - (p == &log->parts[OLDER] ? min_u64(n_newer, PAGE_LEN) : 0);
        uint64_t len = min_u64(p->len - p->head_len, room);
        struct span lines;

        if (len == 0)
            continue;
        err = part_read(p, p->len - len, (size_t)len, &some);
        lines = buf_span(&some);
        if (len < p->len - p->head_len) {
            (void)text_until(&lines, '\n');
            page->begins_us = max_u64(page->begins_us, time_of(lines));
        }
        buf_add_span(bytes, lines);
    }
    buf_fini(&some);
    return err < 0 ? err : bytes->err;
}

int deletion_log_read(struct deletion_log *log, const struct log_query *q, struct buf *out)
{
    const struct part *oldest = &log->parts[OLDER];
    struct buf bytes = {0}, selected = {0};
    struct log_page page = {0};
    int err;

    pthread_mutex_lock(&log->io_lock);
    (void)flush_io_locked(log);
    oldest += oldest->len == 0;
    if (log->part_len_max > 0)
        page.begins_us = oldest->len > 0 ? oldest->begins_us : log->opened_us;
    err = q->is_recent ? read_recent_io_locked(log, &page, &bytes)
                       : read_page_io_locked(log, q, &page, &bytes);
    pthread_mutex_lock(&log->lock);
    page.n_lost += page.next == 0 ? log->n_lost : 0;
    pthread_mutex_unlock(&log->lock);
    pthread_mutex_unlock(&log->io_lock);
    if (err == 0)
        err = select_lines(buf_span(&bytes), q, &page, &selected);
    log_page_encode(out, page);
    buf_add_span(out, buf_span(&selected));
    buf_fini(&selected);
    buf_fini(&bytes);
    return err < 0 ? err : out->err;
}
