/*
 * fuzz_mount_options.c - any text after `kvfs -o`. It is refused with a reason, or its values are
 * in range, and no name in the mount leads out of subdir=.
 *
 * Input: the options, NUL, a file name.
 */
#include <errno.h>
#include <string.h>

#include "fs/base/subtree.h"
#include "fs/process/options.h"
#include "tests/fuzz/fuzz.h"

static void claim_subdir(struct span root, struct span name)
{
    struct buf key = {0}, back = {0};
    bool is_dir;

    CLAIM(root.len == 0 || (key_check(root) == 0 && root.data[root.len - 1] == '/'));
    if (subtree_key(root, &key, root, name, false) == 0) {
        CLAIM(key_check(buf_span(&key)) == 0 && span_has_prefix(buf_span(&key), root));
        CLAIM(subtree_name(root, &back, root, buf_span(&key), &is_dir) >= 0);
        CLAIM(span_eq(buf_span(&back), name));
    }
    buf_fini(&key);
    buf_fini(&back);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *list = strndup((const char *)data, size);
    char *argv[] = {(char[]){"kvfs"}, (char[]){"-o"}, list, (char[]){"c"}, (char[]){"m"}, NULL};
    struct input name = {data, size};
    struct err why = {""};
    struct options o;
    int err;

    CLAIM(list != NULL);
    (void)input_bytes(&name, strlen(list) + 1);
    err = options_parse(5, argv, &o, &why);
    CLAIM(err == 0 || (err == -EINVAL && why.msg[0] != '\0'));
    if (err == 0) {
        CLAIM(o.uid != UINT32_MAX && o.gid != UINT32_MAX && o.umask <= 0777);
        CLAIM(o.timeout_ms > 0 && o.max_threads > 0 && o.attr_timeout_s >= 0);
        CLAIM(o.fuse.len == 0 || o.fuse.data[o.fuse.len - 1] == ',');
        claim_subdir(buf_span(&o.subdir), input_rest(&name));
    }
    options_fini(&o);
    free(list);
    return 0;
}
