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

#include "common/base/minmax.h"
#include "common/base/text.h"
#include "common/proto/attrs/marker.h"
#include "ctl/archive/link_table.h"
#include "ctl/backup/leftovers.h"
#include "ctl/backup/loader.h"
#include "ctl/base/output.h"
#include "ctl/base/stop.h"
#include "ctl/offsite/restore/item_value.h"
#include "ctl/offsite/restore/name_trial.h"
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
    struct lost_files lost;
    struct contents contents;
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

/* False: the item must go into the next batch. If it is the first, it is streamed instead. */
static bool claim_name(struct name_trial *names, struct item *it, bool is_first)
{
    struct batch_file *f = &it->file;
    bool is_directory = f->state == FILE_INCIDENTAL && key_is_marker(it->entry.member.key);

    if ((f->state != FILE_PENDING && f->state != FILE_INCIDENTAL) ||
        name_trial_add(names, (const char *)f->path.data, is_directory))
        return true;
    if (is_first)
        f->state = f->state == FILE_PENDING ? FILE_TOO_LARGE : FILE_UNWANTED;
    return is_first;
}

static int plan_batch(struct retrieval *r, struct batch *b)
{
    uint64_t len = 0;
    size_t n_files = 0, n_files_max = r->n_batches == 0 ? N_FIRST_FILES : SIZE_MAX;
    struct name_trial names;
    int rc = 0;

    *b = (struct batch){.source = &r->source, .number = ++r->n_batches};
    name_trial_begin(&names, r->workspace.path);
    while (rc == 0 && r->next != NULL && batch_count(b) < N_ITEMS_MAX) {
        struct batch_file *f = &r->next->file;

        len += claim_space(r, r->next);
        n_files += f->state == FILE_PENDING;
        if (batch_count(b) > 0 && (len > r->batch_len_goal || n_files > n_files_max))
            break;
        if (r->load->mode == LOAD_STORE && !claim_name(&names, r->next, batch_count(b) == 0))
            break;
        buf_add(&b->files, &f, sizeof(struct batch_file *));
        rc = b->files.err < 0 ? b->files.err : restore_items_next(r->items, &r->next);
    }
    name_trial_end(&names);
    b->n_shared_after =
        r->next != NULL ? r->next->file.n_shared : restore_items_shared_at_end(r->items);
    r->batch_len_goal = min_u64(2 * r->batch_len_goal, r->batch_len_max);
    return rc;
}

static void discard_batch(struct batch *b)
{
    batch_cancel(b);
    for (size_t i = 0; i < batch_count(b); i++)
        item_free(item_at(b, i));
    batch_fini(b);
}

/* --- importing --- */

static struct tar_member member_of(const struct item *it)
{
    struct tar_member m = it->entry.member;

    m.key = buf_span(&it->key);
    return m;
}

static int load_item(struct retrieval *r, const struct batch *b, struct item *it)
{
    struct span first_name = {0};
    struct item_value value;
    struct tar_member m = member_of(it);
    int rc;

    if (it->source == FROM_LINK &&
        (first_name = link_table_find(&r->first_names, it->entry.link)).len == 0) {
        item_set_unreadable(it, "it is another name of a file that cannot be restored");
        return 0;
    }
    m.copy_of = first_name;
    if (r->load->mode != LOAD_STORE)
        return loader_add(r->loader, &m, (struct value_source){0});
    rc = item_value_open(&value, it, b, r->load);
    m.rec = it->entry.member.rec;
    m.digests = it->entry.member.digests;
    rc = rc < 0 ? output_blame_key(r->load->err, rc, m.key)
                : loader_add(r->loader, &m, item_value_source(&value));
    item_value_close(&value);
    return it->verdict == ITEM_UNREADABLE ? 0 : rc;
}

static int count_item(struct retrieval *r, const struct item *it)
{
    struct span key = buf_span(&it->key), reason = buf_span(&it->file.reason);
    struct tar_member m = member_of(it);
    int rc;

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
        rc = loader_skip(r->loader, &m);
        if (rc < 0)
            return rc;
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

static int is_excluded(void *retrieval, struct span key)
{
    struct retrieval *r = retrieval;

    return exclusions_have(&r->contents.exclusions, text_from(key, r->args->scope.into.len));
}

static int finish_leftovers(struct retrieval *r)
{
    const struct restore_scope *scope = &r->args->scope;
    bool is_whole = scope->backup->kind == BACKUP_COMPLETE && !r->contents.is_cut &&
                    !r->contents.has_lost_exclusions;
    struct buf covered = {0};
    int rc;

    buf_add_span(&covered, scope->into);
    buf_add_span(&covered, buf_span(&scope->backup->prefix));
    rc = covered.err < 0 ? covered.err : leftovers_cover(&r->leftovers, buf_span(&covered));
    if (rc == 0)
        rc = leftovers_finish(&r->leftovers,
                              (struct key_selection){r->load->target, r->load->is_path}, is_whole);
    buf_fini(&covered);
    return rc;
}

static int load_contents(struct retrieval *r)
{
    const struct retrieval_args *args = r->args;
    struct contents_args wanted = {&r->source, args->scope.backup, args->scope.path, args->salvages,
                                   args->settings};
    int rc = contents_load(&r->contents, &wanted, r->load->err);

    r->load->n_damaged += r->contents.has_lost_settings;
    r->load->n_damaged += r->contents.has_lost_exclusions && r->load->deletes;
    r->load->has_unknown_damage = r->contents.is_cut;
    if (exclusions_exist(&r->contents.exclusions)) {
        r->load->is_excluded = is_excluded;
        r->load->exclusions = r;
    }
    return rc;
}

int retrieve_keys(const struct retrieval_args *args, struct load *load)
{
    struct retrieval r = {args, load, .leftovers = {load, .check_stop = stop_check}};
    int rc = workspace_open(&r.workspace, load->err);

    lost_files_init(&r.lost);
    load->has_saved_prefix = args->scope.backup->kind == BACKUP_COMPLETE;
    load->saved_prefix_len =
        args->scope.into.len + max_u64(args->scope.backup->prefix.len, args->scope.path.len);
    r.source =
        (struct batch_source){args->repository, args->scope.backup->id, r.workspace.path, &r.lost};
    if (rc == 0)
        rc = load_contents(&r);
    if (rc == 0) {
        set_limits(&r);
        rc = restore_items_new(&args->scope, &r.contents, load, &r.items);
    }
    if (rc == 0)
        rc = loader_new(load, &r.loader);
    if (rc == 0)
        rc = loader_finish(r.loader, import_all(&r));
    if (rc == 0)
        rc = finish_leftovers(&r);
    rc = loader_close(r.loader, rc);
    load->is_excluded = NULL;
    load->exclusions = NULL;
    item_free(r.next);
    restore_items_free(r.items);
    leftovers_fini(&r.leftovers);
    link_table_fini(&r.first_names);
    contents_fini(&r.contents);
    lost_files_fini(&r.lost);
    workspace_close(&r.workspace);
    return rc;
}
