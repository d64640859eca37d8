/* sparse_files.c - a thread pipes each archive into `restic backup --stdin`. */
#include "ctl/offsite/job/sparse_files.h"

#include <fcntl.h>
#include <jansson.h>
#include <pthread.h>
#include <unistd.h>

#include "ctl/backup/download.h"
#include "ctl/deploy/paths.h"

#define HOLES_LEN_MIN (UINT64_C(1) << 30)
#define EXCLUSIONS_LEN_MAX (512U << 10) /* a quarter of Linux's usual limit for arguments */

bool sparse_file_qualifies(const struct record *rec)
{
    uint64_t holes_len = record_is_tree(rec) ? block_hole_len(rec->root, rec->size) : 0;

    return holes_len >= HOLES_LEN_MIN && holes_len > rec->size / 2;
}

bool sparse_files_have_room(const struct sparse_files *s)
{
    return s->exclusions.len < EXCLUSIONS_LEN_MAX;
}

static uint64_t id_at(const struct sparse_files *s, size_t i)
{
    return ((const uint64_t *)(const void *)s->ids.data)[i];
}

int sparse_files_add(struct sparse_files *s, const struct cut_row *row, uint64_t file_id,
                     const char *directory, const char *path)
{
    struct buf absolute = {0};
    int rc;

    buf_addf(&absolute, "%s/%s", directory, path);
    restic_add_pattern(&s->exclusions, "--exclude", buf_span(&absolute), false);
    rc = absolute.err < 0 ? absolute.err : s->exclusions.err;
    buf_fini(&absolute);
    for (size_t i = 0; i < s->rows.n; i++) {
        if (id_at(s, i) == file_id)
            return rc;
    }
    buf_add(&s->ids, &file_id, sizeof(file_id));
    if (s->ids.err < 0 || cut_page_add(&s->rows, buf_span(&row->key), &row->rec.rec) == NULL)
        return -ENOMEM;
    return rc;
}

void sparse_files_fini(struct sparse_files *s)
{
    cut_page_fini(&s->rows);
    buf_fini(&s->ids);
    buf_fini(&s->exclusions);
}

/* --- saving --- */

struct saving {
    struct sparse_target *target;
    const struct cut_row *row;
    struct command_line command;
    /* The writing thread's: */
    FILE *archive;
    int rc;
    struct err why;
};

static int write_archive(struct saving *s, const struct read_result *found)
{
    struct download to = {s->target->cluster, NULL, &(struct progress){0}, .err = &s->why};
    struct writer_key k = {key_placed_as(buf_span(&s->row->key)), &s->row->rec.rec,
                           .head = value_span(found->value)};
    int rc = writer_new(s->archive, k.key, &s->why, &to.writer);

    if (rc == 0)
        rc = download_key(&to, k, found, true);
    if (rc == 0)
        rc = writer_finish(to.writer);
    writer_free(to.writer);
    return rc;
}

static void *write_to_pipe(void *saving)
{
    struct saving *s = saving;
    struct read_args args = cut_read_args(s->row, CHUNK_SIZE);
    struct read_result found = {0};

    s->rc = cluster_read(s->target->cluster, &args, NULL, &found);
    s->why = found.why;
    if (s->rc == 0)
        s->rc = write_archive(s, &found);
    if (fclose(s->archive) != 0 && s->rc == 0)
        s->rc = -errno;
    read_result_fini(&found);
    return NULL;
}

static int on_message(void *target, struct span json)
{
    json_t *message = json_loadb((const char *)json.data, json.len, 0, NULL);

    ((struct sparse_target *)target)->n_bytes_added +=
        (uint64_t)json_integer_value(json_object_get(message, "data_added"));
    json_decref(message);
    return 0;
}

/* Returns restic's result. It takes a truncated archive for a whole one, so s->rc counts too. */
static int attempt(void *saving, struct err *err)
{
    struct saving *s = saving;
    pthread_t writer;
    int ends[2], rc;

    if (pipe2(ends, O_CLOEXEC) < 0)
        return path_error("a pipe", err);
    s->archive = fdopen(ends[1], "w");
    if (s->archive == NULL || pthread_create(&writer, NULL, write_to_pipe, s) != 0) {
        (void)(s->archive != NULL ? fclose(s->archive) : close(ends[1]));
        close(ends[0]);
        return -ENOMEM;
    }
    s->command.input_fd = ends[0];
    rc = restic_run(&s->command, (struct restic_listener){on_message, .ctx = s->target}, err);
    close(ends[0]);
    pthread_join(writer, NULL);
    return rc > 0 ? RESTIC_FAILED : rc;
}

static int save_file(struct sparse_target *target, const struct cut_row *row, uint64_t file_id,
                     struct err *err)
{
    struct saving s = {target, row, .command = target->repository->restic};
    struct span key = key_placed_as(buf_span(&row->key));
    struct saved_backup part = *target->backup;
    struct backup_date date = backup_exact_date(&part);
    struct buf tags = {0};
    int rc;

    part.kind = BACKUP_SPARSE_FILE;
    part.file_id = file_id;
    backup_tags(&tags, &part);
    buf_u8(&tags, 0);
    command_line_add(&s.command, "backup", "--json", "--quiet", "--force", "--time", date.text,
                     "--tag", (const char *)tags.data, "--stdin", "--stdin-filename",
                     SPARSE_ARCHIVE, NULL);
    rc = tags.err < 0 ? tags.err : repository_await_lock(target->repository, attempt, &s, err);
    buf_fini(&tags);
    if (s.rc == -EBADMSG && rc != -EINTR) {
        omissions_add(target->omissions, key, s.why.msg);
        return 0;
    }
    if (rc == 0 && s.rc < 0)
        *err = s.why;
    return output_blame_key(err, rc < 0 ? rc : s.rc, key);
}

int sparse_files_save(const struct sparse_files *s, struct sparse_target *target, struct err *err)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < s->rows.n; i++)
        rc = save_file(target, &s->rows.rows[i], id_at(s, i), err);
    return rc;
}
