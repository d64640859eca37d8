/*
 * contents.c - a backup of 0.9.0 or older has neither sizes nor checksums. Its tags have only the
 * totals of keys and bytes, which show whether a repair has cut it, but not where.
 */
#include "ctl/offsite/restore/contents.h"

#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "common/proto/keypath.h"
#include "ctl/base/new_file.h"
#include "ctl/base/output.h"
#include "ctl/base/stop.h"

#define CUT_BY_REPAIR "a repair of the repository has cut it"
#define OTHER_WAYS "choose another backup with --backup, or get the files with 'restic restore'"

struct loading {
    struct contents *contents;
    const struct contents_args *args;
    const struct saved_backup *backup;
    struct batch batch;
    struct batch_file manifest, sizes, settings, exclusions;
    struct err *err;
};

/* --- restic's listing --- */

static int list_files(struct loading *l, struct span path, struct file_list *out)
{
    struct buf saved = {0};
    int rc;

    buf_add_str(&saved, "/");
    if (path.len > 0) {
        buf_add_str(&saved, SAVED_FILES "/");
        key_to_path(&saved, path);
    }
    buf_u8(&saved, 0);
    rc = saved.err < 0 ? saved.err
                       : file_list_load(out, l->args->source->repository, l->backup->id,
                                        (const char *)saved.data, l->err);
    buf_fini(&saved);
    return rc;
}

/* --- the backup's own files --- */

static void add_extra(struct batch *b, struct batch_file *f, const char *path)
{
    *f = (struct batch_file){.state = FILE_PENDING, .is_out_of_order = true};
    buf_add(&f->path, path, strlen(path) + 1);
    f->path.len = f->path.err == 0 ? strlen(path) : 0;
    buf_add(&b->files, &f, sizeof(struct batch_file *));
    b->files.err = f->path.err < 0 ? f->path.err : b->files.err;
}

/* Returns NULL with the reason in why. */
static FILE *open_extra(const struct loading *l, const struct batch_file *f, uint64_t sum,
                        struct err *why)
{
    int fd = f->state == FILE_FETCHED ? batch_open(&l->batch, f) : -EIO;
    uint64_t found = sum;
    int rc = fd >= 0 && l->backup->has_sums ? extras_sum_of(fd, &found) : fd;
    FILE *file = rc >= 0 && found == sum ? fdopen(fd, "r") : NULL;

    if (file != NULL)
        return file;
    if (fd >= 0)
        close(fd);
    if (f->state == FILE_TOO_LARGE)
        err_set(why, 0, "it does not fit into $TMPDIR");
    else if (f->state == FILE_DAMAGED)
        err_set(why, 0, "%.*s", (int)f->reason.len, f->reason.data);
    else if (rc == -ENOENT)
        err_set(why, 0, "the backup lacks it");
    else
        err_set(why, 0, "%s", found != sum ? CUT_BY_REPAIR : strerror(rc < 0 ? -rc : ENOMEM));
    return NULL;
}

static int refuse_manifest(struct loading *l, const char *reason)
{
    return err_set(l->err, BACKUP_REFUSED,
                   "nothing was restored: cannot read the backup's list of keys: %.300s; %s",
                   reason, OTHER_WAYS);
}

static int open_manifest(struct loading *l)
{
    struct err why = {0};

    l->contents->manifest = open_extra(l, &l->manifest, l->backup->sums.manifest, &why);
    return l->contents->manifest != NULL ? 0 : refuse_manifest(l, why.msg);
}

static void open_sizes(struct loading *l)
{
    struct contents *c = l->contents;
    struct err why = {0};

    c->sizes =
        (struct sizes){c->manifest, .file = open_extra(l, &l->sizes, l->backup->sums.sizes, &why)};
    if (c->sizes.file == NULL)
        output_warn("cannot read the backup's list of sizes, so only their total is checked: %s",
                    why.msg);
}

/* The settings are one piece, so a repair leaves all or nothing. Most clusters have none. */
static bool were_emptied(const struct loading *l)
{
    const struct file_list *all = &l->contents->files;

    return !l->backup->has_sums && l->args->settings->len == 0 && !l->contents->is_cut &&
           !all->is_partial && all->n_bytes < l->backup->n_bytes_read;
}

static void read_settings(struct loading *l)
{
    struct buf *text = l->args->settings;
    struct err why = {0};
    FILE *file = open_extra(l, &l->settings, l->backup->sums.settings, &why);

    if (file != NULL && text_file_read_fd(fileno(file), SAVED_SETTINGS, text, &why) == 0 &&
        were_emptied(l))
        err_set(&why, 0, "a repair of the repository may have removed them");
    if (why.msg[0] != '\0') {
        output_warn("cannot restore the quotas and other settings: %s", why.msg);
        buf_clear(text);
        l->contents->has_lost_settings = true;
    }
    if (file != NULL)
        (void)fclose(file);
}

static void read_exclusions(struct loading *l)
{
    struct buf text = {0};
    struct err why = {0};
    FILE *file = open_extra(l, &l->exclusions, l->backup->sums.exclusions, &why);
    int rc = file != NULL ? text_file_read_fd(fileno(file), SAVED_EXCLUSIONS, &text, &why) : -EIO;

    if (rc == 0 && (rc = exclusions_decode(buf_span(&text), &l->contents->exclusions)) < 0)
        err_set(&why, rc, "%s", strerror(-rc));
    if (rc < 0)
        output_warn("cannot read which paths the backup leaves out: %s", why.msg);
    l->contents->has_lost_exclusions = rc < 0;
    if (file != NULL)
        (void)fclose(file);
    buf_fini(&text);
}

/* --- totals --- */

struct totals {
    uint64_t n_keys, n_bytes;
};

/* As in the tags, the directories above the prefix do not count. */
static int add_manifest(struct loading *l, struct totals *t)
{
    struct manifest_entry e = {0};
    int rc;

    while ((rc = manifest_next(l->contents->manifest, &e)) == 1 && stop_check(NULL) == 0) {
        if (span_has_prefix(e.member.key, buf_span(&l->backup->prefix))) {
            t->n_keys++;
            t->n_bytes += e.member.rec.size;
        }
    }
    manifest_entry_fini(&e);
    return rc < 0 ? refuse_manifest(l, strerror(-rc)) : stop_check(l->err);
}

static int accept_cut(struct loading *l, const char *loss)
{
    if (!l->args->salvages)
        return err_set(l->err, BACKUP_REFUSED,
                       "nothing was restored: %s, and any file may be affected; "
                       "choose another backup with --backup, or restore what is left with "
                       "--salvage, best with --into",
                       loss);
    output_warn("%s, so any file may be missing or lack a part", loss);
    l->contents->is_cut = true;
    return 0;
}

/* A repair leaves no damaged directory, so the listing of a repaired backup is not partial. */
static int compare_bytes(struct loading *l, const struct file_list *all, uint64_t n_in_manifest)
{
    uint64_t n_left = n_in_manifest + all->n_bytes_in_files;
    struct err loss;

    if (n_left >= l->backup->n_bytes)
        return 0;
    if (all->is_partial && l->backup->mark != MARK_REPAIRED) {
        output_warn("cannot check whether a repair of the repository has cut files of this backup");
        return 0;
    }
    err_set(&loss, 0, "the backup has lost %" PRIu64 " of its %" PRIu64 " bytes",
            l->backup->n_bytes - n_left, l->backup->n_bytes);
    return accept_cut(l, loss.msg);
}

static int check_totals(struct loading *l)
{
    struct file_list all = {.has_only_totals = true};
    struct totals listed = {0};
    int rc = add_manifest(l, &listed);

    if (rc < 0 || l->backup->mark == MARK_NONE)
        return rc;
    if (listed.n_keys < l->backup->n_keys)
        return accept_cut(l, "a repair of the repository has cut the backup's list of keys");
    if (l->args->path.len == 0)
        return compare_bytes(l, &l->contents->files, listed.n_bytes);
    rc = list_files(l, (struct span){0}, &all);
    return rc < 0 ? rc : compare_bytes(l, &all, listed.n_bytes);
}

/* --- loading --- */

static int download(struct loading *l)
{
    int rc;

    add_extra(&l->batch, &l->manifest, "/" SAVED_MANIFEST);
    if (l->backup->has_sums)
        add_extra(&l->batch, &l->sizes, "/" SAVED_SIZES);
    if (l->args->settings != NULL)
        add_extra(&l->batch, &l->settings, "/" SAVED_SETTINGS);
    if (l->backup->sums.exclusions != 0)
        add_extra(&l->batch, &l->exclusions, "/" SAVED_EXCLUSIONS);
    rc = batch_start(&l->batch);
    if (rc == 0)
        rc = list_files(l, l->args->path, &l->contents->files);
    return rc < 0 ? rc : batch_await(&l->batch, l->err);
}

int contents_load(struct contents *c, const struct contents_args *args, struct err *err)
{
    struct loading l = {c, args, args->backup, .batch.source = args->source, .err = err};
    int rc = download(&l);

    if (rc == 0)
        rc = open_manifest(&l);
    if (rc == 0 && l.backup->has_sums)
        open_sizes(&l);
    if (rc == 0 && c->sizes.file == NULL)
        rc = check_totals(&l);
    if (rc == 0 && args->settings != NULL)
        read_settings(&l);
    if (rc == 0 && l.backup->sums.exclusions != 0)
        read_exclusions(&l);
    batch_cancel(&l.batch);
    for (size_t i = 0; i < batch_count(&l.batch); i++) {
        buf_fini(&batch_at(&l.batch, i)->path);
        buf_fini(&batch_at(&l.batch, i)->reason);
    }
    batch_fini(&l.batch);
    return rc;
}

void contents_fini(struct contents *c)
{
    if (c->manifest != NULL)
        (void)fclose(c->manifest);
    if (c->sizes.file != NULL)
        (void)fclose(c->sizes.file);
    file_list_fini(&c->files);
    exclusions_fini(&c->exclusions);
}
