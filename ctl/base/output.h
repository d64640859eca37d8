/*
 * output.h - tables, JSON and messages. Text may come from keys, archives or nodes, so whatever is
 * not printable UTF-8 is shown as \xNN and cannot control the terminal.
 */
#ifndef KVFS_CTL_BASE_OUTPUT_H
#define KVFS_CTL_BASE_OUTPUT_H

#include <stdio.h>

#include "common/base/err.h"
#include "common/base/json.h"

#define TABLE_COLUMNS_MAX 12u

struct table {
    const char *const *headings;
    unsigned n_columns, n_cells;
    unsigned widths[TABLE_COLUMNS_MAX];
    struct buf cells; /* strings, each with its NUL */
};

/* `headings` is borrowed, and ends with NULL. A leading '>' aligns that column to the right. */
void table_init(struct table *t, const char *const *headings);
/* Adds the next cell, row by row. */
void table_cell(struct table *t, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* Prints the table to stdout and frees it. 0 or -ENOMEM. */
int table_print(struct table *t);

/* Prints one line to stdout. */
void output_line(const char *fmt, ...) __attribute__((format(printf, 1, 2)));
/* Prints "kvctl: ..." to stderr, over the progress bar if there is one. */
void output_warn(const char *fmt, ...) __attribute__((format(printf, 1, 2)));
/* Prints the document and a newline, and frees j->out. 0 or -ENOMEM. */
int output_json(FILE *to, struct json *j);
/* Returns rc. If that is an error, puts the key in front of its message. */
int output_blame_key(struct err *err, int rc, struct span key);
/* True if stderr is a terminal on which a line can be redrawn. */
bool output_is_interactive(void);
/* Replaces that line. */
void output_redraw(const char *line);

#endif
