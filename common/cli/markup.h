/*
 * markup.h - the markup in the descriptions of options and commands. Pure.
 *
 *   `text`          literal text, which --help prints as it is
 *   'text'          literal text, which --help prints with the quotes
 *   [text](target)  a link from a page in docs/operations/. Only the manual shows the target.
 */
#ifndef KVFS_COMMON_CLI_MARKUP_H
#define KVFS_COMMON_CLI_MARKUP_H

#include "common/base/buf.h"

/* How one output format writes the markup. */
struct markup_style {
    const char *literal[2], *quoted[2]; /* what precedes and follows such text */
    bool has_links;
    void (*add_char)(struct buf *out, uint8_t c); /* escapes what is special in the format */
};

/* Appends the text in this style. Asserts that each literal and link is closed. */
void markup_add(struct buf *out, struct span text, const struct markup_style *style);

#endif
