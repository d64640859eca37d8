/*
 * fuzz_mount_table.c - any text as a container's mountinfo, parts of which its pod chooses.
 *
 * Input: a position in a valid table, and the text to insert there.
 */
#include <errno.h>
#include <string.h>

#include "csi/host/mount_table.h"
#include "tests/fuzz/fuzz.h"

static const char valid[] = "3 2 0:41 /sub /data rw master:7 - fuse.kvfs kvfs-csi:a rw\n"
                            "2 1 0:40 / /data ro - tmpfs kvfs-guard-rw:a ro\n";

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    size_t at = input_pick(&in, sizeof(valid));
    struct mount_table t = {0};
    struct buf text = {0};
    int err;

    buf_add(&text, valid, at);
    buf_add_span(&text, input_rest(&in));
    buf_add_str(&text, &valid[at]);
    err = mount_table_parse(&t, buf_span(&text));
    CLAIM(err == 0 || (size > 1 && err == -EBADMSG));
    for (size_t i = 0; i < t.n; i++) {
        const struct mount_entry *m = &t.entries[i], *top = mount_table_find(&t, m->path);

        CLAIM(strpbrk(m->path, " \n") == NULL && strpbrk(m->name, " \n") == NULL);
        CLAIM(m->role != ROLE_FOREIGN || m->name[0] == '\0');
        CLAIM(top == NULL || top->id != m->parent_id);
        CLAIM(size > 1 || (top != NULL && top->role == ROLE_VOLUME));
    }
    mount_table_fini(&t);
    buf_fini(&text);
    return 0;
}
