/*
 * retrieval.c - restic downloads one batch while this thread imports the one before, so each may
 * take half of the local space. A larger file is streamed. The first batch is small, so that a
 * restore which the cluster refuses fails early.
 *
 * Each start of restic costs some forty round trips, and memory for the repository's index. So two
 * run side by side at the beginning, where the round trips dominate, and only one later on.
 */
#include "ctl/offsite/restore/retrieval.h"

#include <limits.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/base/minmax.h"
#include "common/proto/keypath.h"
#include "ctl/archive/link_table.h"
#include "ctl/backup/leftovers.h"
#include "ctl/backup/loader.h"
#include "ctl/base/new_file.h"
#include "ctl/base/output.h"
#include "ctl/base/stop.h"
#include "ctl/offsite/restore/item_value.h"
#include "ctl/offsite/workspace.h"

#define SPACE_DEFAULT (UINT64_C(4) << 30)
#define NAME_SPACE 4096U /* that a file or directory takes beside its contents */
#define N_ITEMS_MAX 16384U
#define N_FIRST_FILES 16U
#define FIRST_BATCH_LEN (UINT64_C(64) << 20) /* each later one may be twice the one before */
#define ROUND_NAME_LEN_MAX 24U               /* "/BATCH/ROUND" */

struct retrieval {
    const struct retrieval_args *args;
    struct load *load;
    struct workspace workspace;
    struct batch_source source;
    struct file_list files;
    FILE *manifest;
    struct restore_items *items;
    struct item *next; /* of no batch yet; NULL: there are no more */
    uint64_t batch_len_max, batch_len_goal;
    unsigned n_batches;
    struct loader *loader;
    struct leftovers leftovers;
    struct link_table first_names; /* by link: the key that has got the file */
};

static struct item *item_at(const struct batch *b, size_t i)
{
    return container_of(batch_at(b, i), struct item, file);
}

static void cancel_batch(struct batch *b)
{
    if (b->state == BATCH_RUNNING)
        stop_request("the restore has failed");
    (void)batch_await(b, NULL);
}

/* --- the backup's own files --- */

static int list_files(struct retrieval *r)
{
    struct span path = r->args->scope.path;
    struct buf saved = {0};
    int rc;

    buf_add_str(&saved, "/" SAVED_FILES "/");
    if (path.len > 0)
        key_to_path(&saved, path);
    buf_u8(&saved, 0);
    rc = saved.err < 0 ? saved.err
                       : file_list_load(&r->files, r->args->repository, r->source.backup_id,
                                        (const char *)saved.data, r->load->err);
    buf_fini(&saved);
    return rc;
}

static void add_extra(struct batch *b, struct batch_file *f, const char *path)
{
    *f = (struct batch_file){.state = FILE_PENDING, .is_out_of_order = true};
    buf_add(&f->path, path, strlen(path) + 1);
    f->path.len = f->path.err == 0 ? strlen(path) : 0;
    buf_add(&b->files, &f, sizeof(struct batch_file *));
    b->files.err = f->path.err < 0 ? f->path.err : b->files.err;
}

/* Returns a descriptor, or -errno with the reason in err. */
static int open_extra(const struct batch *b, const struct batch_file *f, struct err *err)
{
    int fd = f->state == FILE_FETCHED ? batch_open(b, f) : -EIO;

    if (f->state == FILE_TOO_LARGE)
        return err_set(err, fd, "it does not fit into $TMPDIR");
    if (f->state == FILE_DAMAGED)
        return err_set(err, fd, "%.*s", (int)f->reason.len, f->reason.data);
    return fd < 0 ? err_set(err, -EIO, "%s", strerror(-fd)) : fd;
}

static void read_settings(struct retrieval *r, const struct batch *b, const struct batch_file *f)
{
    struct err why = {0};
    int fd = open_extra(b, f, &why);

    if (fd < 0 || text_file_read_fd(fd, SAVED_SETTINGS, r->args->settings, &why) < 0) {
        output_warn("cannot restore the quotas and the snapshot schedule: %s", why.msg);
        buf_clear(r->args->settings);
        r->load->n_damaged++;
    }
    if (fd >= 0)
        close(fd);
}

static int open_manifest(struct retrieval *r, const struct batch *b, const struct batch_file *f)
{
    int fd = open_extra(b, f, r->load->err);

    if (fd < 0)
        return err_set(r->load->err, fd,
                       "cannot read the backup's list of keys: %.300s; choose another with "
                       "--backup, or get the files with 'restic restore'",
                       r->load->err->msg);
    r->manifest = fdopen(fd, "r");
    if (r->manifest == NULL)
        close(fd);
    return r->manifest != NULL ? 0 : -ENOMEM;
}

static int fetch_lists(struct retrieval *r)
{
    struct batch_file manifest, settings = {0};
    struct batch b = {.source = &r->source};
    int rc;

    add_extra(&b, &manifest, "/" SAVED_MANIFEST);
    if (r->args->settings != NULL)
        add_extra(&b, &settings, "/" SAVED_SETTINGS);
    rc = batch_start(&b);
    if (rc == 0)
        rc = list_files(r);
    if (rc == 0)
        rc = batch_await(&b, r->load->err);
    if (rc == 0)
        rc = open_manifest(r, &b, &manifest);
    if (rc == 0 && r->args->settings != NULL)
        read_settings(r, &b, &settings);
    cancel_batch(&b);
    for (size_t i = 0; i < batch_count(&b); i++) {
        buf_fini(&batch_at(&b, i)->path);
        buf_fini(&batch_at(&b, i)->reason);
    }
    batch_fini(&b);
    return rc;
}

/* --- planning --- */

static void set_limits(struct retrieval *r)
{
    uint64_t space = r->args->space != 0 ? r->args->space : SPACE_DEFAULT;
    struct statvfs disk;

    if (statvfs(r->workspace.path, &disk) == 0)
        space = min_u64(space, disk.f_bavail * disk.f_frsize / (r->args->space != 0 ? 1 : 2));
    r->batch_len_max = space / 2;
    r->batch_len_goal = min_u64(FIRST_BATCH_LEN, r->batch_len_max);
}

/* Returns the local space that the item takes, and decides whether it is streamed instead. */
static uint64_t claim_space(const struct retrieval *r, struct item *it)
{
    struct batch_file *f = &it->file;
    uint64_t len = it->entry.member.rec.size + NAME_SPACE;

    if (f->state == FILE_PENDING &&
        (len > r->batch_len_max ||
         strlen(r->workspace.path) + ROUND_NAME_LEN_MAX + f->path.len >= PATH_MAX))
        f->state = FILE_TOO_LARGE;
    return f->state == FILE_PENDING || f->state == FILE_INCIDENTAL ? len : 0;
}

static int plan_batch(struct retrieval *r, struct batch *b)
{
    uint64_t len = 0;
    size_t n_files = 0, n_files_max = r->n_batches == 0 ? N_FIRST_FILES : SIZE_MAX;
    int rc = 0;

    *b = (struct batch){.source = &r->source, .number = ++r->n_batches};
    while (rc == 0 && r->next != NULL && batch_count(b) < N_ITEMS_MAX) {
        struct batch_file *f = &r->next->file;

        len += claim_space(r, r->next);
        n_files += f->state == FILE_PENDING;
        if (batch_count(b) > 0 && (len > r->batch_len_goal || n_files > n_files_max))
            break;
        buf_add(&b->files, &f, sizeof(struct batch_file *));
        rc = b->files.err < 0 ? b->files.err : restore_items_next(r->items, &r->next);
    }
    b->n_shared_after =
        r->next != NULL ? r->next->file.n_shared : restore_items_shared_at_end(r->items);
    r->batch_len_goal = min_u64(2 * r->batch_len_goal, r->batch_len_max);
    return rc;
}

static void discard_batch(struct batch *b)
{
    cancel_batch(b);
    for (size_t i = 0; i < batch_count(b); i++)
        item_free(item_at(b, i));
    batch_fini(b);
}

/* --- importing --- */

static int load_item(struct retrieval *r, const struct batch *b, struct item *it)
{
    struct span first_name = {0};
    struct item_value value;
    struct tar_member m;
    int rc;

    if (it->source == FROM_LINK &&
        (first_name = link_table_find(&r->first_names, it->entry.link)).len == 0) {
        item_set_unreadable(it, "it is another name of a file that cannot be restored");
        return 0;
    }
    if (r->load->mode != LOAD_STORE) {
        if (!it->entry.member.is_above)
            load_preview(r->load, buf_span(&it->key),
                         first_name.len == 0 ? it->entry.member.rec.size : 0);
        return 0;
    }
    rc = item_value_open(&value, it, b, r->load);
    m = it->entry.member;
    m.key = buf_span(&it->key);
    m.copy_of = first_name;
    rc = rc < 0 ? output_blame_key(r->load->err, rc, m.key)
                : loader_add(r->loader, &m, item_value_source(&value));
    item_value_close(&value);
    return it->verdict == ITEM_UNREADABLE ? 0 : rc;
}

static int count_item(struct retrieval *r, const struct item *it)
{
    struct span key = buf_span(&it->key), reason = buf_span(&it->file.reason);

    if (!it->entry.member.is_above && leftovers_note(&r->leftovers, key) < 0)
        return -ENOMEM;
    switch (it->verdict) {
    case ITEM_UNREADABLE:
        output_warn("cannot restore '%.*s': %.*s", (int)key.len, key.data, (int)reason.len,
                    reason.data);
        *r->load->err = (struct err){0};
        r->load->n_damaged++;
        return 0;
    case ITEM_EXPIRED:
        r->load->n_expired++;
        return 0;
    case ITEM_EXISTS:
        r->load->n_existing++;
        break;
    case ITEM_WANTED:
        break;
    }
    return it->entry.link != 0 ? link_table_add(&r->first_names, it->entry.link, key) : 0;
}

static int import_batch(struct retrieval *r, const struct batch *b)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < batch_count(b); i++) {
        struct item *it = item_at(b, i);

        rc = stop_check(r->load->err);
        if (rc == 0 && it->verdict == ITEM_WANTED)
            rc = load_item(r, b, it);
        if (rc == 0)
            rc = count_item(r, it);
        progress_update(r->load->progress);
    }
    return rc;
}

static bool has_stream(const struct batch *b)
{
    for (size_t i = 0; i < batch_count(b); i++) {
        if (batch_at(b, i)->state == FILE_TOO_LARGE || item_at(b, i)->source == FROM_ARCHIVE)
            return true;
    }
    return false;
}

/* Imports the current batch, and leaves the next one running. */
static int advance(struct retrieval *r, struct batch *current, struct batch *next)
{
    int rc = plan_batch(r, next);

    if (rc == 0 && current->number == 1)
        rc = batch_start(next);
    if (rc == 0)
        rc = batch_await(current, r->load->err);
    if (rc == 0 && !has_stream(current))
        rc = batch_start(next);
    if (rc == 0)
        rc = import_batch(r, current);
    discard_batch(current);
    return rc < 0 ? rc : batch_start(next);
}

static int import_all(struct retrieval *r)
{
    struct batch batches[2] = {0};
    int rc = restore_items_next(r->items, &r->next);
    unsigned i = 0;

    for (; rc == 0 && (r->next != NULL || batch_count(&batches[i]) > 0); i = !i)
        rc = advance(r, &batches[i], &batches[!i]);
    if (rc == 0)
        rc = batch_await(&batches[i], r->load->err);
    discard_batch(&batches[0]);
    discard_batch(&batches[1]);
    return rc;
}

static int settle_leftovers(struct retrieval *r)
{
    const struct restore_scope *scope = &r->args->scope;
    struct buf covered = {0}, range = {0};
    int rc;

    buf_add_span(&covered, scope->into);
    buf_add_span(&covered, buf_span(&scope->backup->prefix));
    buf_add_span(&range, scope->into);
    buf_add_span(&range, scope->path);
    rc = covered.err < 0 || range.err < 0 ? -ENOMEM
                                          : leftovers_cover(&r->leftovers, buf_span(&covered));
    if (rc == 0)
        rc = leftovers_finish(&r->leftovers,
                              (struct key_selection){buf_span(&range), scope->path.len > 0},
                              scope->backup->kind == BACKUP_COMPLETE);
    buf_fini(&covered);
    buf_fini(&range);
    return rc;
}

int retrieve_keys(const struct retrieval_args *args, struct load *load)
{
    struct retrieval r = {args, load, .leftovers = {load, .check_stop = stop_check}};
    int rc = workspace_open(&r.workspace, load->err);

    r.source = (struct batch_source){args->repository, args->scope.backup->id,
                                     .directory = r.workspace.path};
    if (rc == 0)
        rc = fetch_lists(&r);
    if (rc == 0) {
        set_limits(&r);
        rc = restore_items_new(&args->scope, r.manifest, &r.files, load, &r.items);
    }
    if (rc == 0)
        rc = loader_new(load, &r.loader);
    if (rc == 0)
        rc = loader_finish(r.loader, import_all(&r));
    if (rc == 0)
        rc = settle_leftovers(&r);
    item_free(r.next);
    restore_items_free(r.items);
    leftovers_fini(&r.leftovers);
    link_table_fini(&r.first_names);
    file_list_fini(&r.files);
    if (r.manifest != NULL)
        (void)fclose(r.manifest);
    workspace_close(&r.workspace);
    return rc;
}
