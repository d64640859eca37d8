/*
 * reader.c - reads a tar archive as keys.
 *
 * libarchive accepts an archive that stops between two members, and ignores whatever follows a zero
 * block. So the bytes are counted and summed on their way to it, except for the last block seen,
 * which may be the trailer.
 */
#include "ctl/archive/reader.h"

#include <archive.h>
#include <archive_entry.h>
#include <errno.h>
#include <inttypes.h>
#include <locale.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/proto/keypath.h"

#define READ_LEN (256u << 10)
#define END_MARKER_LEN (2u * TAR_BLOCK_LEN)

struct reader {
    int fd;
    struct err *err;
    struct archive *archive;
    locale_t bytes_locale; /* in a UTF-8 locale libarchive would normalize names */
    bool is_backup;        /* a member had MEMBER_XATTR, so there must be a trailer */

    struct tar_member member;
    struct buf storage, key, copy_of; /* what the member borrows */
    uint64_t offset;                  /* in its value */

    struct hash_stream *checksum;
    uint64_t n_summed, zeros_from; /* the summed bytes from zeros_from on are all zero */
    int read_errno;
    bool at_eof;
    size_t n_held; /* bytes in the buffer, not yet summed */
    uint8_t buffer[TAR_BLOCK_LEN + READ_LEN];
};

/* --- the file --------------------------------------------------------------------------------- */

static void sum_all_but(struct reader *r, size_t n_kept)
{
    size_t n = r->n_held - min_u64(n_kept, r->n_held), end = n;

    while (end > 0 && r->buffer[end - 1] == 0)
        end--;
    if (end > 0)
        r->zeros_from = r->n_summed + end;
    hash_stream_add(r->checksum, span_of(r->buffer, n));
    r->n_summed += n;
    r->n_held -= n;
    memmove(r->buffer, r->buffer + n, r->n_held);
}

static la_ssize_t on_read(struct archive *archive, void *arg, const void **out)
{
    struct reader *r = arg;
    ssize_t n;

    (void)archive;
    sum_all_but(r, TAR_BLOCK_LEN);
    *out = r->buffer + r->n_held;
    n = TEMP_FAILURE_RETRY(read(r->fd, r->buffer + r->n_held, READ_LEN));
    if (n < 0)
        r->read_errno = errno;
    else
        r->n_held += (size_t)n;
    r->at_eof = n == 0;
    return n;
}

uint64_t reader_position(const struct reader *r)
{
    return r->n_summed + r->n_held;
}

static int corrupt(struct reader *r, const char *why)
{
    return err_set(r->err, -EBADMSG, "the archive is corrupt at byte %" PRId64 ": %s",
                   archive_read_header_position(r->archive), why != NULL ? why : "bad header");
}

/* Explains why reading cannot go on. */
static int fail(struct reader *r)
{
    if (r->read_errno != 0)
        return err_set(r->err, -EIO, "cannot read the archive: %s", strerror(r->read_errno));
    if (r->at_eof)
        return err_set(r->err, -EBADMSG, "the archive is truncated after %" PRIu64 " bytes",
                       reader_position(r));
    return corrupt(r, archive_error_string(r->archive));
}

static int check_end(struct reader *r)
{
    uint64_t marker = (uint64_t)archive_read_header_position(r->archive);
    char trailer[TAR_BLOCK_LEN];
    const void *unused;
    bool has_trailer;

    while (!r->at_eof)
        if (on_read(r->archive, r, &unused) < 0)
            return fail(r);
    has_trailer = r->n_held == TAR_BLOCK_LEN &&
                  span_has_prefix(span_of(r->buffer, r->n_held), span_str(TRAILER_MAGIC));
    if (!has_trailer)
        sum_all_but(r, 0);
    if (r->n_summed < marker + END_MARKER_LEN || (r->is_backup && !has_trailer))
        return fail(r);
    if (r->zeros_from > marker)
        return corrupt(r, "data follows the end marker");
    trailer_encode(trailer, hash_stream_sum(r->checksum));
    if (has_trailer && memcmp(trailer, r->buffer, sizeof(trailer)) != 0)
        return err_set(r->err, -EBADMSG, "the archive is corrupt: its checksum does not match");
    return 0;
}

int reader_new(int fd, struct err *err, struct reader **out)
{
    struct reader *r = calloc(1, sizeof(*r));
    int rc = 0;

    if (r == NULL)
        return -ENOMEM;
    r->fd = fd;
    r->err = err;
    r->archive = archive_read_new();
    r->checksum = hash_stream_new();
    r->bytes_locale = newlocale(LC_CTYPE_MASK, "C", NULL);
    if (r->archive == NULL || r->checksum == NULL || r->bytes_locale == NULL ||
        archive_read_support_format_tar(r->archive) != ARCHIVE_OK)
        rc = -ENOMEM;
    else if (archive_read_open(r->archive, r, NULL, on_read, NULL) != ARCHIVE_OK)
        rc = r->read_errno != 0
                 ? fail(r)
                 : err_set(err, -EBADMSG, "not a tar archive: is it compressed, or truncated?");
    if (rc < 0)
        reader_free(r);
    else
        *out = r;
    return rc;
}

void reader_free(struct reader *r)
{
    if (r == NULL)
        return;
    archive_read_free(r->archive);
    if (r->bytes_locale != NULL)
        freelocale(r->bytes_locale);
    hash_stream_free(r->checksum);
    buf_fini(&r->storage);
    buf_fini(&r->key);
    buf_fini(&r->copy_of);
    free(r);
}

/* --- members of ordinary archives ------------------------------------------------------------- */

/* Finds the key that the path has in a mount; it is empty for the root. */
static int key_of_path(struct buf *key, const char *path, bool is_dir, struct err *err)
{
    uint8_t prefix[KEY_LEN_MAX];
    int rc = 0;

    buf_clear(key);
    while (rc == 0 && *path != '\0') {
        struct span name = span_of(path, strcspn(path, "/"));
        size_t len = key->len;

        path += name.len + strspn(path + name.len, "/");
        if (name.len == 0 || span_eq(name, span_str(".")))
            continue;
        if (len > 0)
            memcpy(prefix, key->data, len);
        buf_clear(key);
        rc = key_of_name(key, span_of(prefix, len), name, is_dir || *path != '\0');
    }
    if (rc == -EINVAL || (rc == 0 && !is_dir && (key->len == 0 || key->data[key->len - 1] == '/')))
        return err_set(err, -EBADMSG, "the path has '..' or a reserved name");
    return rc == -ENAMETOOLONG ? err_set(err, -EBADMSG, "the path is too long") : rc;
}

static int64_t to_ns(time_t s, long ns)
{
    int64_t total;

    if (__builtin_mul_overflow(s, NS_PER_S, &total) || __builtin_add_overflow(total, ns, &total))
        return s < 0 ? INT64_MIN : INT64_MAX;
    return total;
}

static int import_stat(struct archive_entry *entry, struct record *rec, struct err *err)
{
    uint64_t uid = archive_entry_uid(entry), gid = archive_entry_gid(entry);

    if ((uid | gid | archive_entry_rdev(entry)) > UINT32_MAX)
        return err_set(err, -EBADMSG, "the owner or device number is out of range");
    rec->mode = archive_entry_mode(entry) | (archive_entry_filetype(entry) == 0 ? S_IFREG : 0);
    rec->size = S_ISREG(rec->mode) ? (uint64_t)archive_entry_size(entry) : 0;
    rec->uid = (uint32_t)uid;
    rec->gid = (uint32_t)gid;
    rec->rdev = archive_entry_rdev(entry);
    rec->mtime_ns = to_ns(archive_entry_mtime(entry), archive_entry_mtime_nsec(entry));
    rec->ctime_ns = rec->atime_ns = rec->mtime_ns;
    if (archive_entry_ctime_is_set(entry))
        rec->ctime_ns = to_ns(archive_entry_ctime(entry), archive_entry_ctime_nsec(entry));
    if (archive_entry_atime_is_set(entry))
        rec->atime_ns = to_ns(archive_entry_atime(entry), archive_entry_atime_nsec(entry));
    return 0;
}

static bool next_xattr(struct archive_entry *entry, struct span *name, struct span *value)
{
    const char *text;
    const void *data;
    size_t len;

    if (archive_entry_xattr_next(entry, &text, &data, &len) != ARCHIVE_OK)
        return false;
    *name = span_str(text);
    *value = span_of(data, len);
    return true;
}

static int import_xattrs(struct archive_entry *entry, struct buf *attrs, struct err *err)
{
    struct span name, value, earlier;

    buf_clear(attrs);
    for (archive_entry_xattr_reset(entry); next_xattr(entry, &name, &value);) {
        bool fits = name.len <= ATTR_NAME_LEN_MAX && value.len <= ATTR_VALUE_LEN_MAX;

        if (!member_keeps_attr(ATTR_XATTR, name, value) ||
            attr_find(buf_span(attrs), ATTR_XATTR, name, &earlier) == 0) /* bsdtar stores two */
            continue;
        if (fits)
            attr_add(attrs, ATTR_XATTR, name, value);
        if (!fits || attrs->len > ATTRS_LEN_MAX)
            return err_set(err, -EBADMSG, "the extended attributes are too large");
    }
    return attrs->err;
}

/* 1, 0 for a directory that has no marker, such as the root, or -errno. */
static int import_member(struct reader *r, struct archive_entry *entry)
{
    const char *path = archive_entry_pathname(entry), *hardlink = archive_entry_hardlink(entry);
    const char *target = archive_entry_symlink(entry);
    struct tar_member *m = &r->member;
    int rc;

    if (path == NULL)
        return corrupt(r, "a member has no name");
    rc = import_stat(entry, &m->rec, r->err);
    if (rc == 0)
        rc = import_xattrs(entry, &r->storage, r->err);
    if (rc == 0)
        rc = key_of_path(&r->key, path, S_ISDIR(m->rec.mode), r->err);
    if (rc == 0 && hardlink != NULL && m->rec.size == 0) {
        rc = key_of_path(&r->copy_of, hardlink, false, r->err);
        m->copy_of = buf_span(&r->copy_of);
    }
    if (rc < 0)
        return err_wrap(r->err, rc, "member '%.200s'", path);
    if (S_ISLNK(m->rec.mode) && target != NULL) {
        m->symlink = span_str(target);
        m->rec.size = m->symlink.len;
    }
    m->key = buf_span(&r->key);
    m->rec.attrs = buf_span(&r->storage);
    return !S_ISDIR(m->rec.mode) || (m->key.len > 0 && m->key.data[m->key.len - 1] == '/');
}

/* --- members ---------------------------------------------------------------------------------- */

static int decode_member(struct reader *r, struct archive_entry *entry, struct span text)
{
    struct tar_member *m = &r->member;
    int rc = member_decode(text, &r->storage, m);

    r->is_backup = true;
    if (rc == -EPROTO)
        return err_set(r->err, rc, "the archive was written by a newer kvctl");
    if (rc == 0 && m->rec.size - m->symlink.len != (uint64_t)archive_entry_size(entry))
        rc = -EBADMSG;
    if (rc == -EBADMSG)
        return corrupt(r, "bad " MEMBER_XATTR);
    return rc < 0 ? rc : 1;
}

static bool find_member_xattr(struct archive_entry *entry, struct span *value)
{
    struct span name;

    for (archive_entry_xattr_reset(entry); next_xattr(entry, &name, value);)
        if (span_eq(name, span_str(MEMBER_XATTR)))
            return true;
    return false;
}

/*
 * Returns as import_member(). libarchive warns when it has skipped a part of the header, as newer
 * versions do with long attribute names. A backup has all of it again in MEMBER_XATTR.
 */
static int take_header(struct reader *r, struct archive_entry *entry, int status)
{
    const char *why = archive_error_string(r->archive);
    struct span value;

    r->member = (struct tar_member){0};
    r->offset = 0;
    if (find_member_xattr(entry, &value))
        return decode_member(r, entry, value);
    if (r->is_backup)
        return corrupt(r, "a member lacks " MEMBER_XATTR);
    if (status == ARCHIVE_WARN && why == NULL)
        return corrupt(r, "bad header, or an attribute name that is too long for libarchive");
    /* A name that is not ASCII comes unchanged, with this warning. */
    if (status == ARCHIVE_WARN && strstr(why, "can't be converted") == NULL)
        return fail(r);
    return import_member(r, entry);
}

static int read_header(struct reader *r, struct archive_entry **out)
{
    locale_t previous = uselocale(r->bytes_locale);
    int status = archive_read_next_header(r->archive, out);

    uselocale(previous);
    return status;
}

int reader_next(struct reader *r, struct tar_member *out)
{
    int rc = 0;

    while (rc == 0) {
        struct archive_entry *entry;
        int status = read_header(r, &entry);

        if (status == ARCHIVE_EOF)
            return check_end(r);
        if (status == ARCHIVE_OK || status == ARCHIVE_WARN)
            rc = take_header(r, entry, status);
        else
            rc = fail(r);
    }
    if (rc == 1)
        *out = r->member;
    return rc;
}

int reader_data(struct reader *r, uint64_t *offset, struct span *bytes)
{
    const void *data = r->member.symlink.data;
    size_t len = r->offset == 0 ? r->member.symlink.len : 0;
    uint64_t size = r->member.rec.size;
    int64_t at = 0;

    while (len == 0 && size > 0) {
        int status = archive_read_data_block(r->archive, &data, &len, &at);

        if (status != ARCHIVE_OK)
            return status == ARCHIVE_EOF ? 0 : fail(r);
    }
    if ((uint64_t)at < r->offset || (uint64_t)at > size || len > size - (uint64_t)at)
        return corrupt(r, "bad sparse map");
    r->offset = (uint64_t)at + len;
    *offset = (uint64_t)at;
    *bytes = span_of(data, len);
    return len > 0;
}
