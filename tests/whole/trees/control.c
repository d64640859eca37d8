/* control.c - uses a mount's directory .kvfs, as `kvfs --sync` and monitoring do. */
#include <jansson.h>
#include <string.h>

#include "fs/base/mountpoint.h"
#include "tests/whole/checks/discards.h"
#include "tests/whole/trees/tree.h"

static int count_withheld(struct task *task, uint64_t *out)
{
    struct buf reply = {0};
    struct open_file *f;
    int err = sys_open(task, ".kvfs", O_RDONLY | O_DIRECTORY, &f);

    if (err < 0)
        return err;
    err = sys_ioctl(f, (uint32_t)LIST_WITHHELD, &reply);
    if (reply.len >= sizeof(*out))
        memcpy(out, reply.data, sizeof(*out));
    buf_fini(&reply);
    (void)sys_close(f, false);
    return err;
}

/* A sync omits only an overwrite in which a write has failed. */
static void check_withheld(struct tree *t)
{
    uint64_t n = 0;

    if (has_result(t, CALL(t, LOOKS_UP, count_withheld(task_of(t), &n), "ioctl .kvfs"), 0))
        EXPECT(t, DURABLE, n == 0 || has_failed_to_write(session_of(t)),
               "reports %u unfinished overwrites", (unsigned)n);
}

static struct buf reporters; /* pointers to the sessions whose sync has reported a loss */

/* The open writer of a replaced file keeps its data until it closes, so the discard may follow. */
void check_reported_losses(void)
{
    const struct session *const *sessions = (const void *)reporters.data;

    for (size_t i = 0; i < reporters.len / sizeof(void *); i++)
        REQUIRE(DOCUMENTED_ERRORS,
                sessions[i]->n_setbacks > 0 || sessions[i]->state == SESSION_KILLED ||
                    sessions[i]->has_lost_tree,
                "a sync of %s has reported a loss, but nothing was discarded",
                sessions[i]->seat->machine->name);
}

/* writebehind.md: it fails "if there was a conflict or a loss", also outside the tree. */
void op_sync_mount(struct tree *t)
{
    int err;

    begin_call(t, "fsync .kvfs");
    episode_begin(&session_of(t)->sync);
    err = sys_sync_directory(task_of(t), ".kvfs");
    episode_end(&session_of(t)->sync);
    if (err == -ESTALE || err == -EIO) {
        buf_add(&reporters, &t->actor->program->session, sizeof(void *));
        return;
    }
    if (has_result(t, end_call(t, STORES, err), 0))
        note_sync(t, session_of(t));
    check_withheld(t);
}

/* It works while all nodes are down. */
void op_read_status(struct tree *t)
{
    const char *path = chance(500) ? ".kvfs/status" : ".kvfs/locks";
    struct buf text = {0};
    json_t *root;

    (void)CALL(t, LOOKS_UP, cat(task_of(t), path, &text), "cat %s", path);
    root = json_loadb((const char *)text.data, text.len, 0, NULL);
    EXPECT(t, AVAILABLE, root != NULL || !is_serving(session_of(t)),
           "returns %zu bytes that are no JSON", text.len);
    json_decref(root);
    buf_fini(&text);
}
