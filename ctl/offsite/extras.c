/* extras.c - scans the snapshot's records through a cut, which sends a page of them per request. */
#include "ctl/offsite/extras.h"

#include <fcntl.h>
#include <limits.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/cluster/cluster_cut.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/attrs/overwrite.h"
#include "common/proto/keypath.h"
#include "ctl/archive/link_table.h"
#include "ctl/backup/footprint.h"
#include "ctl/backup/settings.h"
#include "ctl/base/output.h"
#include "ctl/deploy/paths.h"
#include "ctl/offsite/manifest.h"
#include "ctl/base/stop.h"

#define N_CUTS_MAX 3U
#define NAME_SHOWN_MAX 200U

struct extras {
    struct cluster *cluster;
    const char *directory;
    int directory_fd;
    FILE *manifest;
    uint64_t n_files;
    struct footprint footprint;
    struct link_table first_names; /* by group */
    struct buf after;              /* the scan has reached this key */
    struct buf path, line;
    struct omissions *omissions;
    struct err *err;
};

void omissions_add(struct omissions *o, struct span name, const char *reason)
{
    output_warn("cannot save '%.*s': %s", (int)name.len, name.data, reason);
    if (o->n++ == 0)
        err_set(&o->first, 0, "'%.*s': %s", (int)min_u64(name.len, NAME_SHOWN_MAX), name.data,
                reason);
}

/* --- files --- */

static int write_error(struct extras *x)
{
    return err_wrap(x->err, path_error(x->directory, x->err), "cannot write to $TMPDIR");
}

static int create_file(struct extras *x, const char *path, FILE **out)
{
    int fd = openat(x->directory_fd, path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

    if (fd < 0)
        return write_error(x);
    *out = fdopen(fd, "w");
    if (*out == NULL) {
        close(fd);
        return -ENOMEM;
    }
    x->n_files++;
    return 0;
}

static int put(struct extras *x, FILE *file, struct span bytes)
{
    return bytes.len == 0 || fwrite(bytes.data, bytes.len, 1, file) == 1 ? 0 : write_error(x);
}

/* Returns its error, unless rc is one already. file may be NULL. */
static int close_file(struct extras *x, FILE *file, int rc)
{
    return file != NULL && fclose(file) != 0 && rc == 0 ? write_error(x) : rc;
}

static int write_settings(struct extras *x)
{
    struct settings settings = {0};
    struct buf text = {0};
    FILE *file = NULL;
    int rc = settings_read(x->cluster, READ_MAJORITY, &settings, x->err);

    if (rc == 0)
        rc = settings_encode(&text, &settings);
    if (rc == 0)
        rc = create_file(x, SAVED_SETTINGS, &file);
    if (rc == 0)
        rc = put(x, file, buf_span(&text));
    settings_fini(&settings);
    buf_fini(&text);
    return close_file(x, file, rc);
}

/* An unreadable value leaves a short file, which a restore reports. */
static int write_value(struct extras *x, const struct cut_row *row, const struct manifest_entry *e)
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
static int choose_place(struct extras *x, struct manifest_entry *e, char target[PATH_MAX])
{
    const struct record *rec = &e->member.rec;
    bool has_path;

    e->place = VALUE_IN_FILES;
    if (manifest_value_path(&x->path, e) < 0)
        return -ENOMEM;
    has_path = !key_is_marker(e->member.key) && x->path.len + strlen("/" KEY_SHADOWED) <= PATH_MAX;
    if (has_path && (rec->mode == 0 || S_ISREG(rec->mode))) {
        x->n_files++;
        return 0;
    }
    if (has_path && S_ISLNK(rec->mode) &&
        readlinkat(x->directory_fd, (const char *)x->path.data, target, PATH_MAX) ==
            (ssize_t)rec->size)
        e->member.symlink = span_of(target, rec->size);
    e->place = e->member.symlink.len == rec->size ? VALUE_IN_LINE : VALUE_IN_EXTRAS;
    return 0;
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
static int add_link(struct extras *x, struct manifest_entry *e)
{
    uint64_t group = e->member.rec.links.group;
    int rc = group != 0 ? link_table_add(&x->first_names, group, e->member.key) : 0;

    if (rc == 0 && group != 0)
        e->link = hash_xxh3(link_table_find(&x->first_names, group)) | 1;
    return rc;
}

static int write_entry(struct extras *x, const struct cut_row *row)
{
    struct manifest_entry e = {
        .member = {.key = key_placed_as(buf_span(&row->key)), .rec = row->rec.rec}};
    char target[PATH_MAX];
    int rc = choose_place(x, &e, target);

    footprint_add(&x->footprint, &row->rec.rec);
    if (rc == 0 && e.place == VALUE_IN_EXTRAS)
        rc = write_value(x, row, &e);
    if (rc == 0)
        rc = add_digests(&e);
    if (rc == 0)
        rc = add_link(x, &e);
    buf_clear(&x->line);
    if (rc == 0)
        rc = manifest_encode(&x->line, &e);
    if (rc == 0)
        rc = put(x, x->manifest, buf_span(&x->line));
    rc = output_blame_key(x->err, rc, e.member.key);
    manifest_entry_fini(&e);
    return rc;
}

/* -EAGAIN: the nodes have lost the cut. A snapshot never changes, so the next cut can go on. */
static int scan(struct extras *x, const struct snap *snap)
{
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
            rc = record_is_live(&page.rows[i].rec.rec) ? write_entry(x, &page.rows[i]) : 0;
        if (rc == 0)
            rc = buf_set(&x->after, buf_span(&page.next));
    }
    cluster_cut_close(x->cluster, cut);
    cut_page_fini(&page);
    buf_fini(&prefix);
    return rc;
}

int extras_write(struct ctl *ctl, const struct snap *snap, const char *directory,
                 struct omissions *omissions, uint64_t *n_files, struct err *err)
{
    struct extras x = {ctl->cluster, directory, .omissions = omissions, .err = err};
    int rc;

    x.directory_fd = open(directory, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (x.directory_fd < 0)
        return write_error(&x);
    rc = mkdirat(x.directory_fd, SAVED_EXTRAS, 0700) < 0 ? write_error(&x) : 0;
    if (rc == 0 && snap->prefix.len == 0)
        rc = write_settings(&x);
    if (rc == 0)
        rc = create_file(&x, SAVED_MANIFEST, &x.manifest);
    if (rc == 0)
        rc = scan(&x, snap);
    for (unsigned n = 1; rc == -EAGAIN && n < N_CUTS_MAX; n++)
        rc = scan(&x, snap);
    if (rc == 0)
        footprint_warn(&x.footprint, ctl);
    close(x.directory_fd);
    link_table_fini(&x.first_names);
    buf_fini(&x.after);
    buf_fini(&x.path);
    buf_fini(&x.line);
    *n_files = x.n_files;
    return close_file(&x, x.manifest, rc);
}
