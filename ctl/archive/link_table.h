/*
 * link_table.h - maps the numbers of hard-linked files to some bytes each, such as a first name.
 * An entry takes 32 to 64 bytes of memory; many texts go to a temporary file, on which calls block.
 */
#ifndef KVFS_CTL_ARCHIVE_LINK_TABLE_H
#define KVFS_CTL_ARCHIVE_LINK_TABLE_H

#include "common/base/buf.h"

/* {0} is empty. The fields are private. */
struct link_table {
    struct link_slot *slots;
    size_t n, n_slots;
    struct blob *texts;
    size_t texts_len;
};

/* Does nothing if the number is there already. 0, -ENOMEM, or an error of the temporary file. */
int link_table_add(struct link_table *t, uint64_t number, struct span text);
/* Returns the text, which is valid until the next add; empty if there is none. */
struct span link_table_find(const struct link_table *t, uint64_t number);
void link_table_fini(struct link_table *t);

#endif
