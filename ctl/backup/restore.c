/*
 * restore.c - kvctl restore and verify. A key is written once its whole value has been read, and
 * many writes are under way at a time.
 *
 * Files get new inode numbers, since the saved ones may live on under other names. These derive
 * from the key and a random seed, which also tells the keys of this run from those that existed.
 *
 * As in tar, a member replaces a name and never writes through it to the file's other names.
 *
 * A key is stored only after the directories that the archive had before it. Those that lie above
 * the prefix, be it that of the backup, are stored only if they are missing.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/quantity.h"
#include "common/base/window.h"
#include "common/client/cut/cut.h"
#include "common/client/keys/expire.h"
#include "common/proto/rename_note.h"
#include "ctl/archive/link_table.h"
#include "ctl/backup/markers.h"
#include "ctl/backup/settings.h"
#include "ctl/backup/upload.h"
#include "ctl/base/connection.h"
#include "ctl/base/output.h"

#define N_WRITES 64u
#define N_WARNINGS_MAX 20u
#define WRITE_BYTES_MAX (16u << 20)
#define NAME_IS_TAKEN (-EBUSY) /* the failed condition of a key that must be deleted first */

struct key_write {
    const struct restore *restore;
    struct buf key, extents; /* both empty in a free slot */
    struct record_copy rec;
    struct buf attrs; /* unless empty, those of rec and its digests */
    bool only_if_absent;
    uint64_t n_bytes; /* read from the archive */
    struct patch patch;
    struct write_args args;
    struct buf link_to;    /* unless empty, the key becomes a hard link to this one, by ... */
    struct link_args link; /* ... these */
    int rc;
    struct err why;
    struct window_slot *slot;
};

struct restore {
    struct upload from;
    struct span prefix;
    bool overwrite;
    uint64_t seed;
    uint64_t n_existing, n_broken_links, n_expired, n_incomplete;
    struct cut_page above; /* directories that wait for a key inside to be restored */
    struct buf vestiges;   /* that were stored as markers: see markers_delete() */
    /* By the hash of a key outside the prefix: the first link to it inside, which gets the file. */
    struct link_table stand_ins;
    bool copies_links; /* the user was told that the cluster has no hard links */
    struct settings settings;
    struct settings_outcome applied;
    struct window window;
    struct key_write writes[N_WRITES];
};

/* --- writing keys ----------------------------------------------------------------------------- */

static uint64_t new_rdev(const struct restore *r, struct span key, const struct record *rec)
{
    uint64_t ino = hash_fmix64(hash_xxh3(key) ^ r->seed) | 1ull << 32;

    if (S_ISCHR(rec->mode) || S_ISBLK(rec->mode))
        return ino >> 32 << 32 | member_device(rec);
    return rec->mode != 0 ? ino : 0;
}

static bool is_restored(const struct restore *r, struct span key, const struct record *rec)
{
    return record_is_live(rec) && rec->rdev != 0 && rec->rdev == new_rdev(r, key, rec);
}

static bool may_replace(const struct restore *r, struct span key, const struct record *rec)
{
    return r->overwrite || !record_is_live(rec) || key_is_vestige(key, rec->mode) ||
           is_restored(r, key, rec);
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    const struct key_write *w = ctx;
    const struct record *rec = &w->rec.rec;

    (void)cur_value;
    if (w->only_if_absent && record_is_live(cur) && !key_is_vestige(w->args.key, cur->mode))
        return -EALREADY;
    if (!may_replace(w->restore, w->args.key, cur))
        return -EEXIST;
    if (record_is_home(cur))
        return NAME_IS_TAKEN;
    next->rec.mode = rec->mode & ~MODE_VESTIGE;
    next->rec.uid = rec->uid;
    next->rec.gid = rec->gid;
    next->rec.rdev = new_rdev(w->restore, w->args.key, rec);
    next->rec.mtime_ns = rec->mtime_ns;
    next->rec.ctime_ns = rec->ctime_ns;
    next->rec.atime_ns = rec->atime_ns;
    next->rec.attrs = rec->attrs;
    next->rec.expires_ns = rec->expires_ns;
    if (w->attrs.len > 0) {
        next->rec.attrs = buf_span(&w->attrs);
        next->value_id = w->attrs.data + w->attrs.len - sizeof(uint64_t);
    }
    next->patch = &w->patch;
    next->replaces = true;
    return 0;
}

static void on_written(void *arg, struct write_result *res)
{
    struct key_write *w = arg;

    w->rc = res->err;
    w->why = res->why;
    window_post(w->slot);
}

static struct key_write *push_write(struct restore *r, struct span key, uint64_t size)
{
    struct window_slot *slot = window_enter(&r->window, NULL, size);
    struct key_write *w = &r->writes[slot->index];

    *w = (struct key_write){.restore = r, .slot = slot};
    buf_add_span(&w->key, key);
    w->args = (struct write_args){.key = buf_span(&w->key), .edit = edit, .ctx = w};
    return w;
}

/* Takes *extents. */
static void start_write(struct restore *r, const struct tar_member *m, struct buf *extents,
                        uint64_t n_bytes)
{
    struct key_write *w = push_write(r, m->key, m->rec.size);
    int rc = w->key.err != 0 ? w->key.err : record_copy(&m->rec, &w->rec);

    if (m->digests.len > 0) {
        buf_add_span(&w->attrs, m->rec.attrs);
        buf_add_span(&w->attrs, m->digests);
        rc = rc < 0 ? rc : w->attrs.err;
    }
    w->only_if_absent = m->is_above || key_is_vestige(m->key, m->rec.mode);
    w->extents = *extents;
    *extents = (struct buf){0};
    w->n_bytes = n_bytes;
    w->patch = extents_patch(&w->extents, m->rec.size);
    w->args.size_hint = m->rec.size;
    if (rc == 0)
        rc = cluster_write_async(r->from.cluster, &w->args, on_written, w);
    if (rc < 0)
        on_written(w, &(struct write_result){.err = rc});
}

static void start_link(struct restore *r, const struct tar_member *m, const struct record *file)
{
    struct key_write *w = push_write(r, m->key, 0);
    int rc;

    w->rec.rec.expires_ns = file->expires_ns;
    buf_add_span(&w->link_to, m->copy_of);
    w->link = (struct link_args){.from = buf_span(&w->link_to),
                                 .to = w->args.key,
                                 .file = record_file_id(file),
                                 .ctime_ns = file->ctime_ns};
    rc = w->key.err != 0 ? w->key.err : w->link_to.err;
    if (rc == 0)
        rc = cluster_link_async(r->from.cluster, &w->link, on_written, w);
    if (rc < 0)
        on_written(w, &(struct write_result){.err = rc});
}

static int edit_away(void *ctx, const struct record *cur, struct value cur_value,
                     struct draft *next)
{
    const struct key_write *w = ctx;

    (void)cur_value;
    next->rec.flags = RECORD_TOMBSTONE;
    return may_replace(w->restore, w->args.key, cur) ? 0 : -EEXIST;
}

/* Deletes the key, if it may be replaced, and tries again. */
static void retry_on_free_name(struct restore *r, struct key_write *w)
{
    struct write_args away = {.key = w->args.key, .edit = edit_away, .ctx = w};
    struct write_result res = {0};

    if (cluster_write(r->from.cluster, &away, NULL, &res) == 0) {
        write_result_fini(&res);
        if (w->link_to.len > 0)
            (void)cluster_link(r->from.cluster, &w->link, NULL, &res);
        else
            (void)cluster_write(r->from.cluster, &w->args, NULL, &res);
    }
    w->rc = res.err;
    w->why = res.why;
    write_result_fini(&res);
}

/* Waits for the oldest write. Returns its error, unless rc is one already. */
static int finish_write(struct restore *r, int rc)
{
    struct key_write *w = &r->writes[window_await(&r->window)];

    if (rc == 0 && w->rc == (w->link_to.len > 0 ? -EEXIST : NAME_IS_TAKEN))
        retry_on_free_name(r, w);
    if (w->rc == 0) {
        r->from.progress->n_keys++;
        if (key_is_vestige(w->args.key, w->rec.rec.mode))
            buf_bytes16(&r->vestiges, w->args.key);
    } else if (w->rc == -EEXIST) {
        r->n_existing++;
        r->from.progress->n_bytes -= w->n_bytes;
    } else if (w->rc == -ENOENT &&
               w->rec.rec.expires_ns != 0) { /* the file to be linked, just now */
        r->n_expired++;
    } else if (rc == 0 && w->rc != -EALREADY) {
        *r->from.err = w->why;
        rc = output_blame_key(r->from.err, w->rc, w->args.key);
    }
    extent_list_fini(&w->extents);
    record_copy_fini(&w->rec);
    buf_fini(&w->attrs);
    buf_fini(&w->key);
    buf_fini(&w->link_to);
    return rc;
}

/* True if the key is being written or linked to, or a directory above it is being stored. */
static bool is_writing(const struct restore *r, struct span key)
{
    for (unsigned i = 0; key.len > 0 && i < N_WRITES; i++)
        if (span_eq(buf_span(&r->writes[i].key), key) ||
            span_eq(buf_span(&r->writes[i].link_to), key) ||
            marker_is_above(buf_span(&r->writes[i].key), key))
            return true;
    return false;
}

/* Waits until the member may be written. */
static int await_turn(struct restore *r, const struct tar_member *m)
{
    int rc = 0;

    while (!window_has_room(&r->window, 0) || is_writing(r, m->key) || is_writing(r, m->copy_of))
        rc = finish_write(r, rc);
    return rc;
}

/* --- members ---------------------------------------------------------------------------------- */

/* The caller finishes *out, which pins the value. */
static int read_key(struct restore *r, struct span key, struct read_result *out)
{
    struct read_args args = {.key = key, .want_value = true};

    if (cluster_read(r->from.cluster, &args, NULL, out) < 0)
        *r->from.err = out->why;
    return out->err;
}

/*
 * True if the key holds the file that a hard link names: this run has stored it, or an earlier one
 * did. The link's header has the time, owner and mode of its file, and any write changes the time.
 */
static bool is_link_target(const struct restore *r, const struct tar_member *link,
                           const struct record *rec)
{
    return is_restored(r, link->copy_of, rec) ||
           (record_is_live(rec) && rec->mtime_ns == link->rec.mtime_ns &&
            rec->uid == link->rec.uid && rec->gid == link->rec.gid &&
            ((rec->mode ^ link->rec.mode) & ALLPERMS) == 0);
}

/* If not, the member becomes a copy. */
static bool can_link(struct restore *r, const struct tar_member *m, const struct record *file)
{
    bool has_links = health_format(cluster_health(r->from.cluster)) >= 3;

    if (!has_links && !r->copies_links)
        output_warn("hard links are restored as copies until kvctl upgrade");
    else if (record_n_links(file) >= LINKS_MAX)
        output_warn("restored '%.*s' as a copy: its file has %u names", (int)m->key.len,
                    m->key.data, LINKS_MAX);
    r->copies_links |= !has_links;
    return has_links && record_n_links(file) < LINKS_MAX;
}

static int restore_link(struct restore *r, struct tar_member m, struct buf *extents)
{
    struct read_result target = {0};
    int rc = span_has_prefix(m.copy_of, r->prefix) ? read_key(r, m.copy_of, &target) : 0;

    if (rc == 0 && !is_link_target(r, &m, &target.rec.rec)) {
        output_warn("skipped '%.*s': it is a hard link to '%.*s', which was not restored",
                    (int)m.key.len, m.key.data, (int)m.copy_of.len, m.copy_of.data);
        r->n_broken_links++;
    } else if (rc == 0 && can_link(r, &m, &target.rec.rec)) {
        start_link(r, &m, &target.rec.rec);
    } else if (rc == 0) {
        m.rec = target.rec.rec;
        rc = m.rec.size > 0 ? extents_add(extents, 0, pinned_ref(target.pinned)) : 0;
        if (rc == 0)
            start_write(r, &m, extents, 0);
    }
    read_result_fini(&target);
    return rc;
}

static int restore_value(struct restore *r, const struct tar_member *m, struct buf *extents)
{
    uint64_t size_max = cluster_value_size_max(r->from.cluster);
    uint64_t n_bytes_before = r->from.progress->n_bytes;
    struct read_result cur = {0};
    bool exists;
    int rc;

    if (m->rec.size > size_max)
        return err_set(r->from.err, -EFBIG, "it has %" PRIu64 " bytes; the cluster's limit is %s",
                       m->rec.size, quantity_size(size_max).text);
    /* The write decides; this read only saves uploading a large value in vain. */
    rc = m->rec.size > UPLOAD_PART_LEN && !r->overwrite ? read_key(r, m->key, &cur) : 0;
    exists = rc == 0 && !may_replace(r, m->key, &cur.rec.rec);
    read_result_fini(&cur);
    r->n_existing += exists;
    if (rc < 0 || exists)
        return rc;
    rc = upload_value(&r->from, m, extents);
    if (rc == 0)
        start_write(r, m, extents, r->from.progress->n_bytes - n_bytes_before);
    return rc;
}

/* Returns the key under which this run stores what the archive has under `key`. */
static struct span key_here(const struct restore *r, struct span key)
{
    struct span stand_in = key.len > 0 && !span_has_prefix(key, r->prefix)
                               ? link_table_find(&r->stand_ins, hash_xxh3(key))
                               : span_of(NULL, 0);

    return stand_in.len > 0 ? stand_in : key;
}

static int restore_above(struct restore *r)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < r->above.n; i++) {
        const struct cut_row *row = &r->above.rows[i];
        struct tar_member m = {buf_span(&row->key), row->rec.rec, .is_above = true};
        bool missing = false;

        rc = await_turn(r, &m);
        if (rc == 0)
            rc = marker_is_missing(r->from.cluster, m.key, &missing, r->from.err);
        if (missing)
            start_write(r, &m, &(struct buf){0}, 0);
    }
    cut_page_fini(&r->above);
    return rc;
}

/* Other archives may have a directory after its files. */
static int note_above(struct restore *r, const struct tar_member *m)
{
    if (m->rec.mode == 0 || m->rec.size > 0)
        return 0;
    if (cut_page_add(&r->above, m->key, &m->rec) == NULL)
        return -ENOMEM;
    return r->from.progress->n_keys > 0 || r->window.n > 0 ? restore_above(r) : 0;
}

static int restore_member(struct restore *r, const struct tar_member *member)
{
    struct tar_member here = *member, *m = &here;
    struct buf extents = {0};
    int rc;

    m->key = key_here(r, m->key);
    m->copy_of = key_here(r, m->copy_of);
    if (marker_is_above(m->key, r->prefix) || (m->is_above && span_has_prefix(m->key, r->prefix)))
        return note_above(r, m);
    if (!span_has_prefix(m->key, r->prefix) || span_eq(m->key, m->copy_of))
        return 0;
    if (expiry_is_due(m->rec.expires_ns, cluster_now(r->from.cluster))) {
        r->n_expired++;
        return 0;
    }
    rc = restore_above(r);
    if (rc == 0)
        rc = await_turn(r, m);
    if (rc < 0)
        return rc;
    if (m->lost.len > 0 && r->n_incomplete++ < N_WARNINGS_MAX)
        output_warn("'%.*s': cannot restore %.*s", (int)m->key.len, m->key.data, (int)m->lost.len,
                    m->lost.data);
    rc = m->copy_of.len > 0 ? restore_link(r, *m, &extents) : restore_value(r, m, &extents);
    extent_list_fini(&extents);
    return output_blame_key(r->from.err, rc, m->key);
}

static int verify_member(struct restore *r, const struct tar_member *m)
{
    struct progress *progress = r->from.progress;
    struct span bytes;
    uint64_t offset;
    int rc;

    while ((rc = reader_data(r->from.reader, &offset, &bytes)) == 1) {
        progress->n_bytes += bytes.len;
        progress->done = reader_position(r->from.reader);
        progress_update(progress);
    }
    progress->n_keys++;
    if (rc == 0 && m->copy_of.len > 0 && span_has_prefix(m->key, r->prefix) &&
        !span_has_prefix(m->copy_of, r->prefix))
        rc = link_table_add(&r->stand_ins, hash_xxh3(m->copy_of), m->key);
    return output_blame_key(r->from.err, rc, m->key);
}

/* Returns 0 for what is not a regular file. */
static uint64_t file_size(int fd)
{
    struct stat st;

    return fstat(fd, &st) == 0 && S_ISREG(st.st_mode) ? (uint64_t)st.st_size : 0;
}

static int note_settings(struct restore *r, const struct tar_member *m)
{
    int rc = m->settings.len > 0 ? settings_decode(m->settings, &r->settings) : 0;

    return rc < 0 ? err_set(r->from.err, rc, "the archive's " SETTINGS_XATTR ": %s", strerror(-rc))
                  : 0;
}

static int each_member(struct restore *r, int fd,
                       int (*visit)(struct restore *r, const struct tar_member *m))
{
    struct progress *progress = r->from.progress;
    struct tar_member m;
    int rc;

    progress_start(progress);
    progress->total = file_size(fd);
    rc = reader_new(fd, r->from.err, &r->from.reader);
    if (rc < 0)
        return rc;
    window_init(&r->window, NULL, N_WRITES, WRITE_BYTES_MAX);
    while (rc == 0 && (rc = reader_next(r->from.reader, &m)) == 1) {
        rc = note_settings(r, &m);
        if (rc == 0)
            rc = visit(r, &m);
        progress->done = reader_position(r->from.reader);
        progress_update(progress);
    }
    while (r->window.n > 0)
        rc = finish_write(r, rc);
    reader_free(r->from.reader);
    progress_end(progress);
    return rc;
}

/* --- commands --------------------------------------------------------------------------------- */

static int open_archive(const char *path, struct err *err)
{
    int fd = strcmp(path, "-") == 0 ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC);

    if (fd < 0)
        return err_set(err, -errno, "%s: %s", path, strerror(errno));
    if (!isatty(fd))
        return fd;
    close(fd);
    return err_set(err, -EINVAL, "refusing to read an archive from a terminal");
}

static int report(const struct ctl *ctl, const struct restore *r, const char *verb)
{
    struct json j = {.out = &(struct buf){0}};

    if (!ctl->json) {
        progress_print(r->from.progress, stdout, verb);
        if (r->n_expired > 0)
            printf("Left out %" PRIu64 " keys that have expired since.\n", r->n_expired);
        if (r->applied.n_quotas > 0)
            printf("Restored %zu quota%s.\n", r->applied.n_quotas,
                   r->applied.n_quotas > 1 ? "s" : "");
        if (r->applied.schedule)
            puts("Restored the snapshot schedule.");
        return 0;
    }
    json_begin(&j, '{');
    progress_json(r->from.progress, &j);
    field_number(&j, "skipped", r->n_existing + r->n_broken_links);
    if (r->n_expired > 0)
        field_number(&j, "expired", r->n_expired);
    if (r->n_incomplete > 0)
        field_number(&j, "incomplete", r->n_incomplete);
    if (r->applied.n_quotas > 0 || r->applied.schedule)
        field_number(&j, "settings_restored", r->applied.n_quotas + r->applied.schedule);
    if (r->applied.n_skipped > 0)
        field_number(&j, "settings_skipped", r->applied.n_skipped);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

static int restore_archive(struct restore *r, const char *path, int fd)
{
    struct err *err = r->from.err;
    int rc;

    if (getrandom(&r->seed, sizeof(r->seed), 0) < 0)
        return -errno;
    if (strcmp(path, "-") != 0 && file_size(fd) > 0) {
        rc = each_member(r, fd, verify_member);
        if (rc < 0)
            return err_wrap(err, rc, "nothing was restored");
        if (lseek(fd, 0, SEEK_SET) < 0)
            return -errno;
    }
    rc = each_member(r, fd, restore_member);
    if (rc == 0)
        rc = markers_delete(r->from.cluster, &r->vestiges, err);
    if (rc < 0)
        err_wrap(err, rc, "failed after restoring %" PRIu64 " keys", r->from.progress->n_keys);
    return rc;
}

static int run_restore(struct ctl *ctl, struct err *err)
{
    const char *prefix = ctl_option(ctl, "prefix");
    struct progress progress = {0};
    struct restore r = {.from = {.progress = &progress, .err = err},
                        .prefix = span_str(prefix != NULL ? prefix : ""),
                        .overwrite = ctl_option(ctl, "overwrite") != NULL};
    int fd = open_archive(ctl->operands[0], err), rc;

    if (fd < 0)
        return fd;
    if (prefix != NULL)
        output_warn_if_path(prefix);
    rc = ctl_connect(ctl, err);
    r.from.cluster = ctl->cluster;
    if (rc == 0)
        rc = restore_archive(&r, ctl->operands[0], fd);
    if (rc == 0 && r.prefix.len == 0) /* last, because the saved keys may exceed a quota */
        r.applied = settings_restore(ctl->cluster, &r.settings);
    close(fd);
    settings_fini(&r.settings);
    link_table_fini(&r.stand_ins);
    cut_page_fini(&r.above);
    buf_fini(&r.vestiges);
    if (rc == 0)
        rc = report(ctl, &r, "Restored");
    if (rc == 0 && r.n_existing > 0)
        return err_set(err, EXIT_ATTENTION,
                       "existing keys skipped: %" PRIu64 "; --overwrite replaces them",
                       r.n_existing);
    if (rc == 0 && r.n_incomplete > 0)
        return err_set(err, EXIT_ATTENTION, "keys restored with missing attributes: %" PRIu64,
                       r.n_incomplete);
    return rc == 0 && r.n_broken_links > 0 ? EXIT_ATTENTION : rc;
}

static int run_verify(struct ctl *ctl, struct err *err)
{
    struct restore r = {.from = {.progress = &(struct progress){0}, .err = err}};
    int fd = open_archive(ctl->operands[0], err), rc;

    if (fd < 0)
        return fd;
    rc = each_member(&r, fd, verify_member);
    close(fd);
    settings_fini(&r.settings);
    return rc < 0 ? rc : report(ctl, &r, "Verified");
}

const struct command restore_command = {
    .name = "restore",
    .operands = "FILE|-",
    .summary = "Load a backup or another tar archive.",
    .details = "FILE is verified before anything is written; standard input is verified as it is "
               "read. Each key is restored completely or not at all, and no key is deleted. "
               "A new cluster also gets the quotas and the snapshot schedule of a full backup.",
    .example = "--overwrite team.tar",
    .manual = "#restore",
    .n_operands_min = 1,
    .n_operands_max = 1,
    .options = {{.name = "prefix",
                 .value = "PREFIX",
                 .help = "Include only keys that begin with PREFIX."},
                {.name = "overwrite", .help = "Replace existing keys instead of skipping them."}},
    .run = run_restore,
};

const struct command verify_command = {
    .name = "verify",
    .operands = "FILE|-",
    .summary = "Check a backup, without contacting the cluster.",
    .example = "team.tar",
    .n_operands_min = 1,
    .n_operands_max = 1,
    .run = run_verify,
};
