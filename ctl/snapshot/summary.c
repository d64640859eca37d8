/* summary.c - the words for each kind of difference. */
#include "ctl/snapshot/summary.h"

#include <inttypes.h>

#include "ctl/base/output.h"

#define N_EXAMPLES 5U

static const struct {
    const char *verb, *field;
} actions[N_DIFFERENCES] = {
    [DIFF_NONE] = {"leave unchanged", "unchanged"},
    [DIFF_MISSING] = {"bring back", "created"},
    [DIFF_CHANGED] = {"replace", "replaced"},
    [DIFF_EXTRA] = {"delete", "deleted"},
    [DIFF_DENIED] = {"skip", "skipped"},
    [DIFF_KEPT] = {"keep the present version of", "kept"},
    [DIFF_BLOCKED] = {"find no place for", "refused"},
    [DIFF_OLD_LOG] = {"refuse, since a database and its log would not match,", "refused_logs"},
};

int summary_add(struct summary *s, const struct name_pair *p)
{
    if ((s->counts[p->difference]++ < N_EXAMPLES || s->lists_all) && p->difference != DIFF_NONE)
        buf_bytes16(&s->examples[p->difference], p->name);
    return s->examples[p->difference].err;
}

uint64_t summary_changes(const struct summary *s)
{
    return s->counts[DIFF_MISSING] + s->counts[DIFF_CHANGED] + s->counts[DIFF_EXTRA];
}

void summary_print(const struct summary *s, enum difference d)
{
    output_line("  %s %" PRIu64 " key%s", actions[d].verb, s->counts[d],
                s->counts[d] == 1 ? "" : "s");
    for (struct cursor c = cursor_of(buf_span(&s->examples[d])); cursor_left(&c) > 0;) {
        struct span key = cursor_bytes16(&c);

        output_line("    %.*s", (int)key.len, key.data);
    }
    if (s->counts[d] > N_EXAMPLES && !s->lists_all)
        output_line("    ...");
}

void summary_json(const struct summary *s, enum difference d, struct json *j)
{
    field_number(j, actions[d].field, s->counts[d]);
}

void summary_fini(struct summary *s)
{
    for (enum difference d = DIFF_NONE; d < N_DIFFERENCES; d++)
        buf_fini(&s->examples[d]);
}
