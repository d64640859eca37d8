/*
 * batch.c - each round takes the suspect files, or else the pending ones. After a round that has
 * failed without showing which files are at fault, the next takes half as many. That finds them,
 * and also makes progress on a link that often fails.
 */
#include "ctl/offsite/restore/batch.h"

#include <assert.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/base/text.h"
#include "ctl/base/stop.h"
#include "ctl/offsite/workspace.h"

#define N_PATTERNS_MAX 1000
#define PATTERNS_LEN_MAX (96U << 10)
#define N_REPEATS_MAX 3U /* of one request, in a round of suspects */
#define FILE_ERROR_START "ignoring error for "
#define TOTAL_START "Fatal: There were "

struct round {
    struct batch *batch;
    unsigned number;
    enum file_state takes;
    size_t n_files;
    char directory[PATH_MAX];
    /* What restic has reported: */
    uint64_t n_errors;   /* by its last line, if it has run to its end; else 0 */
    uint64_t n_harmless; /* errors in local attributes, which a restore does not use */
    bool is_full;
    bool has_named_file; /* whose name may have several lines */
    struct err damage;   /* a line that reports some */
    uint64_t last_request;
    unsigned n_repeats;
};

static void name_directory(const struct batch *b, unsigned round, char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, "%s/%u/%u", b->source->directory, b->number, round);
}

/* --- restic's errors --- */

/* No name in a backup can imitate these, since none has the directory's name. */
static bool is_about_attributes(struct span line, const char *directory)
{
    const uint8_t *path = memmem(line.data, line.len, directory, strlen(directory));
    struct span before =
        span_of(line.data, path != NULL && path > line.data ? path - line.data - 1 : 0);
    const uint8_t *space = before.len > 0 ? memrchr(before.data, ' ', before.len) : NULL;
    struct span call =
        space != NULL ? text_from(before, (size_t)(space + 1 - before.data)) : before;

    return text_is(call, "lchown") || text_is(call, "chmod") ||
           span_has_prefix(call, span_str("xattr."));
}

/* Takes "PATH: MESSAGE". Returns PATH's length if that is the file or a directory above, else 0. */
static size_t match_path(struct span error, const struct batch_file *f)
{
    size_t len = 0;

    while (len < error.len && len < f->path.len && error.data[len] == f->path.data[len])
        len++;
    return (len == f->path.len || f->path.data[len] == '/') &&
                   span_has_prefix(text_from(error, len), span_str(": "))
               ? len
               : 0;
}

/* A name may have ": " too, so the longest match counts. */
static void blame_files(struct round *r, struct span error)
{
    const struct batch *b = r->batch;
    struct span message;
    size_t len = 0;

    for (size_t i = 0; i < batch_count(b); i++)
        len = max_u64(len, match_path(error, batch_at(b, i)));
    message = text_from(error, len > 0 ? len + strlen(": ") : error.len);
    if (restic_damage(message) == DAMAGE_NONE)
        return;
    for (size_t i = 0; i < batch_count(b); i++) {
        struct batch_file *f = batch_at(b, i);

        if (f->round == r->number && match_path(error, f) == len)
            (void)buf_set(&f->reason, message);
    }
}

/* restic 0.14 blames all files of a pack that it can read only in part, but only a minute later. */
static bool is_hopeless(struct round *r, struct span line)
{
    uint64_t request = hash_xxh3(text_until(&(struct span){line.data, line.len}, ')'));

    if (r->takes != FILE_SUSPECT || !restic_is_retrying(line) ||
        restic_damage_in_line(line) != DAMAGE_PARTIAL)
        return false;
    r->n_repeats = request == r->last_request ? r->n_repeats + 1 : 1;
    r->last_request = request;
    return r->n_repeats == N_REPEATS_MAX;
}

static int on_error(void *round, struct span line)
{
    struct round *r = round;
    bool names_file = span_has_prefix(line, span_str(FILE_ERROR_START));

    r->n_errors = 0;
    r->has_named_file |= names_file;
    if (span_has_prefix(line, span_str(TOTAL_START))) {
        line = text_from(line, strlen(TOTAL_START));
        (void)text_number(text_until(&line, ' '), UINT64_MAX, &r->n_errors);
    } else if (is_about_attributes(line, r->directory)) {
        r->n_harmless++;
    } else if (restic_says(line, r->directory)) {
        r->is_full |= restic_says(line, "no space left") || restic_says(line, "quota exceeded") ||
                      restic_says(line, "file too large");
    } else if ((r->has_named_file ? restic_damage : restic_damage_in_line)(line) != DAMAGE_NONE) {
        err_set(&r->damage, 0, "%.*s", (int)line.len, line.data);
        if (names_file)
            blame_files(r, text_from(line, strlen(FILE_ERROR_START)));
    }
    return is_hopeless(r, line) ? RESTIC_FAILED : 0;
}

/* --- one round --- */

static size_t choose_files(struct round *r, size_t limit)
{
    size_t n = 0;

    for (size_t i = 0; i < batch_count(r->batch); i++) {
        struct batch_file *f = batch_at(r->batch, i);

        if (f->state == r->takes) {
            f->round = n < limit ? r->number : 0;
            n += n < limit;
            buf_clear(&f->reason);
        }
    }
    return n;
}

static int run_restic(struct round *r, size_t limit, unsigned idle_limit_s, struct err *err)
{
    struct restic_listener listener = {NULL, NULL, on_error, r, idle_limit_s};
    struct command_line c = r->batch->source->repository->restic;
    struct buf patterns = {0};
    int rc;

    do {
        r->n_files = choose_files(r, limit);
        limit = r->n_files / 2;
        buf_clear(&patterns);
        rc = batch_add_patterns(r->batch, r->number, &patterns);
    } while (rc > N_PATTERNS_MAX || (rc > 1 && patterns.len > PATTERNS_LEN_MAX));
    assert(rc != 0); /* restic would download everything */
    command_line_add(&c, "--no-lock", "--quiet", "restore", r->batch->source->backup_id, "--target",
                     r->directory, NULL);
    c.more = buf_span(&patterns);
    if (rc > 0)
        rc = restic_run(&c, listener, err);
    buf_fini(&patterns);
    if (rc != -EINTR && r->n_errors > 0 && r->n_errors == r->n_harmless)
        return 0;
    return rc > 0 ? RESTIC_FAILED : rc;
}

static void set_states(const struct round *r, enum file_state state)
{
    for (size_t i = 0; i < batch_count(r->batch); i++) {
        if (batch_at(r->batch, i)->round == r->number)
            batch_at(r->batch, i)->state = state;
    }
}

/* Returns how many files the damage can be traced to. */
static size_t count_strikes(const struct round *r)
{
    size_t n = 0;

    for (size_t i = 0; i < batch_count(r->batch); i++) {
        struct batch_file *f = batch_at(r->batch, i);

        if (f->round == r->number && r->n_files == 1 && f->reason.len == 0)
            (void)buf_set(&f->reason, span_str(r->damage.msg));
        if (f->round == r->number && f->reason.len > 0) {
            f->state = f->state == FILE_PENDING ? FILE_SUSPECT : FILE_DAMAGED;
            n++;
        }
    }
    return n;
}

/* The same if restic has named no file, or -errno. */
static int count_lost_files(const struct round *r, struct err *err)
{
    const struct batch_source *s = r->batch->source;
    int n = lost_files_search(s->lost, s->repository, s->backup_id, err);

    for (size_t i = 0; n >= 0 && i < batch_count(r->batch); i++) {
        struct batch_file *f = batch_at(r->batch, i);

        if (f->round == r->number && lost_files_has(s->lost, buf_span(&f->path))) {
            f->state = FILE_DAMAGED;
            (void)buf_set(&f->reason, span_str("the repository has lost some of its data"));
            n++;
        }
    }
    return n;
}

/* *limit: the most files to take, which it adjusts for the next round. */
static int play_round(struct round *r, size_t *limit, struct retries *retries, struct err *err)
{
    int rc = run_restic(r, *limit, retries_idle_limit_s(retries), err);

    if (rc == 0) {
        tree_make_readable(r->directory);
        set_states(r, FILE_FETCHED);
        *limit = max_u64(*limit, 2 * r->n_files);
        retries->n = 0;
        return 0;
    }
    tree_remove(r->directory);
    if (rc == RESTIC_FAILED && r->damage.msg[0] != '\0') {
        int n_traced = count_strikes(r) > 0 ? 1 : count_lost_files(r, err);

        if (n_traced != 0)
            return n_traced < 0 ? n_traced : 0;
    }
    *limit = max_u64(r->n_files / 2, 1);
    if (r->is_full && r->n_files == 1)
        set_states(r, FILE_TOO_LARGE);
    if (rc != -EINTR && (r->is_full || (rc == RESTIC_FAILED && r->damage.msg[0] != '\0')))
        return 0;
    return retries_wait(retries, rc, err);
}

/* --- the batch --- */

static bool has_state(const struct batch *b, enum file_state state)
{
    for (size_t i = 0; i < batch_count(b); i++) {
        if (batch_at(b, i)->state == state)
            return true;
    }
    return false;
}

static void *download(void *batch)
{
    struct batch *b = batch;
    size_t pending_limit = SIZE_MAX, suspect_limit = SIZE_MAX;
    struct retries retries = {0};

    for (unsigned n = 1; b->rc == 0 && (has_state(b, FILE_SUSPECT) || has_state(b, FILE_PENDING));
         n++) {
        struct round r = {b, n, .takes = has_state(b, FILE_SUSPECT) ? FILE_SUSPECT : FILE_PENDING};

        name_directory(b, r.number, r.directory);
        b->rc = play_round(&r, r.takes == FILE_SUSPECT ? &suspect_limit : &pending_limit, &retries,
                           &b->why);
    }
    return NULL;
}

int batch_start(struct batch *b)
{
    int code;

    if (b->state != BATCH_NEW)
        return 0;
    code = b->files.err < 0 ? ENOMEM : pthread_create(&b->thread, NULL, download, b);
    b->state = code == 0 ? BATCH_RUNNING : BATCH_NEW;
    return -code;
}

int batch_await(struct batch *b, struct err *err)
{
    if (b->state == BATCH_RUNNING)
        pthread_join(b->thread, NULL);
    b->state = BATCH_ENDED;
    return b->rc < 0 ? err_set(err, b->rc, "%s", b->why.msg) : 0;
}

void batch_cancel(struct batch *b)
{
    if (b->state == BATCH_RUNNING)
        stop_request("the restore has failed");
    (void)batch_await(b, NULL);
}

int batch_open(const struct batch *b, const struct batch_file *f)
{
    char directory[PATH_MAX], path[2 * PATH_MAX + 1];
    struct stat st;
    int fd;

    assert(f->state == FILE_FETCHED);
    name_directory(b, f->round, directory);
    snprintf(path, sizeof(path), "%s%s", directory, (const char *)f->path.data);
    if (lstat(path, &st) == 0 && !S_ISREG(st.st_mode))
        return -ENOENT;
    fd = open(path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    return fd >= 0 ? fd : -errno;
}

void batch_fini(struct batch *b)
{
    char directory[PATH_MAX];

    assert(b->state != BATCH_RUNNING);
    if (b->source != NULL) {
        snprintf(directory, sizeof(directory), "%s/%u", b->source->directory, b->number);
        tree_remove(directory);
    }
    buf_fini(&b->files);
    *b = (struct batch){0};
}
