/* help.h - prints --help to stdout, wrapped at 80 columns. Descriptions are in markup.h's form. */
#ifndef KVFS_COMMON_CLI_HELP_H
#define KVFS_COMMON_CLI_HELP_H

#include "common/cli/option.h"

void help_print_paragraph(const char *text);
/* Prints a term with its operands, which may be NULL, and the description beside them. */
void help_print_item(const char *term, const char *operands, const char *text);
void help_print_option(const struct cli_option *option, enum cli_form form);
/* Prints each section after an empty line, with the options that are CLI_EVERYWHERE. */
void help_print_table(const struct cli_section *table);

#endif
