/* writer.c - writes keys as a pax archive that tar unpacks safely, with the names of the mount. */
#include "ctl/archive/writer.h"

#include <archive.h>
#include <archive_entry.h>
#include <assert.h>
#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/base64.h"
#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/proto/attrs/acl.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/keypath.h"
#include "ctl/archive/export_acl.h"
#include "ctl/archive/label.h"
#include "ctl/archive/link_table.h"
#include "ctl/archive/member.h"

/* For keys without a usable path. In the root, this is the name of no key. */
#define SPARE_DIR KEY_SHADOWED "/"
#define GAP_KEYS_LEN_MAX (4U << 20) /* further gaps are only counted */

/* A spare path is not below the directories that protect the key, so it admits only root. */
enum place { AT_OWN_PATH, AT_SPARE_PATH };

struct writer {
    FILE *file;
    struct err *err;
    struct archive *archive;
    struct archive_entry *entry;
    struct hash_stream *checksum, *data_sum; /* of the archive; of the latest member */
    enum { BETWEEN_KEYS, IN_HEADER, IN_KEY, ENDED } state;
    uint64_t position, n_members;
    struct buf header;  /* libarchive's output IN_HEADER */
    struct label label; /* of the latest member */
    uint64_t parents;   /* as in a label, for the keys below last_key */
    bool has_dot_paths; /* see set_root_path() */
    uint64_t n_gaps;
    struct buf gap_keys;
    uint64_t offset, size; /* of the current member's data */
    uint64_t n_spare;
    struct span prefix, settings; /* for the first member */
    struct buf text;
    struct buf last_key;
    struct record_copy valued_marker; /* of the current member; mode 0: it is none */
    struct link_table first_names;    /* by group: the path with its NUL, and the key */
    bool is_file[KEY_LEN_MAX + 1]; /* by length: that prefix of last_key unpacks as no directory */
};

/* Sets errno if it fails. */
static bool emit(struct writer *w, struct span bytes)
{
    hash_stream_add(w->checksum, bytes);
    w->position += bytes.len;
    return fwrite(bytes.data, 1, bytes.len, w->file) == bytes.len;
}

static la_ssize_t on_write(struct archive *archive, void *arg, const void *data, size_t len)
{
    struct writer *w = arg;

    if (w->state == ENDED)
        return -1;
    if (w->state == IN_HEADER) {
        buf_add(&w->header, data, len);
    } else if (!emit(w, span_of(data, len))) {
        archive_set_error(archive, errno, "%s", strerror(errno));
        return -1;
    }
    return (la_ssize_t)len;
}

static int fail(struct writer *w, const char *why)
{
    w->state = ENDED;
    return err_set(w->err, -EIO, "cannot write the archive: %s", why != NULL ? why : "failed");
}

/* A warning says only that a name is not UTF-8, and was stored as it is. */
static int check(struct writer *w, int status)
{
    return status >= ARCHIVE_WARN ? 0 : fail(w, archive_error_string(w->archive));
}

static int flush(struct writer *w)
{
    return fflush(w->file) == 0 ? 0 : fail(w, strerror(errno));
}

int writer_new(FILE *file, struct span prefix, struct err *err, struct writer **out)
{
    struct writer *w = calloc(1, sizeof(*w));

    if (w == NULL)
        return -ENOMEM;
    w->file = file;
    w->prefix = prefix;
    w->err = err;
    w->archive = archive_write_new();
    w->entry = archive_entry_new();
    w->checksum = hash_stream_new();
    w->data_sum = hash_stream_new();
    /* GNU tar warns about every LIBARCHIVE.xattr header, but knows SCHILY.xattr. */
    if (w->archive == NULL || w->entry == NULL || w->checksum == NULL || w->data_sum == NULL ||
        archive_write_set_format_pax(w->archive) != ARCHIVE_OK ||
        archive_write_set_options(w->archive, "xattrheader=SCHILY") != ARCHIVE_OK ||
        archive_write_set_bytes_per_block(w->archive, 0) != ARCHIVE_OK ||
        archive_write_open(w->archive, w, NULL, on_write, NULL) != ARCHIVE_OK) {
        w->state = ENDED;
        writer_free(w);
        return -ENOMEM;
    }
    *out = w;
    return 0;
}

void writer_set_settings(struct writer *w, struct span text)
{
    w->settings = text;
}

bool writer_is_empty(const struct writer *w)
{
    return w->n_members == 0;
}

/* --- labels ----------------------------------------------------------------------------------- */

/* Completes the label, and writes w->header with it. */
static int emit_labelled(struct writer *w, struct label label)
{
    label.offset = w->position;
    label.index = w->n_members++;
    label.header_len = w->header.len - TAR_BLOCK_LEN;
    label.header_sum = hash_xxh3(span_of(w->header.data + TAR_BLOCK_LEN, label.header_len));
    label_encode(w->header.data, &label);
    assert(label_is_present(w->header.data));
    w->label = label;
    return emit(w, buf_span(&w->header)) ? 0 : fail(w, strerror(errno));
}

/* Older releases refuse a footer before the end marker, so it waits for the next member. */
static int emit_previous_footer(struct writer *w)
{
    uint8_t footer[FOOTER_LEN];

    if (w->label.kind != LABEL_WITH_FOOTER)
        return 0;
    footer_encode(footer, hash_stream_sum(w->data_sum));
    return emit(w, span_of(footer, sizeof(footer))) ? 0 : fail(w, strerror(errno));
}

static struct label label_of(struct writer *w, const struct writer_key *k)
{
    struct label label = {LABEL_WITH_SUM, .parents = w->parents};
    bool has_all = k->head.len >= w->size;

    hash_stream_reset(w->data_sum);
    for (size_t i = 0; w->size > 0 && i < k->n_data; i++) {
        label.data_len += k->data[i].length;
        if (has_all)
            hash_stream_add(w->data_sum,
                            span_of(k->head.data + k->data[i].offset, k->data[i].length));
    }
    if (has_all || label.data_len == 0)
        label.data_sum = hash_stream_sum(w->data_sum);
    else if (k->data_sum != NULL)
        label.data_sum = *k->data_sum;
    else
        label.kind = LABEL_WITH_FOOTER;
    return label;
}

/* Writes w->entry, with these permissions in tar's own field. */
static int write_header(struct writer *w, const struct writer_key *k, unsigned mode)
{
    uint8_t *ustar;

    buf_clear(&w->header);
    w->state = IN_HEADER;
    if (emit_previous_footer(w) < 0 || check(w, archive_write_header(w->archive, w->entry)) < 0)
        return -EIO;
    if (w->header.err < 0)
        return w->header.err;
    assert(w->header.len > TAR_BLOCK_LEN);
    ustar = w->header.data + w->header.len - TAR_BLOCK_LEN;
    ustar_set_mode(ustar, mode);
    ustar_set_checksum(ustar);
    /* libarchive holds a sparse map back until the first write. */
    if (check(w, (int)archive_write_data(w->archive, "", 0)) < 0)
        return -EIO;
    w->state = IN_KEY;
    return w->header.err < 0 ? w->header.err : emit_labelled(w, label_of(w, k));
}

void writer_note_gap(struct writer *w, struct span key)
{
    w->n_gaps++;
    if (w->gap_keys.len < GAP_KEYS_LEN_MAX)
        buf_bytes16(&w->gap_keys, key);
}

/* The list follows the end marker. There tar ignores it, and older releases report an error. */
static int emit_gaps(struct writer *w)
{
    static const uint8_t block[TAR_BLOCK_LEN] = {[USTAR_TYPE] = 'x'}, zeros[TAR_BLOCK_LEN];

    assert(w->label.kind != LABEL_WITH_FOOTER);
    buf_set(&w->header, span_of(block, sizeof(block)));
    buf_u64(&w->header, w->n_gaps);
    buf_bytes32(&w->header, buf_span(&w->gap_keys));
    buf_add(&w->header, zeros, ustar_padding(w->header.len));
    if (w->header.err < 0 || w->gap_keys.err < 0)
        return fail(w, strerror(ENOMEM));
    return emit_labelled(w, (struct label){.kind = LABEL_OF_GAPS});
}

/* --- headers ---------------------------------------------------------------------------------- */

/* Whatever tar cannot create, or would create without its value, becomes a regular file. */
static mode_t type_of(const struct writer_key *k, enum place place)
{
    uint32_t mode = k->rec->mode;
    uint64_t size = k->rec->size;

    if (key_is_marker(k->key) || member_is_root(k->key, k->rec))
        return size == 0 ? S_IFDIR : S_IFREG;
    if (size == 0)
        return S_ISCHR(mode) || S_ISBLK(mode) || S_ISFIFO(mode) ? mode & S_IFMT : S_IFREG;
    if (S_ISLNK(mode) && place == AT_OWN_PATH && size < PATH_MAX && size == k->head.len &&
        memchr(k->head.data, 0, size) == NULL)
        return S_IFLNK;
    return S_IFREG;
}

/* Returns the bit of label.parents for the innermost directory of the key; 0 if it is too deep. */
static uint64_t depth_bit(struct span key)
{
    uint64_t bit = 1;

    for (size_t i = 0; i < key.len; i++)
        bit <<= key.data[i] == '/';
    return bit;
}

/*
 * Moves on to the key. True if its path leads through a file or symlink in the archive, as it does
 * when that was replaced by a directory during the backup.
 */
static bool enter_key(struct writer *w, struct span key)
{
    size_t same = 0;
    bool blocked = false;

    while (same < min_u64(key.len, w->last_key.len) && key.data[same] == w->last_key.data[same])
        same++;
    memset(w->is_file + same + 1, 0, w->last_key.len - same);
    for (size_t len = 1; len <= same && len < key.len; len++)
        blocked |= w->is_file[len] && key.data[len] == '/';
    w->parents &= (depth_bit(span_of(key.data, same)) << 1) - 1;
    if (key_is_marker(key))
        w->parents |= depth_bit(key);
    buf_set(&w->last_key, key);
    return blocked;
}

/*
 * GNU tar sets a directory's ACLs at the first path that does not begin with the directory's own.
 * Implicit directories that it creates after that would inherit the root's default ACL.
 */
static int set_root_path(struct writer *w, const struct record *root)
{
    archive_entry_copy_pathname(w->entry, "./");
    w->has_dot_paths = xattr_find(root->attrs, ACL_DEFAULT_ATTR, NULL);
    w->parents |= 1;
    return AT_OWN_PATH;
}

/* Returns an enum place, or -ENOMEM. */
static int set_path(struct writer *w, const struct writer_key *k)
{
    enum place place = AT_OWN_PATH;
    bool blocked = enter_key(w, k->key), marker = key_is_marker(k->key);
    struct buf *path = &w->text;
    struct span top = span_str(w->has_dot_paths ? "./" : "");

    buf_set(path, top);
    key_to_path(path, k->key);
    if (marker)
        buf_u8(path, '/');
    else if (k->shadowed)
        buf_add_str(path, "/" KEY_SHADOWED);
    else
        w->is_file[k->key.len] = true;
    if (blocked || path->len >= PATH_MAX || (marker && k->rec->size > 0)) {
        buf_set(path, top);
        buf_addf(path, "%s%" PRIu64, SPARE_DIR, ++w->n_spare);
        place = AT_SPARE_PATH;
    }
    buf_u8(path, 0);
    if (path->err != 0 || w->last_key.err != 0)
        return -ENOMEM;
    archive_entry_copy_pathname(w->entry, (const char *)path->data);
    return (int)place;
}

static void set_stat(struct archive_entry *entry, const struct record *rec, mode_t type,
                     enum place place)
{
    mode_t default_mode = type == S_IFDIR ? 0755 : 0644;

    if (place == AT_SPARE_PATH) {
        archive_entry_set_mode(entry, type | (default_mode & S_IRWXU));
    } else {
        archive_entry_set_mode(entry, type | (rec->mode != 0 ? rec->mode & 07777 : default_mode));
        archive_entry_set_uid(entry, rec->uid);
        archive_entry_set_gid(entry, rec->gid);
    }
    archive_entry_set_rdev(entry, member_device(rec));
    /* libarchive and GNU tar disagree on the fraction of a time before 1970. */
    archive_entry_set_mtime(entry, rec->mtime_ns / NS_PER_S,
                            rec->mtime_ns > 0 ? rec->mtime_ns % NS_PER_S : 0);
}

/* libarchive escapes other names in a way that tar does not undo. */
static bool is_portable(struct span name)
{
    for (size_t i = 0; i < name.len; i++)
        if (!isgraph(name.data[i]) || name.data[i] == '%' || name.data[i] == '=')
            return false;
    return true;
}

static int set_xattrs(struct writer *w, const struct tar_member *m, enum place place)
{
    char text[ATTR_NAME_LEN_MAX + 1];
    struct span name, value;
    enum attr_kind kind;

    for (size_t pos = 0; attr_next(m->rec.attrs, &pos, &kind, &name, &value) == 1;) {
        if (place == AT_OWN_PATH && kind == ATTR_XATTR && member_keeps_attr(kind, name, value) &&
            is_portable(name)) {
            snprintf(text, sizeof(text), "%.*s", (int)name.len, (const char *)name.data);
            archive_entry_xattr_add_entry(w->entry, text, value.data, value.len);
        }
    }
    buf_clear(&w->text);
    if (member_encode(&w->text, m) < 0)
        return -ENOMEM;
    /* Older releases would restore the root as any other key. This way they pass over it. */
    archive_entry_xattr_add_entry(w->entry,
                                  m->is_above && !key_is_marker(m->key) ? ROOT_XATTR : MEMBER_XATTR,
                                  w->text.data, w->text.len);
    return 0;
}

static int set_digests(struct writer *w, const struct writer_key *k)
{
    struct buf digests = {0};
    int rc;

    digests_of_record(&digests, k->rec, k->head);
    buf_clear(&w->text);
    base64_encode(&w->text, buf_span(&digests));
    rc = digests.err < 0 ? digests.err : w->text.err;
    if (rc == 0 && digests.len > 0)
        archive_entry_xattr_add_entry(w->entry, DIGESTS_XATTR, w->text.data, w->text.len);
    buf_fini(&digests);
    return rc;
}

/* The first member carries what concerns the whole backup. */
static int set_backup_xattrs(struct writer *w)
{
    buf_clear(&w->text);
    if (prefix_encode(&w->text, w->prefix) < 0)
        return -ENOMEM;
    archive_entry_xattr_add_entry(w->entry, PREFIX_XATTR, w->text.data, w->text.len);
    if (w->settings.len > 0)
        archive_entry_xattr_add_entry(w->entry, SETTINGS_XATTR, w->settings.data, w->settings.len);
    return 0;
}

static void set_sparse_map(struct archive_entry *entry, const struct writer_key *k)
{
    if (k->n_data == 0)
        archive_entry_sparse_add_entry(entry, (int64_t)k->rec->size, 0);
    else if (k->data[0].length < k->rec->size)
        for (const struct extent *e = k->data; e < k->data + k->n_data; e++)
            archive_entry_sparse_add_entry(entry, (int64_t)e->offset, (int64_t)e->length);
}

/* Call after set_path(). */
static int note_first_name(struct writer *w, const struct writer_key *k)
{
    int rc;

    if (k->rec->links.group == 0)
        return 0;
    buf_add_span(&w->text, k->key);
    rc = w->text.err != 0
             ? w->text.err
             : link_table_add(&w->first_names, k->rec->links.group, buf_span(&w->text));
    return rc < 0 ? err_set(w->err, rc, "cannot record a hard link: %s", strerror(-rc)) : 0;
}

int writer_link_key(struct writer *w, const struct writer_key *k)
{
    struct span first = link_table_find(&w->first_names, k->rec->links.group);
    struct tar_member m = {.key = k->key, .rec = *k->rec};
    size_t path_size;
    int place;

    if (first.len == 0)
        return 0;
    path_size = strlen((const char *)first.data) + 1;
    m.copy_of = span_of(first.data + path_size, first.len - path_size);
    m.rec.size = w->size = 0;
    m.rec.attrs = span_of(NULL, 0);
    archive_entry_clear(w->entry);
    archive_entry_set_size(w->entry, 0);
    place = set_path(w, k);
    if (place < 0 || set_xattrs(w, &m, place) < 0)
        return -ENOMEM;
    set_stat(w->entry, k->rec, S_IFREG, place);
    if (place == AT_OWN_PATH) /* a link has no rights of its own */
        archive_entry_copy_hardlink(w->entry, (const char *)first.data);
    if (write_header(w, k, archive_entry_perm(w->entry)) < 0)
        return -EIO;
    return writer_end_key(w) < 0 ? -EIO : 1;
}

int writer_begin_key(struct writer *w, const struct writer_key *k)
{
    struct tar_member m = {.key = k->key, .rec = *k->rec, .is_above = k->is_above};
    unsigned mode;
    mode_t type;
    int place, rc;

    archive_entry_clear(w->entry);
    place = member_is_root(k->key, k->rec) ? set_root_path(w, k->rec) : set_path(w, k);
    if (place < 0)
        return place;
    type = type_of(k, place);
    w->offset = 0;
    w->size = type == S_IFREG ? k->rec->size : 0;
    archive_entry_set_size(w->entry, (int64_t)w->size);
    set_stat(w->entry, k->rec, type, place);
    if (w->size > 0)
        set_sparse_map(w->entry, k);
    if (type == S_IFLNK) {
        char target[PATH_MAX] = "";

        m.symlink = k->head;
        memcpy(target, k->head.data, k->head.len);
        archive_entry_copy_symlink(w->entry, target);
    }
    rc = type != S_IFDIR ? note_first_name(w, k) : 0;
    if (rc == 0 && type != S_IFDIR && key_is_marker(k->key) && k->rec->mode != 0)
        rc = record_copy(k->rec, &w->valued_marker);
    if (rc == 0)
        rc = set_xattrs(w, &m, place);
    if (rc == 0)
        rc = set_digests(w, k);
    if (rc == 0 && writer_is_empty(w))
        rc = set_backup_xattrs(w);
    if (rc == 0)
        rc = export_acls(w->entry, place == AT_OWN_PATH ? k->rec->attrs : (struct span){0}, &mode);
    if (rc != 0)
        return rc;
    if (k->is_above)
        archive_entry_xattr_add_entry(w->entry, ABOVE_XATTR, "1", 1);
    return write_header(w, k, mode);
}

/* --- data ------------------------------------------------------------------------------------- */

static int put(struct writer *w, struct span bytes)
{
    w->offset += bytes.len;
    if (archive_write_data(w->archive, bytes.data, bytes.len) != (la_ssize_t)bytes.len)
        return check(w, ARCHIVE_FATAL);
    return 0;
}

/* libarchive must be given the bytes of a hole, though it neither reads nor stores them. */
static int skip_to(struct writer *w, uint64_t offset)
{
    static uint8_t zeros[4u << 20];
    int rc = 0;

    while (rc == 0 && w->offset < offset)
        rc = put(w, span_of(zeros, min_u64(offset - w->offset, sizeof(zeros))));
    return rc;
}

int writer_data(struct writer *w, uint64_t offset, struct span bytes)
{
    if (w->size == 0) /* a symlink's value is in its header */
        return 0;
    if (w->label.kind == LABEL_WITH_FOOTER)
        hash_stream_add(w->data_sum, bytes);
    return skip_to(w, offset) < 0 ? -EIO : put(w, bytes);
}

static int end_member(struct writer *w)
{
    w->state = BETWEEN_KEYS;
    if (skip_to(w, w->size) < 0 || check(w, archive_write_finish_entry(w->archive)) < 0)
        return -EIO;
    assert(w->position ==
           w->label.offset + w->header.len + w->label.data_len + ustar_padding(w->label.data_len));
    return 0;
}

/*
 * A marker with a value unpacks as a file, so tar needs another member for the directory's rights.
 * Its record is a link to itself, which every restore passes over.
 */
static int write_directory_of(struct writer *w, struct span key, const struct record *marker)
{
    struct tar_member m = {.key = key, .rec = *marker, .copy_of = key};
    struct writer_key dir = {.key = m.key, .rec = &m.rec};
    unsigned mode;
    int place;

    m.rec.size = w->size = 0;
    archive_entry_clear(w->entry);
    archive_entry_set_size(w->entry, 0);
    place = set_path(w, &dir);
    if (place != AT_OWN_PATH) /* then the keys below it have spare paths too */
        return place < 0 ? place : 0;
    set_stat(w->entry, &m.rec, S_IFDIR, place);
    if (set_xattrs(w, &m, place) < 0 || export_acls(w->entry, m.rec.attrs, &mode) < 0)
        return -ENOMEM;
    return write_header(w, &dir, mode) < 0 ? -EIO : end_member(w);
}

int writer_end_key(struct writer *w)
{
    struct buf key = {0};
    int rc = end_member(w);

    if (rc < 0 || w->valued_marker.rec.mode == 0)
        return rc;
    rc = buf_set(&key, buf_span(&w->last_key));
    if (rc == 0)
        rc = write_directory_of(w, buf_span(&key), &w->valued_marker.rec);
    buf_fini(&key);
    record_copy_fini(&w->valued_marker);
    w->valued_marker = (struct record_copy){0};
    return rc;
}

int writer_finish(struct writer *w)
{
    char trailer[TAR_BLOCK_LEN];

    /* tar closes its pipe at the end marker, so marker and trailer must be one atomic write. */
    if (flush(w) < 0 || check(w, archive_write_close(w->archive)) < 0 ||
        (w->n_gaps > 0 && emit_gaps(w) < 0))
        return -EIO;
    w->state = ENDED;
    trailer_encode(trailer, hash_stream_sum(w->checksum));
    return fwrite(trailer, sizeof(trailer), 1, w->file) == 1 ? flush(w) : fail(w, strerror(errno));
}

void writer_free(struct writer *w)
{
    if (w == NULL)
        return;
    if (w->state == BETWEEN_KEYS) { /* GNU tar notices truncation only inside a member */
        w->err = NULL;              /* keeps the reason for giving up */
        (void)emit_previous_footer(w);
        archive_entry_clear(w->entry);
        archive_entry_copy_pathname(w->entry, SPARE_DIR "backup-failed");
        archive_entry_set_mode(w->entry, S_IFREG | 0600);
        archive_entry_set_size(w->entry, TAR_BLOCK_LEN);
        (void)archive_write_header(w->archive, w->entry);
    }
    w->state = ENDED; /* or libarchive would complete the archive with zeros */
    archive_write_free(w->archive);
    archive_entry_free(w->entry);
    hash_stream_free(w->checksum);
    hash_stream_free(w->data_sum);
    buf_fini(&w->header);
    buf_fini(&w->gap_keys);
    buf_fini(&w->text);
    buf_fini(&w->last_key);
    record_copy_fini(&w->valued_marker);
    link_table_fini(&w->first_names);
    free(w);
}
