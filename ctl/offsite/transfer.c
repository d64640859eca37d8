/*
 * transfer.c - mounts the snapshot, writes the extras beside it, and runs `restic backup` on both.
 *
 * restic succeeds on an empty directory, so its exit status is not enough. The mount and the
 * snapshot must still exist afterwards, and restic must have saved as many files as there are.
 */
#include "ctl/offsite/transfer.h"

#include <inttypes.h>
#include <jansson.h>
#include <limits.h>
#include <unistd.h>

#include "common/base/text.h"
#include "ctl/backup/saved_range.h"
#include "ctl/offsite/manifest.h"
#include "ctl/offsite/workspace.h"

struct saving {
    struct transfer *transfer;
    struct workspace workspace;
    uint64_t n_files_needed, n_files_saved;
    uint64_t n_long_paths; /* at which restic has failed; the extras have those values */
};

/* --- the mount --- */

/* Prefers the kvfs that was installed or built with this kvctl, since an older one will not do. */
static const char *find_kvfs(char path[PATH_MAX])
{
    static const char *const places[] = {"kvfs", "../fs/kvfs"};
    char self[PATH_MAX] = "";
    const char *end =
        readlink("/proc/self/exe", self, PATH_MAX - 1) > 0 ? strrchr(self, '/') : NULL;

    for (size_t i = 0; end != NULL && i < sizeof(places) / sizeof(*places); i++) {
        snprintf(path, PATH_MAX, "%.*s/%s", (int)(end - self), self, places[i]);
        if (access(path, X_OK) == 0)
            return path;
    }
    return "kvfs";
}

static int mount_snapshot(struct saving *s, struct err *err)
{
    const struct ctl *ctl = s->transfer->ctl;
    struct command_line c = {0};
    struct buf options = {0};
    char kvfs[PATH_MAX];
    int rc;

    buf_add_str(&options, "hard,snapshot=");
    buf_add_span(&options, s->transfer->snap->name);
    if (ctl->token_file != NULL)
        buf_addf(&options, ",token_file=%s", ctl->token_file);
    buf_u8(&options, 0);
    command_line_add(&c, find_kvfs(kvfs), "-f", "-o", (const char *)options.data, ctl->cfg->path,
                     NULL);
    rc = options.err < 0 ? options.err : workspace_mount(&s->workspace, c, err);
    buf_fini(&options);
    return rc;
}

/* --- restic's messages --- */

static const char *text_at(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));

    return text != NULL ? text : "";
}

static uint64_t number_at(const json_t *object, const char *name)
{
    return (uint64_t)json_integer_value(json_object_get(object, name));
}

static struct span below(struct span path, const char *directory)
{
    size_t len = strlen(directory);

    return span_has_prefix(path, span_str(directory)) && path.len > len && path.data[len] == '/'
               ? text_from(path, len + 1)
               : path;
}

/* Newer releases of restic describe an error, and older ones at most give its errno. */
static void note_error(struct saving *s, const json_t *message)
{
    struct span path = below(span_str(text_at(message, "item")), s->workspace.path);
    const json_t *error = json_object_get(message, "error");
    const char *reason = text_at(error, "message");
    int code = (int)number_at(error, "Err");

    if (reason[0] == '\0')
        reason = code != 0 ? strerror(code) : "it cannot be read";
    if (path.len >= PATH_MAX)
        s->n_long_paths++;
    else
        omissions_add(s->transfer->omissions, below(path, SAVED_FILES), reason);
}

static void on_message(void *saving, struct span json)
{
    struct saving *s = saving;
    struct progress *progress = s->transfer->progress;
    json_t *message = json_loadb((const char *)json.data, json.len, 0, NULL);
    const char *type = text_at(message, "message_type");

    if (strcmp(type, "status") == 0) {
        progress->n_keys = number_at(message, "files_done");
        progress->done = progress->n_bytes = number_at(message, "bytes_done");
        progress_update(progress);
    } else if (strcmp(type, "summary") == 0) {
        s->n_files_saved = number_at(message, "total_files_processed");
        s->transfer->n_bytes_added = number_at(message, "data_added");
    } else if (strcmp(type, "error") == 0 && strcmp(text_at(message, "during"), "scan") != 0) {
        note_error(s, message);
    }
    json_decref(message);
}

/* --- saving --- */

static int run_restic(struct saving *s, struct err *err)
{
    const struct transfer *t = s->transfer;
    struct backup_date date = backup_date(t->backup);
    struct command_line c = t->repository->restic;
    struct buf tags = {0};
    int rc;

    backup_tags(&tags, t->backup);
    buf_u8(&tags, 0);
    c.directory = s->workspace.path;
    command_line_add(&c, "backup", "--json", "--with-atime", "--time", date.text, "--tag",
                     (const char *)tags.data, SAVED_FILES, SAVED_EXTRAS, NULL);
    if (t->parent != NULL)
        command_line_add(&c, "--parent", t->parent->id, NULL);
    if (!t->progress->visible)
        command_line_add(&c, "--quiet", NULL);
    t->progress->total = t->snap->n_bytes;
    rc = tags.err < 0 ? tags.err : repository_run(t->repository, &c, on_message, s, err);
    buf_fini(&tags);
    if (rc == RESTIC_INCOMPLETE)
        return t->omissions->n + s->n_long_paths > 0 ? 0 : -EIO;
    return rc;
}

static int confirm(const struct saving *s, struct err *err)
{
    const struct transfer *t = s->transfer;
    int rc = workspace_check(&s->workspace, err);

    if (rc == 0)
        rc = saved_range_confirm(&(struct saved_range){.number = t->snap->number}, t->ctl->cluster,
                                 err);
    if (rc == 0 && t->omissions->n == 0 && s->n_files_saved < s->n_files_needed)
        rc = err_set(err, -EIO, "restic has saved only %" PRIu64 " of %" PRIu64 " files",
                     s->n_files_saved, s->n_files_needed);
    return rc;
}

int transfer_run(struct transfer *t, struct err *err)
{
    struct saving s = {.transfer = t};
    int rc = workspace_open(&s.workspace, SAVED_FILES, err);

    if (rc == 0)
        rc = mount_snapshot(&s, err);
    if (rc == 0)
        rc = extras_write(t->ctl, t->snap, s.workspace.path, t->omissions, &s.n_files_needed, err);
    if (rc == 0)
        rc = run_restic(&s, err);
    if (rc == 0)
        rc = confirm(&s, err);
    workspace_close(&s.workspace);
    return rc;
}
