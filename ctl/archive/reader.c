/*
 * reader.c - reads a tar archive as keys.
 *
 * libarchive cannot go on after a bad header. So it gets a backup with labels one frame at a time,
 * and only frames whose header is intact.
 *
 * Any other archive goes to libarchive as a whole. It accepts one that stops between two members,
 * and ignores whatever follows a zero block, so check_end() looks at the end itself.
 */
#include "ctl/archive/reader.h"

#include <archive.h>
#include <archive_entry.h>
#include <errno.h>
#include <inttypes.h>
#include <locale.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/minmax.h"
#include "common/base/text.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/keypath.h"
#include "ctl/archive/dumpdir.h"
#include "ctl/archive/frames.h"
#include "ctl/archive/import.h"

#define NAME_SHOWN_MAX 400U

enum reader_state {
    WITHOUT_LABELS, /* never changes */
    BETWEEN_FRAMES,
    BEFORE_MEMBER, /* its header is read; substitutes for its directories may come first */
    IN_MEMBER,
    AFTER_BAD_DATA, /* which reader_next() has yet to report */
    AT_END,
};

struct reader {
    struct err *err;
    struct tar_input in;
    enum reader_state state;
    struct archive *archive;
    uint64_t archive_start; /* in the input */
    locale_t bytes_locale;  /* in a UTF-8 locale libarchive would normalize names */
    bool is_backup;         /* a member had MEMBER_XATTR, so there must be a trailer */
    bool is_starved;        /* libarchive has asked for bytes beyond the input's end */

    struct span piece;  /* what libarchive has got last, from the member's first header on */
    struct buf headers; /* the earlier pieces since that header, ... */
    bool is_in_headers; /* ... while libarchive reads the headers of a member without a label */

    struct tar_member member;
    struct buf storage, digests, prefix; /* what it borrows, if it is of a backup ... */
    struct import import;                /* ... or of another archive */
    struct buf dumpdir;                  /* ... if that has it as data */
    uint64_t offset;                     /* in its value */

    struct frames frames;
    uint64_t n_damaged;
    struct buf path;     /* that the member should have */
    struct buf last_key; /* that was returned, and so were the directories above it */
};

/* --- the file --------------------------------------------------------------------------------- */

static la_ssize_t on_read(struct archive *archive, void *arg, const void **out)
{
    struct reader *r = arg;

    (void)archive;
    if (r->is_in_headers)
        buf_add_span(&r->headers, r->piece);
    r->piece =
        r->state == WITHOUT_LABELS ? tar_input_take(&r->in, UINT64_MAX) : frames_read(&r->frames);
    r->is_starved = r->piece.len == 0 && r->in.state != INPUT_OPEN;
    *out = r->piece.data;
    return (la_ssize_t)r->piece.len;
}

uint64_t reader_position(const struct reader *r)
{
    return r->in.position;
}

bool reader_checks_members(const struct reader *r)
{
    return r->state != WITHOUT_LABELS && r->frames.n_seen > 0;
}

uint64_t reader_n_damaged(const struct reader *r)
{
    return r->n_damaged;
}

uint64_t reader_gaps(const struct reader *r, struct span *keys)
{
    struct cursor c = cursor_of(buf_span(&r->frames.gaps));
    uint64_t n = cursor_u64(&c);

    *keys = cursor_bytes32(&c);
    return n;
}

/* After a fatal error, libarchive no longer tells where the header began. */
static int corrupt(struct reader *r, const char *why)
{
    int64_t at = archive_read_header_position(r->archive);

    return err_set(r->err, -EBADMSG, "the archive is corrupt at byte %" PRIu64 ": %s",
                   r->archive_start +
                       (uint64_t)(at >= 0 ? at : archive_filter_bytes(r->archive, 0)),
                   why != NULL ? why : "bad header");
}

/* Explains why libarchive cannot go on. */
static int fail(struct reader *r)
{
    const char *why = archive_error_string(r->archive);

    if (r->is_starved)
        return tar_input_fail(&r->in, r->err);
    if (why != NULL && strstr(why, "Special header too large") != NULL)
        return err_set(r->err, -EBADMSG,
                       "this version of libarchive reads no header over 1 MiB, such as the list "
                       "that 'tar -g' makes of a large directory; create the archive with "
                       "--format=gnu, or unpack it on a mount");
    return corrupt(r, why);
}

static int not_an_archive(struct reader *r)
{
    if (r->in.state == INPUT_FAILED)
        return tar_input_fail(&r->in, r->err);
    return err_set(r->err, -EBADMSG, "not a tar archive: is it compressed, or truncated?");
}

static int check_end(struct reader *r)
{
    uint64_t marker = (uint64_t)archive_read_header_position(r->archive);

    while (tar_input_take(&r->in, UINT64_MAX).len > 0)
        continue;
    if (r->in.state == INPUT_FAILED || r->in.position < marker + END_MARKER_LEN ||
        (r->is_backup && r->in.state != INPUT_ENDED_IN_TRAILER))
        return tar_input_fail(&r->in, r->err);
    if (r->in.zeros_from > marker)
        return corrupt(r, "data follows the end marker");
    if (r->in.state == INPUT_ENDED_IN_TRAILER && !tar_input_matches_trailer(&r->in))
        return err_set(r->err, -EBADMSG,
                       "the archive is corrupt: its checksum does not match, and it has none for "
                       "single keys, so any of them may be wrong; use another copy");
    return 0;
}

static int open_archive(struct reader *r)
{
    archive_read_free(r->archive);
    r->archive = archive_read_new();
    r->archive_start = r->in.position;
    if (r->archive == NULL || archive_read_support_format_tar(r->archive) != ARCHIVE_OK)
        return -ENOMEM;
    if (archive_read_open(r->archive, r, NULL, on_read, NULL) != ARCHIVE_OK)
        return not_an_archive(r);
    return 0;
}

/* An input that begins with no header may be a backup whose first block is damaged. */
static int detect_format(struct reader *r)
{
    static const struct {
        const char *magic, *program;
    } compressors[] = {{"\x1f\x8b\x08", "gzip"},
                       {"\x28\xb5\x2f\xfd", "zstd"},
                       {"\3757zXZ", "xz"},
                       {"BZh9", "bzip2"}};
    struct span first = tar_input_peek(&r->in, TAR_BLOCK_LEN);

    r->state = BETWEEN_FRAMES;
    if (first.len == TAR_BLOCK_LEN && label_is_present(first.data))
        return 0;
    if (first.len == TAR_BLOCK_LEN && ustar_is_header(first.data)) {
        r->state = WITHOUT_LABELS;
        return open_archive(r);
    }
    for (size_t i = 0; i < sizeof(compressors) / sizeof(*compressors); i++) {
        if (span_has_prefix(first, span_str(compressors[i].magic)))
            return err_set(r->err, -EBADMSG,
                           "not a tar archive: it is compressed; pipe it through '%s -dc', and "
                           "pass - as the file",
                           compressors[i].program);
    }
    return 0;
}

int reader_new(int fd, struct err *err, struct reader **out)
{
    struct reader *r = calloc(1, sizeof(*r));
    int rc;

    if (r == NULL)
        return -ENOMEM;
    r->err = err;
    r->bytes_locale = newlocale(LC_CTYPE_MASK, "C", NULL);
    rc = r->bytes_locale != NULL ? tar_input_init(&r->in, fd) : -ENOMEM;
    if (rc == 0)
        rc = frames_init(&r->frames, &r->in);
    if (rc == 0)
        rc = detect_format(r);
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
    frames_fini(&r->frames);
    tar_input_fini(&r->in);
    buf_fini(&r->headers);
    buf_fini(&r->dumpdir);
    buf_fini(&r->storage);
    buf_fini(&r->digests);
    buf_fini(&r->prefix);
    buf_fini(&r->path);
    buf_fini(&r->last_key);
    import_fini(&r->import);
    free(r);
}

/* --- members ---------------------------------------------------------------------------------- */

static int shown_len(struct span name)
{
    return (int)min_u64(name.len, NAME_SHOWN_MAX);
}

static bool find_xattr(struct archive_entry *entry, const char *wanted, struct span *value)
{
    struct span name;

    for (archive_entry_xattr_reset(entry); import_next_xattr(entry, &name, value);)
        if (span_eq(name, span_str(wanted)))
            return true;
    return false;
}

static struct span without_suffix(struct span text, const char *suffix)
{
    size_t len = text.len - min_u64(text.len, strlen(suffix));

    return span_eq(text_from(text, len), span_str(suffix)) ? span_of(text.data, len) : text;
}

/* Notes what the member's path tells. A program may have changed that, and kept MEMBER_XATTR. */
static int check_path(struct reader *r, const char *text)
{
    struct tar_member *m = &r->member;
    struct span path = without_suffix(span_str(text != NULL ? text : ""), "/"), name;

    if (span_has_prefix(path, span_str("./")))
        path = text_from(path, strlen("./"));
    name = without_suffix(path, "/" KEY_SHADOWED);
    m->is_shadowed = name.len < path.len;
    if (span_has_prefix(path, span_str(KEY_SHADOWED "/"))) { /* a spare path, which tells nothing */
        m->is_shadowed = !key_is_marker(m->key);
        return 0;
    }
    buf_clear(&r->path);
    key_to_path(&r->path, m->key);
    if (r->path.err < 0 || r->state != WITHOUT_LABELS || span_eq(name, buf_span(&r->path)) ||
        (member_is_root(m->key, &m->rec) && span_eq(name, span_str("."))))
        return r->path.err;
    return err_set(r->err, -EBADMSG,
                   "the backup was edited: its member '%.*s' was saved as '%.*s'; unpack it on a "
                   "mount with tar",
                   shown_len(path), path.data, shown_len(m->key), m->key.data);
}

static int decode_member(struct reader *r, struct archive_entry *entry, struct span text)
{
    struct tar_member *m = &r->member;
    int rc = member_decode(text, &r->storage, m);

    r->is_backup = true;
    if (rc == -EPROTO)
        return err_set(r->err, rc, "the archive was written by a newer kvctl; upgrade this one");
    if (rc == 0 && m->rec.size - m->symlink.len != (uint64_t)archive_entry_size(entry))
        rc = -EBADMSG;
    if (rc < 0)
        return rc == -EBADMSG ? corrupt(r, "bad " MEMBER_XATTR) : rc;
    rc = check_path(r, archive_entry_pathname(entry));
    if (rc < 0)
        return rc;
    m->is_above = (key_is_marker(m->key) || member_is_root(m->key, &m->rec)) && m->rec.size == 0 &&
                  find_xattr(entry, ABOVE_XATTR, &text);
    if (find_xattr(entry, SETTINGS_XATTR, &text))
        m->settings = text;
    m->has_prefix = find_xattr(entry, PREFIX_XATTR, &text);
    if (m->has_prefix && (rc = prefix_decode(text, &r->prefix, &m->prefix)) < 0)
        return rc == -EBADMSG ? corrupt(r, "bad " PREFIX_XATTR) : rc;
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
    if (find_xattr(entry, MEMBER_XATTR, &value) || find_xattr(entry, ROOT_XATTR, &value))
        return decode_member(r, entry, value);
    if (r->is_backup || r->state != WITHOUT_LABELS)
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

/* Like read_header(), but sets *raw to bytes that begin with the headers, or else to none. */
static int read_raw_header(struct reader *r, struct archive_entry **out, struct span *raw)
{
    uint64_t n_unread;
    bool has_start;
    int status;

    if (archive_file_count(r->archive) > 0 && archive_read_data_skip(r->archive) != ARCHIVE_OK)
        return ARCHIVE_FATAL;
    n_unread = r->in.position - (uint64_t)archive_filter_bytes(r->archive, 0);
    has_start = n_unread <= r->piece.len;
    if (has_start)
        r->piece = text_from(r->piece, r->piece.len - n_unread);
    buf_clear(&r->headers);
    r->is_in_headers = true;
    status = read_header(r, out);
    r->is_in_headers = false;
    if (r->headers.len > 0)
        buf_add_span(&r->headers, r->piece);
    if (has_start && r->headers.err == 0)
        *raw = r->headers.len > 0 ? buf_span(&r->headers) : r->piece;
    return status;
}

/* 1 or -errno. A list that cannot be found is empty, which is malformed. */
static int take_dumpdir(struct reader *r, struct span headers)
{
    enum dumpdir_place place = dumpdir_find(headers, &r->member.dumpdir);
    const void *data;
    size_t len;
    int64_t at;
    int status;

    r->member.has_dumpdir = place != DUMPDIR_NONE;
    if (place != DUMPDIR_IN_DATA)
        return 1;
    buf_clear(&r->dumpdir);
    while ((status = archive_read_data_block(r->archive, &data, &len, &at)) == ARCHIVE_OK)
        buf_add(&r->dumpdir, data, len);
    r->member.dumpdir = buf_span(&r->dumpdir);
    if (status != ARCHIVE_EOF)
        return fail(r);
    return r->dumpdir.err < 0 ? r->dumpdir.err : 1;
}

static int next_without_labels(struct reader *r, struct tar_member *out)
{
    int rc = 0;

    while (rc == 0) {
        struct archive_entry *entry;
        struct span headers = {0};
        int status = read_raw_header(r, &entry, &headers);

        if (status == ARCHIVE_EOF)
            return check_end(r);
        r->import.headers = headers;
        if (status == ARCHIVE_OK || status == ARCHIVE_WARN)
            rc = take_header(r, entry, status);
        else
            rc = fail(r);
        if (rc == 1 && r->member.is_imported && S_ISDIR(r->member.rec.mode))
            rc = take_dumpdir(r, headers);
    }
    if (rc == 1)
        *out = r->member;
    return rc;
}

static int next_data(struct reader *r, uint64_t *offset, struct span *bytes)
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

/* --- members with labels ---------------------------------------------------------------------- */

static int report_bad_data(struct reader *r)
{
    struct span key = r->member.key;

    r->n_damaged++;
    r->state = BETWEEN_FRAMES;
    if (key_is_marker(key)) /* the keys in this directory need a substitute for it */
        r->last_key.len--;
    return err_set(r->err, READER_DAMAGED, "the contents of '%.*s' are damaged", shown_len(key),
                   key.data);
}

static int report_lost_frames(struct reader *r)
{
    const struct lost_frames *lost = &r->frames.lost;
    struct span name = buf_span(&lost->name), last = buf_span(&r->last_key);
    struct err place = {"at the start of the archive"}, example = {0};

    r->n_damaged += lost->n;
    if (lost->n == 1 && name.len > 0)
        return err_set(r->err, READER_DAMAGED, "the header of '%.*s' is damaged%s", shown_len(name),
                       name.data, lost->may_be_more ? ", and no intact key follows" : "");
    if (last.len > 0)
        err_set(&place, 0, "after '%.*s'", shown_len(last), last.data);
    if (name.len > 0)
        err_set(&example, 0, ", including '%.*s'", shown_len(name), name.data);
    if (lost->may_be_more)
        return err_set(r->err, READER_DAMAGED, "all keys %s are damaged", place.msg);
    return err_set(r->err, READER_DAMAGED, "damaged headers %s: %" PRIu64 "%s", place.msg, lost->n,
                   example.msg);
}

static int end_frames(struct reader *r, enum frame_step step)
{
    r->state = AT_END;
    if (r->in.state == INPUT_ENDED && r->in.zeros_from == 0 && r->in.position >= END_MARKER_LEN)
        return 0; /* an empty archive of another program */
    if (step == FRAME_TRUNCATED)
        return r->frames.n_seen > 0 ? tar_input_fail(&r->in, r->err) : not_an_archive(r);
    if (r->n_damaged > 0 || tar_input_matches_trailer(&r->in))
        return r->frames.gaps.err;
    return err_set(r->err, READER_DAMAGED,
                   "the archive's checksum does not match, but each key in it is intact");
}

static int enter_frame(struct reader *r)
{
    enum frame_step step = frames_next(&r->frames);
    struct archive_entry *entry;
    int rc, status;

    if (step != FRAME_FOUND)
        return step == FRAME_LOST ? report_lost_frames(r) : end_frames(r, step);
    rc = open_archive(r);
    if (rc < 0)
        return rc;
    status = read_header(r, &entry);
    rc = status == ARCHIVE_OK || status == ARCHIVE_WARN ? take_header(r, entry, status) : fail(r);
    if (rc < 0)
        return rc;
    /* A link to itself is no key, but a directory that only tar needs. */
    r->state = span_eq(r->member.key, r->member.copy_of) ? IN_MEMBER : BEFORE_MEMBER;
    return 0;
}

static int leave_frame(struct reader *r)
{
    enum frame_step step = frames_check(&r->frames);

    r->state = step == FRAME_LOST ? AFTER_BAD_DATA : BETWEEN_FRAMES;
    return step == FRAME_TRUNCATED ? tar_input_fail(&r->in, r->err) : 0;
}

/* Returns the outermost directory above the member that was saved but not returned, or nothing. */
static struct span find_lost_parent(const struct reader *r)
{
    uint64_t parents = r->frames.label.parents;
    struct span key = r->member.key;
    unsigned depth = 0;

    if (r->last_key.len == 0 && (parents & 1))
        return span_str(ROOT_KEY);
    for (struct span dir = {key.data, 1}; dir.len < key.len; dir.len++) {
        if (!key_is_marker(dir))
            continue;
        depth++;
        if ((depth >= LABEL_DEPTHS || (parents >> depth & 1)) &&
            !span_has_prefix(buf_span(&r->last_key), dir))
            return dir;
    }
    return (struct span){0};
}

static int yield_member(struct reader *r, struct tar_member *out)
{
    struct span lost = r->n_damaged > 0 ? find_lost_parent(r) : (struct span){0};

    *out = lost.len > 0 ? member_substitute(lost) : r->member;
    if (lost.len == 0)
        r->state = IN_MEMBER;
    return buf_set(&r->last_key, out->key) < 0 ? -ENOMEM : 1;
}

int reader_next(struct reader *r, struct tar_member *out)
{
    int rc = 0;

    while (rc == 0) {
        switch (r->state) {
        case WITHOUT_LABELS:
            return next_without_labels(r, out);
        case BETWEEN_FRAMES:
            rc = enter_frame(r);
            break;
        case BEFORE_MEMBER:
            return yield_member(r, out);
        case IN_MEMBER:
            rc = leave_frame(r);
            break;
        case AFTER_BAD_DATA:
            return report_bad_data(r);
        case AT_END:
            return 0;
        }
    }
    return rc;
}

int reader_data(struct reader *r, uint64_t *offset, struct span *bytes)
{
    int rc = r->state == WITHOUT_LABELS || r->state == IN_MEMBER ? next_data(r, offset, bytes) : 0;

    if (rc == 0 && r->state == IN_MEMBER)
        rc = leave_frame(r);
    if (r->state == AFTER_BAD_DATA)
        return err_set(r->err, READER_DAMAGED, "its contents are damaged");
    return rc;
}
