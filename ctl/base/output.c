/* output.c - tables, JSON and messages. */
#include "ctl/base/output.h"

#include <assert.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>
#include <wchar.h>

#include "common/base/limits.h"

#define KEY_SHOWN_MAX 200u /* leaves room for the reason in a struct err */
#define TEXT_LEN_MAX (2u * KEY_LEN_MAX)

/* Returns the width of the text on a terminal, and prints it unless `to` is NULL. */
static unsigned put_text(FILE *to, const char *text)
{
    unsigned width = 0;

    for (size_t left = strlen(text), len; left > 0; text += len, left -= len) {
        mbstate_t state = {0};
        wchar_t c;

        len = mbrtowc(&c, text, left, &state);
        if (len <= left && wcwidth(c) >= 0) {
            width += (unsigned)wcwidth(c);
            if (to != NULL)
                fwrite(text, 1, len, to);
        } else {
            len = 1;
            width += 4;
            if (to != NULL)
                fprintf(to, "\\x%02x", (unsigned char)*text);
        }
    }
    return width;
}

void table_init(struct table *t, const char *const *headings)
{
    *t = (struct table){.headings = headings};
    while (headings[t->n_columns] != NULL)
        t->n_columns++;
    assert(t->n_columns <= TABLE_COLUMNS_MAX);
    for (unsigned i = 0; i < t->n_columns; i++)
        table_cell(t, "%s", headings[i] + (headings[i][0] == '>'));
}

void table_cell(struct table *t, const char *fmt, ...)
{
    unsigned column = t->n_cells++ % t->n_columns, width;
    char text[TEXT_LEN_MAX];
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    buf_add(&t->cells, text, strlen(text) + 1);
    width = put_text(NULL, text);
    if (width > t->widths[column])
        t->widths[column] = width;
}

int table_print(struct table *t)
{
    const char *cell = (const char *)t->cells.data;
    int rc = t->cells.err;

    for (unsigned i = 0; rc == 0 && i < t->n_cells; i++, cell += strlen(cell) + 1) {
        unsigned column = i % t->n_columns;
        int padding = (int)(t->widths[column] - put_text(NULL, cell));
        int before = t->headings[column][0] == '>' ? padding : 0;

        printf("%*s", before, "");
        put_text(stdout, cell);
        if (column + 1 < t->n_columns)
            printf("%*s  ", padding - before, "");
        else
            putchar('\n');
    }
    buf_fini(&t->cells);
    return rc;
}

__attribute__((format(printf, 2, 0))) static void put_line(FILE *to, const char *fmt, va_list ap)
{
    char text[TEXT_LEN_MAX];

    vsnprintf(text, sizeof(text), fmt, ap);
    put_text(to, text);
    fputc('\n', to);
}

void output_line(const char *fmt, ...)
{
    va_list ap;

    va_start(ap, fmt);
    put_line(stdout, fmt, ap);
    va_end(ap);
}

void output_warn(const char *fmt, ...)
{
    va_list ap;

    fputs(output_is_interactive() ? "\r\033[Kkvctl: " : "kvctl: ", stderr);
    va_start(ap, fmt);
    put_line(stderr, fmt, ap);
    va_end(ap);
}

int output_json(FILE *to, struct json *j)
{
    int rc;

    buf_u8(j->out, '\n');
    rc = j->out->err;
    if (rc == 0)
        fwrite(j->out->data, 1, j->out->len, to);
    buf_fini(j->out);
    return rc;
}

int output_blame_key(struct err *err, int rc, struct span key)
{
    size_t shown = key.len < KEY_SHOWN_MAX ? key.len : KEY_SHOWN_MAX;

    if (rc >= 0)
        return rc;
    if (err->msg[0] == '\0')
        err_set(err, rc, "%s", strerror(-rc));
    return err_wrap(err, rc, "key '%.*s%s'", (int)shown, key.data, shown < key.len ? "..." : "");
}

bool output_is_interactive(void)
{
    const char *term = getenv("TERM");

    return isatty(STDERR_FILENO) && (term == NULL || strcmp(term, "dumb") != 0);
}

static int terminal_width(void)
{
    struct winsize size;

    return ioctl(STDERR_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col > 0 ? size.ws_col : 80;
}

void output_redraw(const char *line)
{
    char text[TEXT_LEN_MAX];

    snprintf(text, sizeof(text), "%.*s", terminal_width() - 1, line);
    fputc('\r', stderr);
    put_text(stderr, text);
    fputs("\033[K", stderr);
    fflush(stderr);
}
