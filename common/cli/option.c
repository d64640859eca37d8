/* option.c - the table of a program's options. */
#include "common/cli/option.h"

#include <assert.h>

int cli_set_true(const struct cli_arg *arg, void *settings, struct err *err)
{
    (void)err;
    *(bool *)cli_field(arg, settings) = true;
    return 0;
}

int cli_set_text(const struct cli_arg *arg, void *settings, struct err *err)
{
    (void)err;
    *(const char **)cli_field(arg, settings) = arg->value;
    return 0;
}

void cli_apply_presets(const struct cli_section *table, void *settings)
{
    for (; table->title != NULL; table++) {
        for (const struct cli_option *o = table->options; !cli_is_end(o); o++) {
            const struct cli_arg arg = {o, o->name, o->preset};
            int code = o->preset != NULL ? o->set(&arg, settings, NULL) : 0;

            assert(code == 0);
        }
    }
}

void cli_add_synopsis(struct buf *out, const struct cli_option *option, enum cli_form form)
{
    if (form == CLI_LISTED) {
        buf_add_str(out, option->name);
        if (option->value != NULL)
            buf_addf(out, option->is_value_optional ? "[=%s]" : "=%s", option->value);
        return;
    }
    if (option->letter != 0)
        buf_addf(out, "-%c%s", option->letter, option->name != NULL ? ", " : "");
    if (option->name != NULL)
        buf_addf(out, "--%s", option->name);
    if (option->value != NULL)
        buf_addf(out, " %s", option->value);
    if (option->operands != NULL)
        buf_addf(out, " %s", option->operands);
}

bool cli_add_default(struct buf *out, const struct cli_option *option)
{
    if (option->fallback != NULL)
        buf_add_str(out, option->fallback);
    else if (option->preset != NULL)
        buf_addf(out, "`%s`", option->preset);
    return option->fallback != NULL || option->preset != NULL;
}
