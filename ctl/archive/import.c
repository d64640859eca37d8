/* import.c - takes a member's key from its path, and its record from tar's headers. */
#include "ctl/archive/import.h"

#include <archive.h>
#include <archive_entry.h>
#include <ctype.h>
#include <errno.h>
#include <stdckdint.h>
#include <string.h>

#include "common/base/text.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/keypath.h"
#include "ctl/archive/import_acl.h"
#include "ctl/archive/pax.h"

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
        if (span_eq(name, span_str("..")))
            return err_set(err, -EBADMSG, "the path has '..'");
        if (len > 0)
            memcpy(prefix, key->data, len);
        buf_clear(key);
        rc = key_of_name(key, span_of(prefix, len), name, is_dir || *path != '\0');
        if (rc == -EINVAL)
            return err_set(err, MEMBER_RESERVED, "kvfs reserves the name '%.*s'", (int)name.len,
                           name.data);
    }
    if (rc == 0 && !is_dir && (key->len == 0 || key->data[key->len - 1] == '/'))
        return err_set(err, -EBADMSG, "the file has no name");
    return rc == -ENAMETOOLONG ? err_set(err, -EBADMSG, "the path is too long") : rc;
}

/* libarchive adds the fraction of a time before 1970, and loses the sign of "-0.5". */
static void correct_negative(struct span headers, const char *keyword, struct timespec *t)
{
    struct span text, seconds;
    uint64_t s;
    uint8_t type;

    if (pax_find(headers, keyword, &text, &type) != 1 || !span_has_prefix(text, span_str("-")))
        return;
    text = text_from(text, 1);
    seconds = text_until(&text, '.');
    if (!text_number(seconds, INT64_MAX, &s))
        return;
    *t = (struct timespec){.tv_sec = -(time_t)s};
    for (long i = 0, unit = NS_PER_S / 10; (size_t)i < text.len && isdigit(text.data[i]); i++) {
        t->tv_nsec -= (text.data[i] - '0') * unit;
        unit /= 10;
    }
}

static int64_t to_ns(struct import *im, const char *keyword, time_t s, long ns)
{
    struct timespec t = {s, ns};
    int64_t total;

    correct_negative(im->headers, keyword, &t);
    if (!ckd_mul(&total, t.tv_sec, NS_PER_S) && !ckd_add(&total, total, t.tv_nsec))
        return total;
    err_set(&im->lost, 0, "a time outside the years 1678 to 2262");
    return t.tv_sec < 0 ? INT64_MIN : INT64_MAX;
}

static int import_stat(struct import *im, struct archive_entry *entry, struct record *rec,
                       struct err *err)
{
    uint64_t uid = archive_entry_uid(entry), gid = archive_entry_gid(entry);

    if ((uid | gid | archive_entry_rdev(entry)) > UINT32_MAX)
        return err_set(err, -EBADMSG, "the owner or device number is out of range");
    rec->mode = archive_entry_mode(entry) | (archive_entry_filetype(entry) == 0 ? S_IFREG : 0);
    rec->size = S_ISREG(rec->mode) ? (uint64_t)archive_entry_size(entry) : 0;
    rec->uid = (uint32_t)uid;
    rec->gid = (uint32_t)gid;
    rec->rdev = archive_entry_rdev(entry);
    rec->mtime_ns =
        to_ns(im, "mtime=", archive_entry_mtime(entry), archive_entry_mtime_nsec(entry));
    rec->ctime_ns = rec->atime_ns = rec->mtime_ns;
    if (archive_entry_ctime_is_set(entry))
        rec->ctime_ns =
            to_ns(im, "ctime=", archive_entry_ctime(entry), archive_entry_ctime_nsec(entry));
    if (archive_entry_atime_is_set(entry))
        rec->atime_ns =
            to_ns(im, "atime=", archive_entry_atime(entry), archive_entry_atime_nsec(entry));
    return 0;
}

bool import_next_xattr(struct archive_entry *entry, struct span *name, struct span *value)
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

static int import_xattrs(struct import *im, struct archive_entry *entry, struct err *err)
{
    struct span name, value, earlier;

    for (archive_entry_xattr_reset(entry); import_next_xattr(entry, &name, &value);) {
        bool fits = name.len <= ATTR_NAME_LEN_MAX && value.len <= ATTR_VALUE_LEN_MAX;

        if (!member_keeps_attr(ATTR_XATTR, name, value)) {
            err_set(&im->lost, 0, "the extended attribute %.*s", (int)name.len, name.data);
            continue;
        }
        if (attr_find(buf_span(&im->attrs), ATTR_XATTR, name, &earlier) == 0)
            continue; /* bsdtar stores two */
        if (fits)
            attr_add(&im->attrs, ATTR_XATTR, name, value);
        if (!fits || im->attrs.len > ATTRS_LEN_MAX)
            return err_set(err, -EBADMSG, "the extended attributes are too large");
    }
    return im->attrs.err;
}

static int import_attrs(struct import *im, struct archive_entry *entry, struct record *rec,
                        struct err *err)
{
    const char *flags = archive_entry_fflags_text(entry);
    int rc;

    buf_clear(&im->attrs);
    if (flags != NULL)
        err_set(&im->lost, 0, "the file flags %s", flags);
    rc = import_xattrs(im, entry, err);
    if (rc == 0)
        rc = import_acls(entry, &im->attrs, &rec->mode, &im->lost);
    rec->attrs = buf_span(&im->attrs);
    return rc == -ENOSPC ? err_set(err, -EBADMSG, "the ACLs are too large") : rc;
}

int import_member(struct import *im, struct archive_entry *entry, struct tar_member *m,
                  struct err *err)
{
    const char *path = archive_entry_pathname(entry), *hardlink = archive_entry_hardlink(entry);
    const char *target = archive_entry_symlink(entry);
    int rc;

    im->lost = (struct err){0};
    rc = import_stat(im, entry, &m->rec, err);
    if (rc == 0)
        rc = import_attrs(im, entry, &m->rec, err);
    if (rc == 0)
        rc = key_of_path(&im->key, path, S_ISDIR(m->rec.mode), err);
    if (rc == 0 && hardlink != NULL && m->rec.size == 0) {
        rc = key_of_path(&im->copy_of, hardlink, false, err);
        m->copy_of = buf_span(&im->copy_of);
    }
    if (rc < 0)
        return err_wrap(err, rc, "member '%.200s'", path);
    if (S_ISLNK(m->rec.mode) && target != NULL) {
        m->symlink = span_str(target);
        m->rec.size = m->symlink.len;
    }
    m->key = buf_span(&im->key);
    m->is_imported = true;
    if (archive_entry_filetype(entry) == 0 && hardlink == NULL) /* tar's type M */
        m->refusal = "it is continued from another volume; unpack all volumes on a mount with "
                     "'tar -M -x'";
    m->lost = span_str(im->lost.msg);
    if (m->key.len == 0) {
        m->key = span_str(ROOT_KEY);
        m->is_above = true;
        return 1;
    }
    return !S_ISDIR(m->rec.mode) || key_is_marker(m->key);
}

void import_fini(struct import *im)
{
    buf_fini(&im->key);
    buf_fini(&im->copy_of);
    buf_fini(&im->attrs);
}
