/*
 * fuzz_path.c - any text as a path of kvctl, where only the working directory exists. That is
 * "team/" on a mount of the cluster.
 *
 * Input: a byte that selects the kind and the use, and then the text.
 */
#include <errno.h>
#include <linux/magic.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/xattr.h>

#include "common/proto/attrs/marker.h"
#include "ctl/base/connection.h"
#include "ctl/base/path.h"
#include "tests/fuzz/fuzz.h"

#define HERE "team/"

typeof(statx) __wrap_statx;
typeof(statfs) __wrap_statfs64;
typeof(getxattr) __wrap_getxattr;

int __wrap_statx(int dir, const char *path, int flags, unsigned mask, struct statx *out)
{
    (void)dir, (void)flags, (void)mask;
    *out = (struct statx){.stx_mode = S_IFDIR, .stx_dev_major = 4095};
    errno = ENOENT;
    return strcmp(path, ".") == 0 ? 0 : -1;
}

int __wrap_statfs64(const char *path, struct statfs *out)
{
    (void)path;
    *out = (struct statfs){.f_type = FUSE_SUPER_MAGIC};
    return 0;
}

ssize_t __wrap_getxattr(const char *path, const char *name, void *out, size_t cap)
{
    struct span value = span_str(strcmp(name, "user.kvfs.key") == 0 ? HERE : "0000000000000001");

    CLAIM(strcmp(path, ".") == 0 && cap >= value.len);
    memcpy(out, value.data, value.len);
    return (ssize_t)value.len;
}

static void check(struct span text, enum path_kind kind, enum path_use use, struct span key)
{
    CLAIM(key.len <= KEY_LEN_MAX && strlen((const char *)key.data) == key.len);
    if (text.len == 0 || span_eq(text, span_str("/")))
        CLAIM(key.len == 0);
    else if (path_is_of_mount(text))
        CLAIM(text.data[0] == '.' && span_has_prefix(key, span_str(HERE)));
    else
        CLAIM(use == PATH_LOOKS && span_has_prefix(key, text) && key.len <= text.len + 1);
    CLAIM(key.len == 0 || key_is_marker(key) || kind == PATH_ENTRY || kind == PATH_PREFIX);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct ctl ctl = {.cluster_id = 1};
    struct buf text = {0};
    struct err err = {0};
    enum path_kind kind;
    enum path_use use;
    struct span key;

    if (size == 0)
        return 0;
    kind = data[0] % (PATH_PREFIX + 1);
    use = data[0] & 0x80 ? PATH_CHANGES : PATH_LOOKS;
    buf_add(&text, data + 1, size - 1);
    buf_u8(&text, 0);
    if (path_resolve(&ctl, (const char *)text.data, kind, use, &key, &err) == EXIT_OK)
        check(span_str((const char *)text.data), kind, use, key);
    else
        CLAIM(err.msg[0] != '\0');
    ctl_close(&ctl);
    buf_fini(&text);
    return 0;
}
