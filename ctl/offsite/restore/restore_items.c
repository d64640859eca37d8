/* restore_items.c - finds out which keys exist, so that none is downloaded in vain. */
#include "ctl/offsite/restore/restore_items.h"

#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/text.h"
#include "common/client/register/expiry.h"
#include "common/proto/keypath.h"
#include "ctl/archive/link_table.h"
#include "ctl/backup/into.h"
#include "ctl/write/markers.h"
#include "ctl/base/output.h"
#include "ctl/base/stop.h"

#define FILES_PATH "/" SAVED_FILES "/"

/* The ranges of the manifest, in the order in which they are read. */
enum range { RANGE_ROOT, RANGE_PARENT, RANGE_KEY, RANGE_BELOW, RANGE_NONE };

struct restore_items {
    const struct restore_scope *scope;
    struct contents *contents;
    const struct load *load;
    enum range range;
    struct buf start;    /* the range's key or prefix */
    struct buf last_key; /* that it has had; empty: none yet */
    uint64_t n_matches;
    struct link_table linked; /* by link: the files that have had a name */
};

void item_set_unreadable(struct item *it, const char *reason)
{
    it->verdict = ITEM_UNREADABLE;
    (void)buf_set(&it->file.reason, span_str(reason));
}

bool item_check_size(struct item *it, uint64_t size)
{
    struct err reason;

    if (it->saved_size == SIZE_UNKNOWN || it->saved_size == size)
        return true;
    err_set(&reason, 0, "it is damaged: the backup has %" PRIu64 " of its %" PRIu64 " bytes", size,
            it->saved_size);
    item_set_unreadable(it, reason.msg);
    return false;
}

void item_free(struct item *it)
{
    if (it == NULL)
        return;
    manifest_entry_fini(&it->entry);
    buf_fini(&it->key);
    buf_fini(&it->file.path);
    buf_fini(&it->file.reason);
    free(it);
}

/* --- the manifest --- */

static int seek_range(struct restore_items *s, enum range range, struct span start)
{
    s->range = range;
    buf_clear(&s->last_key);
    (void)buf_set(&s->start, start);
    if (range == RANGE_BELOW && start.len > 0 && !key_is_marker(start))
        buf_u8(&s->start, '/');
    return s->start.err < 0 ? s->start.err
                            : manifest_seek(s->contents->manifest, buf_span(&s->start));
}

static int next_range(struct restore_items *s)
{
    struct span path = s->scope->path;

    if (s->range == RANGE_BELOW) {
        s->range = RANGE_NONE;
        return 0;
    }
    if (s->range == RANGE_KEY)
        return seek_range(s, RANGE_BELOW, path);
    for (size_t len = s->range == RANGE_ROOT ? 1 : s->start.len + 1; len < path.len; len++) {
        if (path.data[len - 1] == '/')
            return seek_range(s, RANGE_PARENT, span_of(path.data, len));
    }
    return seek_range(s, path.len > 0 && !key_is_marker(path) ? RANGE_KEY : RANGE_BELOW, path);
}

static int read_saved_size(struct restore_items *s, struct item *it)
{
    struct sizes *sizes = &s->contents->sizes;

    it->saved_size = SIZE_UNKNOWN;
    return sizes->file != NULL ? sizes_find(sizes, &it->saved_size) : 0;
}

/* 1, 0 at the end, or -errno. */
static int next_entry(struct restore_items *s, struct item *it)
{
    const struct tar_member *m = &it->entry.member;
    FILE *manifest = s->contents->manifest;
    int rc = 0;

    while (rc >= 0 && s->range != RANGE_NONE && (rc = manifest_next(manifest, &it->entry)) >= 0) {
        struct span start = buf_span(&s->start);

        if (rc == 0 || !(s->range == RANGE_BELOW ? span_has_prefix : span_eq)(m->key, start))
            rc = next_range(s);
        else if (member_is_root(m->key, &m->rec) == (s->range == RANGE_ROOT))
            return (rc = read_saved_size(s, it)) < 0 ? rc : 1;
    }
    return rc;
}

/* --- one item --- */

static bool is_above(const struct restore_items *s, struct span key)
{
    const struct restore_scope *scope = s->scope;

    if (s->range == RANGE_ROOT)
        return scope->path.len + scope->into.len + scope->backup->prefix.len > 0;
    return s->range == RANGE_PARENT || marker_is_above(key, buf_span(&scope->backup->prefix));
}

/* Returns the most bytes that a path in the range can share with one outside. */
static size_t shared_with_outside(const struct restore_items *s)
{
    return strlen(FILES_PATH) + s->start.len - 1;
}

static void end_path(struct batch_file *f)
{
    buf_u8(&f->path, 0);
    f->path.len -= f->path.err == 0;
}

static int place_file(struct restore_items *s, struct item *it)
{
    struct span key = it->entry.member.key, last = buf_span(&s->last_key);
    struct batch_file *f = &it->file;
    struct buf path = {0};
    size_t len = 0;

    while (len < key.len && len < last.len && key.data[len] == last.data[len])
        len++;
    f->n_shared = last.len > 0 ? strlen(FILES_PATH) + len : shared_with_outside(s);
    if (manifest_value_path(&path, &it->entry) == 0)
        buf_addf(&f->path, "/%s", (const char *)path.data);
    end_path(f);
    f->is_out_of_order = s->range != RANGE_BELOW || it->entry.place != VALUE_IN_FILES ||
                         path.err < 0 || f->path.err < 0 ||
                         !span_eq(text_from(buf_span(&f->path), strlen(FILES_PATH)), key);
    f->path.err = path.err < 0 ? path.err : f->path.err;
    buf_fini(&path);
    return f->path.err < 0 ? f->path.err : buf_set(&s->last_key, key);
}

/* 1, 0 if it is not listed, or -ENOMEM. */
static int take_listed(struct restore_items *s, struct item *it)
{
    struct batch_file *f = &it->file;
    size_t len = f->path.len;
    struct saved_stat st;
    struct file_list *files = &s->contents->files;
    int rc = file_list_take(files, buf_span(&f->path), &st);

    if (rc == 0) { /* a directory may hide it */
        buf_add_str(&f->path, "/" KEY_SHADOWED);
        rc = f->path.err < 0 ? f->path.err : file_list_take(files, buf_span(&f->path), &st);
        f->path.len = rc == 1 ? f->path.len : len;
        f->is_out_of_order |= rc == 1;
        end_path(f);
    }
    if (rc == 1)
        manifest_take_stat(&it->entry, &st);
    return f->path.err < 0 ? f->path.err : rc;
}

static int find_source(struct restore_items *s, struct item *it)
{
    const struct manifest_entry *e = &it->entry;
    int rc = e->place == VALUE_IN_FILES ? take_listed(s, it) : 1;

    if (rc < 0 || e->place == VALUE_IN_LINE || e->member.is_above)
        return rc < 0 ? rc : 0;
    if (e->place == VALUE_IN_EXTRAS)
        it->archive = history_find_in_run(s->scope->history, s->scope->backup, BACKUP_SPARSE_FILE,
                                          manifest_file_id(e));
    if (rc == 0 && !s->contents->files.is_partial)
        item_set_unreadable(it, "the backup lacks it");
    else if (rc == 0)
        it->source = FROM_UNLISTED;
    else if (e->member.rec.size > 0)
        it->source = it->archive != NULL ? FROM_ARCHIVE : FROM_FILE;
    if (rc == 1)
        (void)item_check_size(it, e->member.rec.size);
    return 0;
}

/* Only root can create devices, and nobody a path that is too long. */
static bool is_harmless_to_download(const struct restore_items *s, const struct item *it)
{
    uint32_t mode = it->entry.member.rec.mode;

    return s->range == RANGE_BELOW && it->source == FROM_LINE && !S_ISCHR(mode) && !S_ISBLK(mode) &&
           it->file.path.len < PATH_MAX / 2;
}

/* A listed file at its own path has no directory beside it. Otherwise only the manifest knows. */
static int find_shadow(struct restore_items *s, struct item *it)
{
    struct tar_member *m = &it->entry.member;
    FILE *manifest = s->contents->manifest;
    struct manifest_entry below = {0};
    struct buf dir = {0};
    off_t position;
    int rc;

    if (key_is_marker(m->key) || (it->source == FROM_FILE && !it->file.is_out_of_order))
        return 0;
    position = ftello(manifest);
    buf_add_span(&dir, m->key);
    buf_u8(&dir, '/');
    rc = dir.err < 0 ? dir.err : manifest_seek(manifest, buf_span(&dir));
    if (rc == 0)
        rc = manifest_next(manifest, &below);
    m->is_shadowed = rc == 1 && span_has_prefix(below.member.key, buf_span(&dir));
    manifest_entry_fini(&below);
    buf_fini(&dir);
    return rc >= 0 && fseeko(manifest, position, SEEK_SET) < 0 ? -errno : rc < 0 ? rc : 0;
}

static int fill_item(struct restore_items *s, struct item *it)
{
    struct tar_member *m = &it->entry.member;
    int rc = place_file(s, it), key_error;

    m->is_above = is_above(s, m->key);
    s->n_matches += !m->is_above;
    into_add_key(&it->key, s->scope->into, m);
    if (rc == 0)
        rc = it->key.err < 0 ? it->key.err : find_source(s, it);
    if (rc == 0)
        rc = find_shadow(s, it);
    it->file.state = is_harmless_to_download(s, it) ? FILE_INCIDENTAL : FILE_UNWANTED;
    if (rc == 0 && (key_error = key_check(buf_span(&it->key))) < 0)
        item_set_unreadable(it, strerror(-key_error));
    else if (expiry_is_due(m->rec.expires_ns, cluster_now(s->load->cluster)))
        it->verdict = ITEM_EXPIRED;
    return rc;
}

/* --- the cluster --- */

/* The loader's write decides whether a key is missing; this only saves its download. */
static int find_existing(struct restore_items *s, struct item *it)
{
    const struct tar_member *m = &it->entry.member;
    unsigned flags = 0;
    int rc = 0;

    if (!s->load->overwrite && !m->is_above && !key_is_soft_deleted(m->key, m->rec.mode) &&
        it->verdict != ITEM_EXPIRED && key_check(buf_span(&it->key)) == 0)
        rc = known_keys_find(tree_writer_keys(s->load->writer), buf_span(&it->key), &flags);
    if ((flags & (KNOWN_EXISTS | KNOWN_RESTORED)) == KNOWN_EXISTS)
        it->verdict = ITEM_EXISTS;
    return rc;
}

/* 1, 0 at the end, or -errno. */
static int read_item(struct restore_items *s, struct item *it)
{
    int rc = next_entry(s, it);

    if (rc == 1 && (rc = fill_item(s, it)) == 0)
        return 1;
    if (rc < 0)
        return err_set(s->load->err, -EIO,
                       "cannot read the backup's list of keys: %s; choose another with --backup, "
                       "or get the files with 'restic restore'",
                       strerror(-rc));
    if (s->n_matches == 0)
        return err_set(s->load->err, -ENOENT,
                       "the backup has no keys at '%.*s'; %s choose another backup with --backup",
                       (int)s->scope->path.len, s->scope->path.data,
                       load_is_excluded(s->load, s->load->target) == 1 ? "it excludes that path, so"
                                                                       : "check the path, or");
    return 0;
}

/* A file is downloaded for its first name, and not at all if that exists. */
static int choose_source(struct restore_items *s, struct item *it)
{
    uint64_t link = it->entry.link;

    if (it->verdict == ITEM_WANTED && link != 0 && link_table_find(&s->linked, link).len > 0)
        it->source = FROM_LINK;
    if (it->verdict == ITEM_WANTED && s->load->mode == LOAD_STORE &&
        (it->source == FROM_FILE || it->source == FROM_UNLISTED))
        it->file.state = FILE_PENDING;
    if (link == 0 || (it->verdict != ITEM_WANTED && it->verdict != ITEM_EXISTS))
        return 0;
    return link_table_add(&s->linked, link, span_str("+"));
}

int restore_items_next(struct restore_items *s, struct item **out)
{
    struct item *it = calloc(1, sizeof(*it));
    int rc = it != NULL ? stop_check(s->load->err) : -ENOMEM;

    *out = NULL;
    if (rc == 0 && (rc = read_item(s, it)) == 1) {
        rc = find_existing(s, it);
        rc = output_blame_key(s->load->err, rc < 0 ? rc : choose_source(s, it), buf_span(&it->key));
        *out = rc == 0 ? it : NULL;
    }
    if (*out == NULL)
        item_free(it);
    return rc;
}

size_t restore_items_shared_at_end(const struct restore_items *s)
{
    return shared_with_outside(s);
}

int restore_items_new(const struct restore_scope *scope, struct contents *contents,
                      const struct load *load, struct restore_items **out)
{
    struct restore_items *s = calloc(1, sizeof(*s));

    *out = s;
    if (s == NULL)
        return -ENOMEM;
    s->scope = scope;
    s->contents = contents;
    s->load = load;
    /* First, because its rights guard all other keys. */
    return seek_range(s, RANGE_ROOT, span_str(ROOT_KEY));
}

void restore_items_free(struct restore_items *s)
{
    if (s == NULL)
        return;
    link_table_fini(&s->linked);
    buf_fini(&s->start);
    buf_fini(&s->last_key);
    free(s);
}
