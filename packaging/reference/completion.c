/* completion.c - the options and commands as entries of the table in packaging/completion.sh. */
#include "packaging/reference/formats.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

/* Adds the entry for what may follow the option. */
static void add_values(struct buf *out, const char *context, const char *dashes,
                       const struct cli_option *option)
{
    buf_addf(out, "_kvfs_table['%s %s%s']='", context, dashes, option->name);
    if (option->choices != NULL) {
        buf_add_str(out, option->choices);
    } else if (strcmp(option->value, "FILE") == 0) {
        buf_add_str(out, "@files");
    } else if (strcmp(option->value, "DIR") == 0) {
        buf_add_str(out, "@dirs");
    } else if (islower((unsigned char)option->value[0])) {
        for (const char *at = option->value; *at != '\0'; at++)
            buf_u8(out, *at == '|' ? ' ' : (uint8_t)*at);
    }
    buf_add_str(out, "'\n");
}

static void add_options(struct buf *out, const char *context, const struct cli_option *o,
                        enum cli_form form)
{
    for (; !cli_is_end(o); o++) {
        bool needs_value = o->value != NULL && !o->is_value_optional;

        if (o->visibility != CLI_EVERYWHERE)
            continue;
        if (form == CLI_LISTED)
            buf_addf(out, "_kvfs_table['%s -o']+=' %s%s'\n", context, o->name,
                     needs_value ? "=" : "");
        else if (o->name != NULL)
            buf_addf(out, "_kvfs_table['%s -']+=' --%s'\n", context, o->name);
        if (o->letter != 0)
            buf_addf(out, "_kvfs_table['%s -']+=' -%c'\n", context, o->letter);
        if (o->name != NULL && o->value != NULL)
            add_values(out, context, form == CLI_LISTED ? "-o " : "--", o);
    }
}

static void add_table(struct buf *out, const char *program, const struct cli_section *table)
{
    for (; table->title != NULL; table++)
        add_options(out, program, table->options, table->form);
}

static void add_command(struct buf *out, const struct command *command)
{
    const char *name = command->name;
    int len = (int)strcspn(name, " ");
    char context[64];

    buf_addf(out, "_kvfs_table['kvctl']+=' %.*s'\n", len, name);
    if (name[len] != '\0')
        buf_addf(out, "_kvfs_table['kvctl %.*s']+='%s'\n", len, name, name + len);
    snprintf(context, sizeof(context), "kvctl %s", name);
    buf_addf(out, "_kvfs_table['%s']='%s'\n", context,
             command->choices != NULL ? command->choices : "@files");
    add_options(out, context, command->options, CLI_DASHED);
}

static void add_commands(struct buf *out, const struct command_group *groups)
{
    for (; groups->title != NULL; groups++) {
        for (const struct command *const *at = groups->commands; *at != NULL; at++)
            add_command(out, *at);
    }
}

const struct format completion_format = {"# generated: ", NULL, add_table, add_commands};
