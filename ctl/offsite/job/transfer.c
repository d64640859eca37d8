/*
 * transfer.c - mounts the snapshot, writes the extras beside it, and runs `restic backup` on both.
 *
 * restic succeeds on an empty directory, so its exit status is not enough. The mount and the
 * snapshot must still exist afterwards, and restic must have saved as many files as there are.
 */
#include "ctl/offsite/job/transfer.h"

#include <inttypes.h>
#include <jansson.h>
#include <limits.h>
#include <unistd.h>

#include "common/base/text.h"
#include "common/status/status_json.h"
#include "ctl/backup/saved_range.h"
#include "ctl/offsite/manifest.h"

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

static int mount_snapshot(struct transfer *t, struct err *err)
{
    const struct ctl *ctl = t->ctl;
    struct command_line c = {0};
    struct buf options = {0};
    char kvfs[PATH_MAX];
    int rc;

    buf_add_str(&options, "hard,snapshot=");
    buf_add_span(&options, t->extras.snap->name);
    if (ctl->token_file != NULL)
        buf_addf(&options, ",token_file=%s", ctl->token_file);
    buf_u8(&options, 0);
    command_line_add(&c, find_kvfs(kvfs), "-f", "-o", (const char *)options.data, ctl->cfg->path,
                     NULL);
    rc = options.err < 0 ? options.err : workspace_mount(&t->workspace, SAVED_FILES, c, err);
    buf_fini(&options);
    return rc;
}

/* --- restic's messages --- */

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
static void note_error(struct transfer *t, const json_t *message)
{
    struct span path = below(span_str(text_at(message, "item")), t->workspace.path);
    const json_t *error = json_object_get(message, "error");
    const char *reason = text_at(error, "message");
    int code = (int)number_at(error, "Err");

    if (reason[0] == '\0')
        reason = code != 0 ? strerror(code) : "it cannot be read";
    if (path.len >= PATH_MAX)
        t->n_long_paths++;
    else
        omissions_add(t->omissions, below(path, SAVED_FILES), reason);
}

static int on_message(void *transfer, struct span json)
{
    struct transfer *t = transfer;
    struct progress *progress = t->progress;
    json_t *message = json_loadb((const char *)json.data, json.len, 0, NULL);
    const char *type = text_at(message, "message_type");

    if (strcmp(type, "status") == 0) {
        progress->n_keys = number_at(message, "files_done");
        progress->done = progress->n_bytes = number_at(message, "bytes_done");
        progress_update(progress);
    } else if (strcmp(type, "summary") == 0) {
        t->n_files_saved = number_at(message, "total_files_processed");
        t->n_bytes_added += number_at(message, "data_added");
    } else if (strcmp(type, "error") == 0 && strcmp(text_at(message, "during"), "scan") != 0) {
        note_error(t, message);
    }
    json_decref(message);
    return 0;
}

/* --- saving --- */

/* The last pattern that matches decides, so those for sparse files come last. */
static int list_exclusions(const struct transfer *t, struct buf *out)
{
    struct buf root = {0};
    int rc;

    buf_addf(&root, "%s/" SAVED_FILES, t->workspace.path);
    exclusions_add_options(out, &t->extras.exclusions, buf_span(&root));
    buf_add_span(out, buf_span(&t->extras.separate.exclusions));
    rc = root.err < 0 ? root.err : out->err;
    buf_fini(&root);
    return rc;
}

static int run_restic(struct transfer *t, struct err *err)
{
    struct backup_date date = backup_exact_date(t->backup);
    struct command_line c = t->repository->restic;
    struct restic_listener listener = {on_message, .ctx = t};
    struct buf tags = {0}, exclusions = {0};
    int rc = list_exclusions(t, &exclusions);

    backup_tags(&tags, t->backup);
    buf_u8(&tags, 0);
    c.more = buf_span(&exclusions);
    c.directory = t->workspace.path;
    command_line_add(&c, "backup", "--json", "--with-atime", "--time", date.text, "--tag",
                     (const char *)tags.data, SAVED_FILES, SAVED_EXTRAS, NULL);
    if (t->parent != NULL)
        command_line_add(&c, "--parent", t->parent->id, NULL);
    if (!t->progress->visible)
        command_line_add(&c, "--quiet", NULL);
    t->progress->total = t->backup->n_bytes;
    if (rc == 0)
        rc = tags.err < 0 ? tags.err : repository_run(t->repository, &c, listener, err);
    buf_fini(&exclusions);
    buf_fini(&tags);
    if (rc == RESTIC_INCOMPLETE)
        return t->omissions->n + t->n_long_paths > 0 ? 0 : -EIO;
    return rc;
}

static int confirm(const struct transfer *t, struct err *err)
{
    int rc = workspace_check(&t->workspace, err);

    if (rc == 0)
        rc = saved_range_confirm(&(struct saved_range){.number = t->extras.snap->number},
                                 t->ctl->cluster, err);
    if (rc == 0 && t->omissions->n == 0 && t->n_files_saved < t->extras.n_regular_files)
        rc = err_set(err, -EIO, "restic has saved only %" PRIu64 " of %" PRIu64 " files",
                     t->n_files_saved, t->extras.n_regular_files);
    return rc;
}

int transfer_open(struct transfer *t, struct err *err)
{
    int rc = workspace_open(&t->workspace, err);

    if (rc == 0)
        rc = mount_snapshot(t, err);
    t->extras.directory = t->workspace.path;
    return rc < 0 ? rc : extras_write(&t->extras, t->ctl, t->omissions, err);
}

int transfer_run(struct transfer *t, struct err *err)
{
    struct sparse_target target = {t->ctl->cluster, t->repository, t->backup,
                                   .omissions = t->omissions};
    int rc = sparse_files_save(&t->extras.separate, &target, err);

    t->n_bytes_added = target.n_bytes_added;
    if (rc == 0)
        rc = run_restic(t, err);
    return rc < 0 ? rc : confirm(t, err);
}

void transfer_close(struct transfer *t)
{
    workspace_close(&t->workspace);
    extras_fini(&t->extras);
}
