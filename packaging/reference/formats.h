/* formats.h - writes the tables of options and commands as roff, Markdown and Bash. Pure. */
#ifndef KVFS_PACKAGING_REFERENCE_FORMATS_H
#define KVFS_PACKAGING_REFERENCE_FORMATS_H

#include "common/cli/option.h"
#include "ctl/base/command.h"

/* Each function appends whole lines. A table of one section gets no heading. */
struct format {
    const char *marker; /* begins the line that asks for generated text in a file of this format */
    const char *end;    /* the line after that text; NULL: the file is a template, and has none */
    void (*add_table)(struct buf *out, const char *program, const struct cli_section *table);
    void (*add_commands)(struct buf *out, const struct command_group *groups);
};

extern const struct format man_format, markdown_format, completion_format;

/* Appends each of the option's names with its value, in markup: "`ro`, `rw`". */
void describe_names(struct buf *out, const struct cli_option *option, enum cli_form form);
/* Appends the option's help, details and limits, in markup. */
void describe_meaning(struct buf *out, const struct cli_option *option);

#endif
