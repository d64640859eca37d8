/* help.c - prints --help. */
#include "common/cli/help.h"

#include <stdio.h>
#include <string.h>

#include "common/cli/markup.h"

#define HELP_WIDTH 80
#define HELP_INDENT 29 /* the column of the descriptions */

static const struct markup_style plain = {{"", ""}, {"'", "'"}, false, buf_u8};

/* Ends the text with a NUL, and returns it. */
static const char *string_of(struct buf *text)
{
    buf_u8(text, 0);
    return text->err == 0 ? (const char *)text->data : "(out of memory)";
}

/* Prints a paragraph whose lines begin at this column, where the cursor must already be. */
static void print_wrapped(const char *marked_up, int column)
{
    size_t width = (size_t)(HELP_WIDTH - column);
    struct buf rendered = {0};
    const char *text, *space;

    markup_add(&rendered, span_str(marked_up), &plain);
    text = string_of(&rendered);
    while (strlen(text) > width && (space = memrchr(text, ' ', width + 1)) != NULL) {
        printf("%.*s\n%*s", (int)(space - text), text, column, "");
        text = space + 1;
    }
    puts(text);
    buf_fini(&rendered);
}

void help_print_paragraph(const char *text)
{
    print_wrapped(text, 0);
}

void help_print_item(const char *term, const char *operands, const char *text)
{
    int width = operands != NULL ? printf("  %s %s", term, operands) : printf("  %s", term);

    if (width + 2 > HELP_INDENT) {
        putchar('\n');
        width = 0;
    }
    printf("%*s", HELP_INDENT - width, "");
    print_wrapped(text, HELP_INDENT);
}

void help_print_option(const struct cli_option *option, enum cli_form form)
{
    struct buf term = {0}, fallback = {0}, text = {0};

    buf_add_str(&term, form == CLI_LISTED ? "-o " : "");
    cli_add_synopsis(&term, option, form);
    buf_add_str(&text, option->help);
    if (cli_add_default(&fallback, option))
        buf_addf(&text, " Default: %s.", string_of(&fallback));
    help_print_item(string_of(&term), NULL, string_of(&text));
    buf_fini(&term);
    buf_fini(&fallback);
    buf_fini(&text);
}

void help_print_table(const struct cli_section *table)
{
    for (; table->title != NULL; table++) {
        printf("\n%s:\n", table->title);
        for (const struct cli_option *o = table->options; !cli_is_end(o); o++) {
            if (o->visibility == CLI_EVERYWHERE)
                help_print_option(o, table->form);
        }
    }
}
