/* extras.c - scans the snapshot's records through a cut, which sends a page of them per request. */
#include "ctl/offsite/job/extras.h"

#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/quantity.h"
#include "common/base/text.h"
#include "common/cluster/cluster_cut.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/attrs/overwrite.h"
#include "common/proto/key_class.h"
#include "common/proto/keypath.h"
#include "ctl/archive/link_table.h"
#include "ctl/backup/footprint.h"
#include "ctl/write/markers.h"
#include "ctl/backup/settings.h"
#include "ctl/base/output.h"
#include "ctl/base/stop.h"
#include "ctl/deploy/paths.h"
#include "ctl/offsite/manifest.h"

#define N_CUTS_MAX 3U
#define CACHE_OPTIONS_LEN_MAX (512U << 10) /* as for sparse files */
#define CACHE_OPTION_LEN 64U               /* beside its paths */

struct scan {
    struct extras *extras;
    struct cluster *cluster;
    int directory_fd;
    FILE *manifest, *sizes;
    bool has_named_sparse_file;
    size_t cache_options_len;
    struct footprint footprint;
    struct link_table first_names; /* by group */
    struct buf after;              /* the scan has reached this key */
    struct buf path, line;
    struct omissions *omissions;
    struct err *err;
};

/* --- files --- */

static int write_error(struct scan *x)
{
    return err_wrap(x->err, path_error(x->extras->directory, x->err), "cannot write to $TMPDIR");
}

static int create_file(struct scan *x, const char *path, FILE **out)
{
    int fd = openat(x->directory_fd, path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

    if (fd < 0)
        return write_error(x);
    *out = fdopen(fd, "w");
    if (*out == NULL) {
        close(fd);
        return -ENOMEM;
    }
    x->extras->n_regular_files++;
    return 0;
}

static int put(struct scan *x, FILE *file, struct span bytes)
{
    return bytes.len == 0 || fwrite(bytes.data, bytes.len, 1, file) == 1 ? 0 : write_error(x);
}

/* Returns its error, unless rc is one already. file may be NULL. */
static int close_file(struct scan *x, FILE *file, int rc)
{
    return file != NULL && fclose(file) != 0 && rc == 0 ? write_error(x) : rc;
}

/* The same, but first sets *sum to the file's checksum. */
static int close_with_sum(struct scan *x, FILE *file, uint64_t *sum, int rc)
{
    if (rc == 0 && fflush(file) != 0)
        rc = write_error(x);
    if (rc == 0 && (rc = extras_sum_of(fileno(file), sum)) < 0)
        err_set(x->err, rc, "cannot read from $TMPDIR: %s", strerror(-rc));
    return close_file(x, file, rc);
}

static int write_text(struct scan *x, const char *path, struct span text, uint64_t *sum)
{
    FILE *file = NULL;
    int rc = create_file(x, path, &file);

    return close_with_sum(x, file, sum, rc < 0 ? rc : put(x, file, text));
}

static int write_settings(struct scan *x)
{
    struct settings settings = {0};
    struct buf text = {0};
    int rc = settings_read(x->cluster, READ_MAJORITY, &settings, x->err);

    if (rc == 0)
        rc = settings_encode(&text, &settings);
    if (rc == 0)
        rc = write_text(x, SAVED_SETTINGS, buf_span(&text), &x->extras->sums.settings);
    settings_fini(&settings);
    buf_fini(&text);
    return rc;
}

/* An unreadable value leaves a short file, which a restore reports. */
static int write_value(struct scan *x, const struct cut_row *row, const struct manifest_entry *e)
{
    struct read_args args = cut_read_args(row, CHUNK_SIZE);
    FILE *file = NULL;
    int rc = manifest_value_path(&x->path, e);

    if (rc == 0)
        rc = create_file(x, (const char *)x->path.data, &file);
    for (; rc == 0 && args.offset < row->rec.rec.size; args.offset += CHUNK_SIZE) {
        struct read_result res = {0};

        rc = cluster_read(x->cluster, &args, NULL, &res);
        if (rc == 0)
            rc = put(x, file, value_span(res.value));
        else if (rc == -EBADMSG)
            omissions_add(x->omissions, e->member.key, res.why.msg);
        else
            *x->err = res.why;
        read_result_fini(&res);
    }
    return close_file(x, file, rc == -EBADMSG ? 0 : rc);
}

/* --- entries --- */

/* restic skips sockets, and garbles symlinks that are not UTF-8, so it keeps only regular files. */
static int choose_place(struct scan *x, struct manifest_entry *e, char target[PATH_MAX])
{
    const struct record *rec = &e->member.rec;
    bool has_path;

    e->place = VALUE_IN_FILES;
    if (manifest_value_path(&x->path, e) < 0)
        return -ENOMEM;
    has_path = !key_is_marker(e->member.key) && x->path.len + strlen("/" KEY_SHADOWED) <= PATH_MAX;
    if (has_path && (rec->mode == 0 || S_ISREG(rec->mode))) {
        x->extras->n_regular_files++;
        return 0;
    }
    if (has_path && S_ISLNK(rec->mode) &&
        readlinkat(x->directory_fd, (const char *)x->path.data, target, PATH_MAX) ==
            (ssize_t)rec->size)
        e->member.symlink = span_of(target, rec->size);
    e->place = e->member.symlink.len == rec->size ? VALUE_IN_LINE : VALUE_IN_EXTRAS;
    return 0;
}

/* x->path is the file's. */
static int separate_if_sparse(struct scan *x, const struct cut_row *row, struct manifest_entry *e)
{
    const struct record *rec = &row->rec.rec;
    struct span key = e->member.key;
    struct stat st;

    if (e->place != VALUE_IN_FILES || !sparse_file_qualifies(rec))
        return 0;
    if (!x->extras->skips_holes && !x->has_named_sparse_file)
        output_warn("'%.*s' has %s of holes, which restic reads whenever the file has changed; "
                    "the option --sparse skips the holes of such files",
                    (int)key.len, key.data,
                    quantity_size(block_hole_len(rec->root, rec->size)).text);
    x->has_named_sparse_file = true;
    /* If a directory hides the key, leaving out its path would lose that directory. */
    if (!x->extras->skips_holes || !sparse_files_have_room(&x->extras->separate) ||
        fstatat(x->directory_fd, (const char *)x->path.data, &st, AT_SYMLINK_NOFOLLOW) < 0 ||
        !S_ISREG(st.st_mode))
        return 0;
    e->place = VALUE_IN_EXTRAS;
    x->extras->n_regular_files--;
    return sparse_files_add(&x->extras->separate, row, manifest_file_id(e), x->extras->directory,
                            (const char *)x->path.data);
}

/* The copy of a small value has another id than its digests name. Reading it costs a request. */
static int add_digests(struct manifest_entry *e)
{
    const struct record *rec = &e->member.rec;
    struct span integrity, parts;

    digests_of_record(&e->digests, rec, e->member.symlink);
    if (e->digests.len == 0 && e->place != VALUE_IN_LINE && rec->size <= CHUNK_SIZE &&
        xattr_find(rec->attrs, INTEGRITY_ATTR, &integrity) && integrity.len >= sizeof(uint64_t)) {
        if (xattr_find(rec->attrs, PARTS_ATTR, &parts))
            attr_add(&e->digests, ATTR_XATTR, span_str(PARTS_ATTR), parts);
        attr_add(&e->digests, ATTR_XATTR, span_str(INTEGRITY_ATTR), integrity);
        e->has_unchecked_digests = true;
    }
    e->member.digests = buf_span(&e->digests);
    return e->digests.err;
}

/* A group's number differs in each snapshot, and would change its lines each night. */
static int add_link(struct scan *x, struct manifest_entry *e)
{
    uint64_t group = e->member.rec.links.group;
    int rc = group != 0 ? link_table_add(&x->first_names, group, e->member.key) : 0;

    if (rc == 0 && group != 0)
        e->link = hash_xxh3(link_table_find(&x->first_names, group)) | 1;
    return rc;
}

static int list_entry(struct scan *x, const struct manifest_entry *e)
{
    int rc;

    buf_clear(&x->line);
    rc = manifest_encode(&x->line, e);
    if (rc == 0)
        rc = put(x, x->manifest, buf_span(&x->line));
    if (rc < 0)
        return rc;
    buf_clear(&x->line);
    sizes_encode(&x->line, e->member.rec.size);
    return x->line.err < 0 ? x->line.err : put(x, x->sizes, buf_span(&x->line));
}

static int write_entry(struct scan *x, const struct cut_row *row)
{
    struct manifest_entry e = {
        .member = {.key = key_placed_as(buf_span(&row->key)), .rec = row->rec.rec}};
    char target[PATH_MAX];
    int rc = choose_place(x, &e, target);

    footprint_add(&x->footprint, &row->rec.rec);
    x->extras->n_files += key_is_file(e.member.key, row->rec.rec.mode, row->rec.rec.size);
    if (rc == 0)
        rc = add_link(x, &e);
    if (rc == 0)
        rc = e.place == VALUE_IN_EXTRAS ? write_value(x, row, &e) : separate_if_sparse(x, row, &e);
    if (rc == 0)
        rc = add_digests(&e);
    if (rc == 0)
        rc = list_entry(x, &e);
    rc = output_blame_key(x->err, rc, e.member.key);
    manifest_entry_fini(&e);
    return rc;
}

static int write_unless_excluded(struct scan *x, const struct cut_row *row)
{
    struct span key = key_placed_as(buf_span(&row->key));
    bool is_counted = span_has_prefix(key, x->extras->snap->prefix);
    int rc = exclusions_have(&x->extras->exclusions, key);

    if (rc != 0) {
        x->extras->n_excluded += is_counted;
        return rc < 0 ? rc : 0;
    }
    x->extras->n_bytes += is_counted ? row->rec.rec.size : 0;
    return write_entry(x, row);
}

/* --- scanning --- */

typedef int visit_fn(struct scan *x, const struct cut_row *row);

/* -EAGAIN: the nodes have lost the cut. A snapshot never changes, so the next cut can go on. */
static int scan_cut(struct scan *x, visit_fn *visit)
{
    const struct snap *snap = x->extras->snap;
    struct cut_page page = {.more = true};
    struct buf prefix = {0};
    struct cut *cut = NULL;
    int rc;

    key_derive(&prefix, KEY_SNAPSHOT, snap->number, (struct span){0});
    rc = prefix.err < 0 ? prefix.err : cluster_cut_open(x->cluster, snap->prefix, &cut, x->err);
    while (rc == 0 && page.more && (rc = stop_check(x->err)) == 0) {
        struct cut_range range = {buf_span(&prefix), buf_span(&x->after), .limit = 0};

        rc = cluster_cut_scan(x->cluster, cut, &range, &page, x->err);
        rc = rc == -ESTALE ? -EAGAIN : rc;
        for (size_t i = 0; rc == 0 && i < page.n; i++)
            rc = record_is_live(&page.rows[i].rec.rec) ? visit(x, &page.rows[i]) : 0;
        if (rc == 0)
            rc = buf_set(&x->after, buf_span(&page.next));
    }
    cluster_cut_close(x->cluster, cut);
    cut_page_fini(&page);
    buf_fini(&prefix);
    return rc;
}

static int scan(struct scan *x, visit_fn *visit)
{
    int rc = -EAGAIN;

    buf_clear(&x->after);
    for (unsigned n = 0; rc == -EAGAIN && n < N_CUTS_MAX; n++)
        rc = scan_cut(x, visit);
    return rc;
}

/* --- exclusions --- */

/* 1, 0 or -errno. A damaged file is no tag, and restic reports it. */
static int is_cache_tag(struct scan *x, const struct cut_row *row, struct span key)
{
    struct read_args args = cut_read_args(row, strlen(CACHE_SIGNATURE));
    struct read_result res = {0};
    int rc;

    if (!span_eq(text_from(key, key_parent(key).len), span_str(CACHE_TAG)) ||
        (row->rec.rec.mode != 0 && !S_ISREG(row->rec.rec.mode)))
        return 0;
    rc = cluster_read(x->cluster, &args, NULL, &res);
    if (rc == 0)
        rc = span_has_prefix(value_span(res.value), span_str(CACHE_SIGNATURE));
    else if (rc != -EBADMSG)
        *x->err = res.why;
    read_result_fini(&res);
    return rc == -EBADMSG ? 0 : rc;
}

static int note_if_cache(struct scan *x, const struct cut_row *row)
{
    struct span key = key_placed_as(buf_span(&row->key));
    struct exclusions *exclusions = &x->extras->exclusions;
    int rc = x->cache_options_len < CACHE_OPTIONS_LEN_MAX ? is_cache_tag(x, row, key) : 0;

    if (rc != 1)
        return output_blame_key(x->err, rc, key);
    rc = exclusions_have(exclusions, key);
    if (rc != 0)
        return rc < 0 ? rc : 0;
    x->cache_options_len += 2 * (CACHE_OPTION_LEN + strlen(x->extras->directory) + key.len);
    if (x->cache_options_len >= CACHE_OPTIONS_LEN_MAX)
        output_warn("the caches after '%.*s' are saved, since restic's command line is full; "
                    "leave them out with --exclude",
                    (int)key.len, key.data);
    return exclusions_add_cache(exclusions, key);
}

/* Other files of a cache may precede its tag, so finding the caches takes a scan of its own. */
static int write_exclusions(struct scan *x)
{
    struct extras *extras = x->extras;
    struct buf text = {0};
    int rc = 0;

    for (struct span rest = extras->patterns; rc == 0 && rest.len > 0;)
        rc = exclusions_add_pattern(&extras->exclusions, text_until(&rest, '\0'));
    if (rc == 0 && extras->excludes_caches)
        rc = scan(x, note_if_cache);
    if (rc < 0 || !exclusions_exist(&extras->exclusions))
        return rc;
    exclusions_encode(&text, &extras->exclusions);
    rc = text.err < 0 ? text.err
                      : write_text(x, SAVED_EXCLUSIONS, buf_span(&text), &extras->sums.exclusions);
    buf_fini(&text);
    return rc;
}

int extras_write(struct extras *extras, struct ctl *ctl, struct omissions *omissions,
                 struct err *err)
{
    struct scan x = {extras, ctl->cluster, .omissions = omissions, .err = err};
    int rc;

    x.directory_fd = open(extras->directory, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (x.directory_fd < 0)
        return write_error(&x);
    rc = mkdirat(x.directory_fd, SAVED_EXTRAS, 0700) < 0 ? write_error(&x) : 0;
    if (rc == 0 && extras->snap->prefix.len == 0)
        rc = write_settings(&x);
    if (rc == 0)
        rc = write_exclusions(&x);
    if (rc == 0)
        rc = create_file(&x, SAVED_MANIFEST, &x.manifest);
    if (rc == 0)
        rc = create_file(&x, SAVED_SIZES, &x.sizes);
    if (rc == 0)
        rc = scan(&x, write_unless_excluded);
    if (rc == 0)
        footprint_warn(&x.footprint, ctl);
    close(x.directory_fd);
    link_table_fini(&x.first_names);
    buf_fini(&x.after);
    buf_fini(&x.path);
    buf_fini(&x.line);
    rc = close_with_sum(&x, x.sizes, &extras->sums.sizes, rc);
    return close_with_sum(&x, x.manifest, &extras->sums.manifest, rc);
}

void extras_fini(struct extras *extras)
{
    sparse_files_fini(&extras->separate);
    exclusions_fini(&extras->exclusions);
}
