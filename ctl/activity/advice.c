/* advice.c - repeats the options that lead to this cluster. */
#include "ctl/activity/advice.h"

#include "common/activity/undo_command.h"

bool advice_make_undo(const struct ctl *ctl, const struct run *run, enum removal_kind kind,
                      struct buf *out)
{
    buf_set(out, span_str("kvctl"));
    if (ctl->is_config_given) {
        buf_add_str(out, " --config");
        shell_add_word(out, span_str(ctl->config_path));
    }
    if (ctl->token_file != NULL) {
        buf_add_str(out, " --token-file");
        shell_add_word(out, span_str(ctl->token_file));
    }
    if (!undo_command_add(out, run, kind))
        return false;
    buf_u8(out, 0);
    return out->err == 0;
}
