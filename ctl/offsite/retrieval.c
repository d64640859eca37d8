/*
 * retrieval.c - reads ranges of the manifest. Each file costs a round trip to the repository,
 * so workers open the next files and read their first chunk, while this thread loads them in order.
 */
#include "ctl/offsite/retrieval.h"

#include <fcntl.h>
#include <unistd.h>

#include "common/base/minmax.h"
#include "common/base/window.h"
#include "common/client/register/expiry.h"
#include "common/io/workers.h"
#include "common/proto/keypath.h"
#include "ctl/archive/link_table.h"
#include "ctl/backup/markers.h"
#include "ctl/base/output.h"
#include "ctl/offsite/manifest.h"
#include "ctl/base/stop.h"

#define N_AHEAD 16U

enum verdict {
    ITEM_WANTED,
    ITEM_EXISTS,
    ITEM_EXPIRED,
    ITEM_UNREADABLE, /* in the backup */
    ITEM_FAILED,     /* in the cluster, which ends the restore */
};

struct item {
    const struct retrieval *retrieval;
    struct manifest_entry entry;
    struct buf key; /* to restore it under */
    enum verdict verdict;
    int rc; /* of the last two verdicts, with its reason */
    struct err why;
    int fd;           /* of its value, or -1 */
    struct buf chunk; /* read, and not passed on yet */
    uint64_t offset;  /* of the chunk */
    struct loop_job job;
    struct window_slot *slot;
};

struct retrieval {
    const struct retrieval_args *args;
    struct load *load;
    struct loader *loader;
    FILE *manifest;
    uint64_t n_matches;
    struct link_table first_names; /* by link: the key that has got the file */
    struct workers *workers;
    struct window window;
    struct item items[N_AHEAD];
};

/* --- one item, on any thread --- */

static int set_unreadable(struct item *it, int rc)
{
    it->verdict = ITEM_UNREADABLE;
    it->rc = err_set(&it->why, rc, "%s", rc == -ENOENT ? "the backup lacks it" : strerror(-rc));
    return rc;
}

/* Replaces it->fd. */
static int open_below(struct item *it, int directory_fd, const char *path, struct stat *st)
{
    int fd = openat(directory_fd, path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    int rc = fd < 0 || fstat(fd, st) < 0 ? -errno : 0;

    if (it->fd >= 0)
        close(it->fd);
    it->fd = fd;
    return rc;
}

static int open_value(struct item *it)
{
    struct buf path = {0};
    struct stat st = {0};
    int rc = manifest_value_path(&path, &it->entry);

    if (rc == 0)
        rc = open_below(it, it->retrieval->args->backup_fd, (const char *)path.data, &st);
    if (rc == 0 && S_ISDIR(st.st_mode))
        rc = open_below(it, it->fd, KEY_SHADOWED, &st);
    buf_fini(&path);
    if (rc < 0)
        return rc;
    manifest_take_stat(&it->entry, &st);
    return S_ISREG(st.st_mode) && (uint64_t)st.st_size == it->entry.member.rec.size ? 0 : -ENOENT;
}

static int read_chunk(struct item *it)
{
    size_t len = min_u64(it->entry.member.rec.size - it->offset, CHUNK_SIZE);

    if (len > 0 && buf_reserve(&it->chunk, len) == NULL)
        return -ENOMEM;
    while (it->chunk.len < len) {
        ssize_t n = read(it->fd, it->chunk.data + it->chunk.len, len - it->chunk.len);

        if (n <= 0)
            return n < 0 ? -errno : -EIO;
        it->chunk.len += (size_t)n;
    }
    return 0;
}

/* The loader's write decides. This read only saves downloading a value in vain. */
static enum verdict evaluate(struct item *it)
{
    const struct load *load = it->retrieval->load;
    const struct tar_member *m = &it->entry.member;
    struct read_args args = {.key = buf_span(&it->key)};
    struct read_result res = {0};
    bool exists;

    if (expiry_is_due(m->rec.expires_ns, cluster_now(load->cluster)))
        return ITEM_EXPIRED;
    if (load->overwrite || m->is_above || key_is_soft_deleted(m->key, m->rec.mode))
        return ITEM_WANTED;
    it->rc = cluster_read(load->cluster, &args, NULL, &res);
    it->why = res.why;
    exists = record_is_live(&res.rec.rec) && !key_is_soft_deleted(args.key, res.rec.rec.mode);
    read_result_fini(&res);
    if (it->rc < 0)
        return ITEM_FAILED;
    return exists ? ITEM_EXISTS : ITEM_WANTED;
}

static int fetch_head(struct item *it)
{
    int rc = open_value(it);

    if (rc < 0 || it->retrieval->load->mode != LOAD_STORE)
        return rc;
    rc = read_chunk(it);
    return rc < 0 ? rc : manifest_check_digests(&it->entry, buf_span(&it->chunk));
}

static void prepare(struct loop_job *job)
{
    struct item *it = container_of(job, struct item, job);

    it->verdict = evaluate(it);
    if (it->verdict == ITEM_WANTED && !it->entry.member.is_above) {
        int rc = it->entry.place == VALUE_IN_LINE ? buf_set(&it->chunk, it->entry.member.symlink)
                                                  : fetch_head(it);

        if (rc < 0)
            set_unreadable(it, rc);
    }
    window_post(it->slot);
}

/* --- loading --- */

static int next_bytes(void *item, uint64_t *offset, struct span *bytes)
{
    struct item *it = item;
    const struct load *load = it->retrieval->load;
    int rc = stop_check(load->err);

    if (rc < 0 || it->offset == it->entry.member.rec.size)
        return rc;
    if (it->chunk.len == 0 && (rc = read_chunk(it)) < 0)
        return set_unreadable(it, rc);
    *offset = it->offset;
    *bytes = buf_span(&it->chunk);
    it->offset += bytes->len;
    load->progress->done += bytes->len;
    buf_clear(&it->chunk); /* which keeps the bytes */
    return 1;
}

static int load_item(struct retrieval *r, struct item *it)
{
    struct tar_member m = it->entry.member;
    int rc;

    m.key = buf_span(&it->key);
    if (it->entry.link != 0)
        m.copy_of = link_table_find(&r->first_names, it->entry.link);
    if (r->load->mode == LOAD_STORE) {
        rc = loader_add(r->loader, &m, (struct value_source){next_bytes, it});
        return it->verdict == ITEM_UNREADABLE ? 0 : rc;
    }
    if (!m.is_above)
        load_preview(r->load, m.key, m.copy_of.len == 0 ? m.rec.size : 0);
    return 0;
}

static int count_item(struct retrieval *r, const struct item *it)
{
    struct span key = buf_span(&it->key);

    switch (it->verdict) {
    case ITEM_FAILED:
        *r->load->err = it->why;
        return output_blame_key(r->load->err, it->rc, key);
    case ITEM_UNREADABLE:
        output_warn("cannot restore '%.*s': %s", (int)key.len, key.data, it->why.msg);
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

/* Loads the oldest item unless rc is an error already. Returns the new rc. */
static int finish_item(struct retrieval *r, int rc)
{
    struct item *it = &r->items[window_await(&r->window)];

    if (rc == 0 && it->verdict == ITEM_WANTED)
        rc = load_item(r, it);
    if (rc == 0)
        rc = count_item(r, it);
    if (it->fd >= 0)
        close(it->fd);
    manifest_entry_fini(&it->entry);
    buf_fini(&it->key);
    buf_fini(&it->chunk);
    progress_update(r->load->progress);
    return rc < 0 ? rc : stop_check(r->load->err);
}

/* Takes *e. */
static int start_item(struct retrieval *r, struct manifest_entry *e)
{
    struct window_slot *slot = window_enter(&r->window, NULL, 0);
    struct item *it = &r->items[slot->index];
    int rc;

    *it = (struct item){r, *e, .fd = -1, .job.fn = prepare, .slot = slot};
    *e = (struct manifest_entry){0};
    if (!member_is_root(it->entry.member.key, &it->entry.member.rec))
        buf_add_span(&it->key, r->args->into);
    buf_add_span(&it->key, it->entry.member.key);
    rc = it->key.err < 0 ? it->key.err : key_check(buf_span(&it->key));
    if (rc < 0) {
        set_unreadable(it, rc);
        window_post(slot);
    } else {
        workers_post(r->workers, &it->job);
    }
    return window_has_room(&r->window, 0) ? 0 : finish_item(r, 0);
}

/* --- selecting --- */

enum selection { SELECT_ROOT, SELECT_PARENT, SELECT_KEY, SELECT_PREFIX };

static int select_keys(struct retrieval *r, struct span start, enum selection what)
{
    struct manifest_entry e = {0};
    int rc = 0, got = manifest_seek(r->manifest, start);

    while (rc == 0 && got >= 0 && (got = manifest_next(r->manifest, &e)) == 1) {
        struct tar_member *m = &e.member;

        if (!(what == SELECT_PREFIX ? span_has_prefix(m->key, start) : span_eq(m->key, start)))
            break;
        if (member_is_root(m->key, &m->rec) != (what == SELECT_ROOT))
            continue;
        if (what == SELECT_ROOT)
            m->is_above = r->args->path.len + r->args->into.len + r->args->saved_prefix.len > 0;
        else
            m->is_above = what == SELECT_PARENT || marker_is_above(m->key, r->args->saved_prefix);
        r->n_matches += !m->is_above;
        rc = start_item(r, &e);
    }
    manifest_entry_fini(&e);
    if (got < 0)
        return err_set(r->load->err, -EIO,
                       "cannot read the backup's list of keys: %s; choose another with --backup, "
                       "or get the files with 'restic restore'",
                       strerror(-got));
    return rc;
}

static int select_path(struct retrieval *r, struct span path)
{
    struct buf below = {0};
    int rc = buf_set(&below, path);

    if (rc == 0) /* first, because its rights guard all other keys */
        rc = select_keys(r, span_str(ROOT_KEY), SELECT_ROOT);
    for (size_t len = 1; rc == 0 && len < path.len; len++) {
        if (path.data[len - 1] == '/')
            rc = select_keys(r, span_of(path.data, len), SELECT_PARENT);
    }
    if (rc == 0 && path.len > 0 && !key_is_marker(path)) {
        buf_u8(&below, '/');
        rc = below.err < 0 ? below.err : select_keys(r, path, SELECT_KEY);
    }
    if (rc == 0)
        rc = select_keys(r, buf_span(&below), SELECT_PREFIX);
    while (r->window.n > 0)
        rc = finish_item(r, rc);
    buf_fini(&below);
    return rc;
}

int retrieve_keys(const struct retrieval_args *args, struct load *load)
{
    struct retrieval r = {.args = args, .load = load};
    int fd = openat(args->backup_fd, SAVED_MANIFEST, O_RDONLY | O_CLOEXEC), rc;

    if (fd < 0)
        return err_set(load->err, -EIO, "cannot open the backup's list of keys: %s",
                       strerror(errno));
    r.manifest = fdopen(fd, "r");
    if (r.manifest == NULL) {
        close(fd);
        return -ENOMEM;
    }
    window_init(&r.window, NULL, N_AHEAD, 0);
    rc = workers_new(N_AHEAD, "kvctl-fetch", &r.workers);
    if (rc == 0)
        rc = loader_new(load, &r.loader);
    if (rc == 0)
        rc = loader_finish(r.loader, select_path(&r, args->path));
    workers_free(r.workers);
    link_table_fini(&r.first_names);
    (void)fclose(r.manifest);
    if (rc == 0 && r.n_matches == 0)
        return err_set(load->err, -ENOENT,
                       "the backup has no keys at '%.*s'; give a path from the mount's root, or "
                       "choose another backup with --backup",
                       (int)args->path.len, args->path.data);
    return rc;
}
