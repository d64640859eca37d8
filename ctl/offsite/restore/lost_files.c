/*
 * lost_files.c - `restic check` names the blobs that the index lacks, and the truncated packs, for
 * which the index shows the blobs that are cut off. `restic find` names the files that have those.
 * Only its plain output shows each byte of a path.
 */
#include "ctl/offsite/restore/lost_files.h"

#include <string.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/base/text.h"
#include "ctl/offsite/restore/blob_reports.h"

#define ID_WORD_LEN (RESTIC_ID_LEN + 1)

struct search {
    const struct repository *repository;
    const char *backup_id;
    struct id_map *paths;
    struct buf blobs;          /* the lost ones, each id with a NUL */
    struct id_map known_blobs; /* the same, by hash */
    struct id_map cut_packs;   /* by hash: the first offset that no blob can end at */
    struct buf last_file;      /* of the previous line of `check` */
    struct buf output;         /* of the current command, unless it has been parsed */
    struct err why;
};

static uint64_t hash_of(struct span text)
{
    return max_u64(hash_xxh3(text), 1);
}

static int ignore_line(void *search, struct span line)
{
    (void)search;
    (void)line;
    return 0;
}

/* `check` fails when it has found damage, so only a lost connection is retried. 0 or -EINTR. */
static int ask(struct search *s, const struct command_line *c, struct restic_listener l)
{
    struct retries retries = {0};
    int rc;

    l.ctx = s;
    do {
        buf_clear(&s->last_file);
        buf_clear(&s->output);
        l.idle_limit_s = retries_idle_limit_s(&retries);
        rc = restic_run(c, l, &s->why);
    } while ((rc == RESTIC_DISCONNECTED || rc == RESTIC_NO_REPOSITORY || rc == -ETIMEDOUT) &&
             (rc = retries_wait(&retries, rc, &s->why)) == 0);
    return rc == -EINTR ? rc : 0;
}

static int add_blob(struct search *s, struct span id)
{
    if (id_map_get(&s->known_blobs, hash_of(id)) != 0)
        return 0;
    buf_add_span(&s->blobs, id);
    buf_u8(&s->blobs, 0);
    return s->blobs.err < 0 ? s->blobs.err : id_map_set(&s->known_blobs, hash_of(id), 1);
}

/* --- the check --- */

static int on_check_line(void *search, struct span line)
{
    struct search *s = search;
    struct span file, id;
    uint64_t len;

    /* A file's lines are consecutive, and one of its blobs is enough to find it. */
    if (report_of_unknown_blob(line, &file, &id)) {
        if (span_eq(file, buf_span(&s->last_file)))
            return 0;
        return buf_set(&s->last_file, file) < 0 ? -ENOMEM : add_blob(s, id);
    }
    buf_clear(&s->last_file);
    if (report_of_pack_len(line, &id, &len))
        return id_map_set(&s->cut_packs, hash_of(id), len + 1);
    /* restic 0.14 would wait a minute for each lost directory of each snapshot. */
    return restic_is_retrying(line) && restic_damage_in_line(line) != DAMAGE_NONE ? RESTIC_FAILED
                                                                                  : 0;
}

static int check_repository(struct search *s)
{
    struct command_line c = s->repository->restic;

    command_line_add(&c, "--no-lock", "--quiet", "check", "--with-cache", NULL);
    return ask(s, &c, (struct restic_listener){.on_error = on_check_line});
}

/* --- the index --- */

static int collect(void *search, struct span bytes)
{
    return restic_collect(&((struct search *)search)->output, bytes);
}

static int add_if_cut_off(void *search, const struct indexed_blob *blob)
{
    struct search *s = search;
    uint64_t limit = id_map_get(&s->cut_packs, hash_of(blob->pack));

    return limit != 0 && blob->end >= limit ? add_blob(s, blob->id) : 0;
}

static int read_index_file(struct search *s, struct span id)
{
    struct command_line c = s->repository->restic;
    char word[ID_WORD_LEN] = "";
    int rc;

    memcpy(word, id.data, RESTIC_ID_LEN);
    command_line_add(&c, "--no-lock", "--quiet", "cat", "index", word, NULL);
    rc = ask(s, &c, (struct restic_listener){.on_output = collect, .on_error = ignore_line});
    if (rc == 0) /* a prune may have replaced the file */
        (void)report_of_index(buf_span(&s->output), add_if_cut_off, s);
    return rc;
}

static int read_index(struct search *s)
{
    struct command_line c = s->repository->restic;
    struct buf ids;
    int rc;

    command_line_add(&c, "--no-lock", "--quiet", "list", "index", NULL);
    rc = ask(s, &c, (struct restic_listener){.on_output = collect, .on_error = ignore_line});
    ids = s->output;
    s->output = (struct buf){0};
    for (struct span rest = buf_span(&ids); rc == 0 && rest.len > 0;) {
        struct span id = text_until(&rest, '\n');

        rc = report_is_id(id) ? read_index_file(s, id) : 0;
    }
    buf_fini(&ids);
    return rc;
}

/* --- the paths --- */

static int on_find_output(void *search, struct span bytes)
{
    struct search *s = search;
    int rc = collect(s, bytes);
    struct span rest = buf_span(&s->output), path;

    while (rc == 0 && report_of_found_blob(&rest, s->backup_id, &path))
        rc = id_map_set(s->paths, hash_of(path), 1);
    if (rest.len > 0)
        memmove(s->output.data, rest.data, rest.len);
    s->output.len = rest.len;
    return rc;
}

static int find_paths(struct search *s)
{
    /* Each word also takes a pointer, and the environment needs room too. */
    size_t len_max = (size_t)sysconf(_SC_ARG_MAX) / 2 / ID_WORD_LEN * ID_WORD_LEN;
    struct restic_listener listener = {.on_output = on_find_output, .on_error = ignore_line};
    struct command_line c = s->repository->restic;
    int rc = s->blobs.err;

    command_line_add(&c, "--no-lock", "--quiet", "find", "--snapshot", s->backup_id, "--blob",
                     NULL);
    for (struct span rest = buf_span(&s->blobs); rc == 0 && rest.len > 0;) {
        c.more = span_of(rest.data, min_u64(rest.len, len_max));
        rest = text_from(rest, c.more.len);
        rc = ask(s, &c, listener);
    }
    return rc;
}

int lost_files_search(struct lost_files *l, const struct repository *r, const char *backup_id,
                      struct err *err)
{
    struct search s = {r, backup_id, .paths = &l->paths};
    int rc = 0;

    pthread_mutex_lock(&l->lock);
    if (!l->was_searched)
        rc = check_repository(&s);
    if (rc == 0 && s.cut_packs.n_used > 0)
        rc = read_index(&s);
    if (rc == 0)
        rc = find_paths(&s);
    l->was_searched = true;
    pthread_mutex_unlock(&l->lock);
    buf_fini(&s.blobs);
    id_map_fini(&s.known_blobs);
    id_map_fini(&s.cut_packs);
    buf_fini(&s.last_file);
    buf_fini(&s.output);
    return rc < 0 ? err_set(err, rc, "%s", rc == -EINTR ? s.why.msg : strerror(-rc)) : 0;
}

bool lost_files_has(struct lost_files *l, struct span path)
{
    bool is_lost;

    pthread_mutex_lock(&l->lock);
    is_lost = id_map_get(&l->paths, hash_of(path)) != 0;
    pthread_mutex_unlock(&l->lock);
    return is_lost;
}

void lost_files_init(struct lost_files *l)
{
    *l = (struct lost_files){0};
    pthread_mutex_init(&l->lock, NULL);
}

void lost_files_fini(struct lost_files *l)
{
    id_map_fini(&l->paths);
    pthread_mutex_destroy(&l->lock);
}
