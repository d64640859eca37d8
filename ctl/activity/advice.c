/* advice.c - repeats the options that lead to this cluster. */
#include "ctl/activity/advice.h"

#include "common/activity/undo_command.h"
#include "common/client/round/health.h"
#include "common/cluster/cluster.h"
#include "ctl/base/mounted.h"

/* Replaces found->key. */
static bool find_on_mount(const struct ctl *ctl, struct buf *path, struct mounted *found)
{
    bool is_found;

    buf_fini(&found->key);
    buf_u8(path, 0);
    if (path->err < 0)
        return false;
    is_found = mounted_find((const char *)path->data, found, &(struct err){0}) == 1;
    path->len--;
    return is_found && found->cluster == health_cluster(cluster_health(ctl->cluster));
}

/* Below a mount's root, undo refuses a bare key. Leaves *out empty if no such path is needed. */
static void make_relative(const struct ctl *ctl, struct span key, struct buf *out)
{
    struct mounted found = {0};
    bool is_right = false;

    buf_add_str(out, "./");
    for (bool is_here = true; find_on_mount(ctl, out, &found); is_here = false) {
        size_t dir_len = found.key.len;

        if (span_has_prefix(key, buf_span(&found.key))) {
            buf_add(out, key.data + dir_len, key.len - dir_len);
            is_right = key.len > 0 && !(is_here && dir_len == 0) &&
                       find_on_mount(ctl, out, &found) && span_eq(buf_span(&found.key), key);
            break;
        }
        if (is_here)
            buf_clear(out);
        buf_add_str(out, "../");
    }
    if (!is_right)
        buf_clear(out);
    buf_fini(&found.key);
}

bool advice_make_undo(const struct ctl *ctl, const struct run *run, enum removal_kind kind,
                      struct buf *out)
{
    struct buf path = {0};
    bool has_command;

    buf_set(out, span_str("kvctl"));
    if (ctl->is_config_given) {
        buf_add_str(out, " --config");
        shell_add_word(out, span_str(ctl->config_path));
    }
    if (ctl->token_file != NULL) {
        buf_add_str(out, " --token-file");
        shell_add_word(out, span_str(ctl->token_file));
    }
    make_relative(ctl, buf_span(&run->parts[kind].shared), &path);
    has_command = undo_command_add(out, run, kind, buf_span(&path));
    buf_fini(&path);
    buf_u8(out, 0);
    return has_command && out->err == 0;
}
