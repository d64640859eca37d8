/*
 * mounted.c - asks the last directory of the path that exists for its key, and adds the remaining
 * names. The kernel resolves the path, so subdir=, bind mounts and containers need no care.
 */
#include "ctl/base/mounted.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>

#include "common/base/text.h"
#include "common/host/mountinfo.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/keypath.h"

#define CLUSTER_ID_LEN 16U

enum answer { ANSWER_NO_DIRECTORY, ANSWER_ELSEWHERE, ANSWER_KEY };

/* Without the table, any FUSE mount may be ours. */
static bool may_be_kvfs(dev_t device)
{
    FILE *table = fopen("/proc/self/mountinfo", "re");
    bool is_other = false;
    char *line = NULL;
    struct mountinfo m;

    for (size_t cap = 0; table != NULL && !is_other && getline(&line, &cap, table) > 0;)
        is_other = mountinfo_parse(line, &m) == 0 && m.device == device &&
                   strcmp(m.type, "fuse.kvfs") != 0;
    free(line);
    if (table != NULL)
        (void)fclose(table);
    return !is_other;
}

static int read_key(const char *dir, struct mounted *out)
{
    char key[KEY_LEN_MAX], id[CLUSTER_ID_LEN + 1] = {0};
    ssize_t len = getxattr(dir, "user.kvfs.key", key, sizeof(key));

    if (len < 0 || getxattr(dir, "user.kvfs.cluster", id, CLUSTER_ID_LEN) < 0)
        return -errno;
    out->cluster = strtoull(id, NULL, 16);
    return buf_set(&out->key, span_of(key, (size_t)len));
}

static int get_type(const char *path, int flags, struct statx *out)
{
    return statx(AT_FDCWD, path, flags, STATX_TYPE, out) < 0 ? -errno : 0;
}

/* True if the directory above has this one under the path's last name. */
static bool is_plain_entry(const char *path)
{
    const char *name = basename(path);
    struct statx st;

    return get_type(path, AT_SYMLINK_NOFOLLOW, &st) == 0 && S_ISDIR(st.stx_mode) &&
           !(st.stx_attributes & STATX_ATTR_MOUNT_ROOT) && strcmp(name, ".") != 0 &&
           strcmp(name, "..") != 0;
}

/* Returns an enum answer, or -errno. */
static int ask(const char *path, int flags, struct mounted *out)
{
    struct statfs fs;
    struct statx st;
    int rc = get_type(path, flags, &st);

    if (rc == -ENOENT || rc == -ENOTDIR || rc == -EACCES || rc == -ENAMETOOLONG || rc == -ELOOP ||
        (rc == 0 && !S_ISDIR(st.stx_mode)))
        return ANSWER_NO_DIRECTORY;
    if (rc < 0 || statfs(path, &fs) < 0)
        return rc < 0 ? rc : -errno;
    if (fs.f_type != FUSE_SUPER_MAGIC || !may_be_kvfs(makedev(st.stx_dev_major, st.stx_dev_minor)))
        return ANSWER_ELSEWHERE;
    rc = read_key(path, out);
    if (rc == -EACCES && is_plain_entry(path))
        return ANSWER_NO_DIRECTORY;
    return rc < 0 ? rc : ANSWER_KEY;
}

/* Appends the names that follow the directory. */
static int add_names(struct buf *key, struct span rest)
{
    struct buf longer = {0};
    int rc = 0;

    while (rc == 0 && rest.len > 0) {
        struct span name = text_until(&rest, '/');

        if (name.len == 0 || text_is(name, "."))
            continue;
        buf_clear(&longer);
        rc = text_is(name, "..") ? -ENOENT : key_of_name(&longer, buf_span(key), name, true);
        if (rc == 0)
            rc = buf_set(key, buf_span(&longer));
    }
    buf_fini(&longer);
    return rc;
}

static size_t without_slashes(const char *path, size_t len)
{
    while (len > 1 && path[len - 1] == '/')
        len--;
    return len;
}

/* Sets *len to the length of the part of the path that has answered. */
static int climb(const char *path, size_t *len, struct mounted *out)
{
    char *head = strdup(path);
    int flags = AT_SYMLINK_NOFOLLOW, rc = head != NULL ? ANSWER_NO_DIRECTORY : -ENOMEM;

    for (*len = strlen(path); rc == ANSWER_NO_DIRECTORY; flags = 0) {
        head[ *len = without_slashes(path, *len)] = '\0';
        rc = ask(*len > 0 ? head : ".", flags, out);
        if (rc == ANSWER_NO_DIRECTORY && (*len == 0 || strcmp(head, "/") == 0))
            rc = ANSWER_ELSEWHERE; /* the caller may not even look there */
        while (rc == ANSWER_NO_DIRECTORY && *len > 0 && path[*len - 1] != '/')
            (*len)--;
    }
    free(head);
    return rc;
}

int mounted_find(const char *path, struct mounted *out, struct err *err)
{
    size_t len, whole_len = strlen(path);
    bool has_slash = whole_len > 0 && path[whole_len - 1] == '/';
    int rc = climb(path, &len, out);

    /* A slash follows a symlink that leads onto a mount. */
    if (rc == ANSWER_ELSEWHERE && has_slash && (rc = ask(path, 0, out)) == ANSWER_KEY)
        len = whole_len;
    if (rc == ANSWER_KEY && (rc = add_names(&out->key, span_str(path + len))) == 0) {
        if (!has_slash && key_is_marker(buf_span(&out->key)) &&
            (len < whole_len || is_plain_entry(path)))
            out->key.len--;
        return 1;
    }
    if (rc == -EINVAL && strstr(path + len, "%00key") != NULL)
        return err_set(err, rc, "a file named %%00key has its directory's path, so name that");
    if (rc == -ENODATA || rc == -EOPNOTSUPP)
        return err_set(err, rc,
                       "its mount tells no key for it, as in a snapshot, or before an upgrade");
    return rc < 0 ? err_set(err, rc, "%s", strerror(-rc)) : 0;
}
