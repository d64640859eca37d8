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
#include "common/proto/attrs/marker.h"
#include "ctl/archive/import.h"

#define READ_LEN (256u << 10)
#define END_MARKER_LEN (2u * TAR_BLOCK_LEN)

struct reader {
    int fd;
    struct err *err;
    struct archive *archive;
    locale_t bytes_locale; /* in a UTF-8 locale libarchive would normalize names */
    bool is_backup;        /* a member had MEMBER_XATTR, so there must be a trailer */

    struct tar_member member;
    struct buf storage, digests; /* what it borrows, if it is of a backup ... */
    struct import import;        /* ... or of another archive */
    uint64_t offset;             /* in its value */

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
    buf_fini(&r->digests);
    import_fini(&r->import);
    free(r);
}

/* --- members ---------------------------------------------------------------------------------- */

static bool find_xattr(struct archive_entry *entry, const char *wanted, struct span *value)
{
    struct span name;

    for (archive_entry_xattr_reset(entry); import_next_xattr(entry, &name, value);)
        if (span_eq(name, span_str(wanted)))
            return true;
    return false;
}

static int decode_member(struct reader *r, struct archive_entry *entry, struct span text)
{
    struct tar_member *m = &r->member;
    int rc = member_decode(text, &r->storage, m);

    r->is_backup = true;
    if (rc == -EPROTO)
        return err_set(r->err, rc, "the archive was written by a newer kvctl");
    if (rc == 0 && m->rec.size - m->symlink.len != (uint64_t)archive_entry_size(entry))
        rc = -EBADMSG;
    if (rc < 0)
        return rc == -EBADMSG ? corrupt(r, "bad " MEMBER_XATTR) : rc;
    m->is_above =
        key_is_marker(m->key) && m->rec.size == 0 && find_xattr(entry, ABOVE_XATTR, &text);
    if (find_xattr(entry, SETTINGS_XATTR, &text))
        m->settings = text;
    if (find_xattr(entry, DIGESTS_XATTR, &text)) {
        rc = digests_decode(text, &r->digests);
        m->digests = buf_span(&r->digests);
    }
    if (rc == -EBADMSG || m->rec.attrs.len + m->digests.len > ATTRS_LEN_MAX)
        return corrupt(r, "bad " DIGESTS_XATTR);
    return rc < 0 ? rc : 1;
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
    if (find_xattr(entry, MEMBER_XATTR, &value))
        return decode_member(r, entry, value);
    if (r->is_backup)
        return corrupt(r, "a member lacks " MEMBER_XATTR);
    if (status == ARCHIVE_WARN && why == NULL)
        return corrupt(r, "bad header, or an attribute name that is too long for libarchive");
    /* A name that is not ASCII comes unchanged, with this warning. */
    if (status == ARCHIVE_WARN && strstr(why, "can't be converted") == NULL)
        return fail(r);
    if (archive_entry_pathname(entry) == NULL)
        return corrupt(r, "a member has no name");
    return import_member(&r->import, entry, &r->member, r->err);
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
