/* undo_command.c - selects a run by its times and its author. */
#include "common/activity/undo_command.h"

#include <ctype.h>
#include <inttypes.h>
#include <string.h>
#include <time.h>

void shell_add_word(struct buf *out, struct span word)
{
    bool is_plain = word.len > 0, is_printable = true;

    for (size_t i = 0; i < word.len; i++) {
        is_plain &=
            word.data[i] < 0x80 && (isalnum(word.data[i]) || strchr("%+,-./:@_", word.data[i]));
        is_printable &= word.data[i] >= ' ' && word.data[i] < 0x7f && !strchr("'\\", word.data[i]);
    }
    buf_add_str(out, is_plain ? " " : is_printable ? " '" : " $'");
    for (size_t i = 0; i < word.len; i++)
        if (word.data[i] < ' ' || word.data[i] >= 0x7f || strchr("'\\", word.data[i]))
            buf_addf(out, "\\x%02x", word.data[i]);
        else
            buf_u8(out, word.data[i]);
    buf_add_str(out, is_plain ? "" : "'");
}

static void add_time(struct buf *out, const char *option, uint64_t us)
{
    time_t seconds = (time_t)(us / 1000000);
    char text[32] = "";
    struct tm tm;

    if (gmtime_r(&seconds, &tm) != NULL)
        (void)strftime(text, sizeof(text), "%FT%T", &tm);
    buf_addf(out, " %s %s.%06" PRIu64 "Z", option, text, us % 1000000);
}

/* kvctl takes some keys for paths on a mount. The other filters select as much. */
static struct span operand_for(struct span key)
{
    bool is_mistakable = key.len == 0 || key.data[0] == '/' ||
                         span_has_prefix(key, span_str("./")) ||
                         span_has_prefix(key, span_str("../")) || span_eq(key, span_str(".")) ||
                         span_eq(key, span_str(".."));

    return is_mistakable ? span_str("/") : key;
}

bool undo_command_add(struct buf *out, const struct run *run, enum removal_kind kind,
                      struct span path)
{
    const struct run_part *part = &run->parts[kind];
    const struct remover *who = &run->author->who;
    struct span operand = path.len > 0 ? path : operand_for(buf_span(&part->shared));
    bool is_like_option = operand.data[0] == '-';

    if (part->n_kept == 0)
        return false;
    buf_add_str(out, " undo");
    if (!is_like_option)
        shell_add_word(out, operand);
    if (kind != REMOVAL_DELETED)
        buf_add_str(out, " --overwritten");
    add_time(out, "--since", run->first_us); /* so that undo tells of the run's other parts */
    add_time(out, "--until", run->last_us);
    if (run->author->is_known) {
        buf_add_str(out, " --client");
        shell_add_word(out, span_str(actor_name(&run->author->actor).text));
    }
    if (run->pid != 0 && who->uid != UINT32_MAX)
        buf_addf(out, " --uid %" PRIu32, who->uid);
    if (who->program[0] != '\0') {
        buf_add_str(out, " --program");
        shell_add_word(out, span_str(who->program));
    }
    if (is_like_option) {
        buf_add_str(out, " --");
        shell_add_word(out, operand);
    }
    return true;
}
