/*
 * manifest.c - encodes, decodes and finds lines. What changes with a file's contents is left out,
 * and files with equal attributes get equal records, so that restic stores little for them.
 */
#include "ctl/offsite/manifest.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "common/base/base64.h"
#include "common/base/hash.h"
#include "common/base/text.h"
#include "common/proto/keypath.h"

#define ANY_KEY "-"    /* in the record, since the line begins with the key */
#define TIME_OF_FILE 1 /* 0.8.0 cannot read earlier times from restic, and kvfs replaces 0 */
#define UNCHECKED "?"

void manifest_entry_fini(struct manifest_entry *e)
{
    buf_fini(&e->key);
    buf_fini(&e->record);
    buf_fini(&e->digests);
    *e = (struct manifest_entry){0};
}

static void omit_time(int64_t *ns)
{
    *ns = *ns > 0 ? TIME_OF_FILE : *ns;
}

static void take_time(int64_t *ns, int64_t of_file_ns)
{
    *ns = *ns == TIME_OF_FILE ? of_file_ns : *ns;
}

int manifest_encode(struct buf *out, const struct manifest_entry *e)
{
    struct tar_member m = e->member;
    int rc;

    text_uri_encode(out, m.key, SLASHES_KEPT);
    buf_addf(out, " %c %" PRIu64 " ", e->place, e->link);
    m.key = span_str(ANY_KEY);
    if (e->place == VALUE_IN_FILES) {
        m.rec.size = 0;
        omit_time(&m.rec.mtime_ns);
        omit_time(&m.rec.ctime_ns);
        omit_time(&m.rec.atime_ns);
    }
    rc = member_encode(out, &m);
    if (m.digests.len > 0) {
        buf_add_str(out, e->has_unchecked_digests ? " " UNCHECKED : " ");
        base64_encode(out, m.digests);
    }
    buf_u8(out, '\n');
    return rc < 0 ? rc : out->err;
}

static bool has_valid_place(const struct manifest_entry *e)
{
    if (e->place == VALUE_IN_LINE)
        return e->member.symlink.len == e->member.rec.size;
    return (e->place == VALUE_IN_FILES || e->place == VALUE_IN_EXTRAS) &&
           e->member.symlink.len == 0;
}

int manifest_decode(struct span line, struct manifest_entry *e)
{
    struct span rest = text_until(&line, '\n');
    struct span key = text_until(&rest, ' ');
    struct span place = text_until(&rest, ' ');
    struct span link = text_until(&rest, ' ');
    int rc;

    manifest_entry_fini(e);
    if (key_from_url(&e->key, key) < 0 || place.len != 1 ||
        !text_number(link, UINT64_MAX, &e->link))
        return e->key.err < 0 ? e->key.err : -EBADMSG;
    rc = member_decode(text_until(&rest, ' '), &e->record, &e->member);
    e->has_unchecked_digests = span_has_prefix(rest, span_str(UNCHECKED));
    if (rc == 0 && rest.len > 0)
        rc = digests_decode(text_from(rest, e->has_unchecked_digests), &e->digests);
    e->place = place.data[0];
    e->member.key = buf_span(&e->key);
    e->member.digests = buf_span(&e->digests);
    return rc == 0 && (!has_valid_place(e) || e->member.copy_of.len > 0) ? -EBADMSG : rc;
}

int manifest_value_path(struct buf *out, const struct manifest_entry *e)
{
    buf_clear(out);
    if (e->place == VALUE_IN_EXTRAS) {
        buf_addf(out, SAVED_EXTRAS "/value-%016" PRIx64, hash_xxh3(e->member.key));
    } else {
        buf_add_str(out, SAVED_FILES "/");
        key_to_path(out, e->member.key);
    }
    buf_u8(out, 0);
    return out->err;
}

uint64_t manifest_file_id(const struct manifest_entry *e)
{
    return e->link != 0 ? e->link : hash_xxh3(e->member.key) | 1;
}

void manifest_take_stat(struct manifest_entry *e, const struct saved_stat *st)
{
    struct record *rec = &e->member.rec;

    rec->size = st->size;
    take_time(&rec->mtime_ns, st->mtime_ns);
    take_time(&rec->ctime_ns, st->ctime_ns);
    take_time(&rec->atime_ns, st->atime_ns);
}

int manifest_check_digests(struct manifest_entry *e, struct span head)
{
    struct record claimed = {.size = e->member.rec.size, .attrs = e->member.digests};
    struct buf checked = {0};

    if (!e->has_unchecked_digests)
        return 0;
    digests_of_record(&checked, &claimed, head);
    buf_fini(&e->digests);
    e->digests = checked;
    e->member.digests = buf_span(&checked);
    e->has_unchecked_digests = false;
    return checked.err;
}

/* --- the file --- */

int manifest_next(FILE *manifest, struct manifest_entry *e)
{
    char *line = NULL;
    size_t cap = 0;
    ssize_t len = getline(&line, &cap, manifest);
    int rc = feof(manifest) && len < 0 ? 0 : -EIO;

    if (len > 0 && line[len - 1] == '\n') {
        rc = manifest_decode(span_of(line, (size_t)len), e);
        rc = rc < 0 ? rc : 1;
    }
    free(line);
    return rc;
}

/* Goes to the first line that begins at the offset or later. */
static int seek_line(FILE *manifest, off_t offset)
{
    int c = 0;

    if (fseeko(manifest, offset > 0 ? offset - 1 : 0, SEEK_SET) < 0)
        return -errno;
    while (offset > 0 && c != '\n' && c != EOF)
        c = getc(manifest);
    return ferror(manifest) ? -EIO : 0;
}

int manifest_seek(FILE *manifest, struct span key)
{
    struct manifest_entry e = {0};
    int rc = fseeko(manifest, 0, SEEK_END) < 0 ? -errno : 0;
    off_t low = 0, high = key.len > 0 ? ftello(manifest) : 0;

    while (rc >= 0 && low < high) {
        off_t middle = low + (high - low) / 2;

        rc = seek_line(manifest, middle);
        if (rc == 0)
            rc = manifest_next(manifest, &e);
        if (rc == 1 && span_cmp(e.member.key, key) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    manifest_entry_fini(&e);
    return rc < 0 ? rc : seek_line(manifest, low);
}
