/*
 * item_value.h - reads the value of a restored key from its local copy, or streams it from the
 * repository. One thread; calls block. An error either makes the item ITEM_UNREADABLE, and costs
 * only that key, or is explained in load->err.
 */
#ifndef KVFS_CTL_OFFSITE_RESTORE_ITEM_VALUE_H
#define KVFS_CTL_OFFSITE_RESTORE_ITEM_VALUE_H

#include "ctl/archive/reader.h"
#include "ctl/backup/upload.h"
#include "ctl/offsite/restore/dump.h"
#include "ctl/offsite/restore/restore_items.h"

/* The fields are private. Must stay in place until it is closed. */
struct item_value {
    struct item *item;
    const struct load *load;
    enum { VALUE_IN_MEMORY, VALUE_IN_COPY, VALUE_IN_DUMP } kind;
    int fd;
    struct dump dump;
    struct reader *archive; /* of the dump, or NULL */
    struct buf chunk;       /* read, and not passed on yet */
    uint64_t offset;        /* of the chunk */
};

/* Completes the item's member from what it finds. The caller closes *v even after an error. */
int item_value_open(struct item_value *v, struct item *it, const struct batch *batch,
                    const struct load *load);
struct value_source item_value_source(struct item_value *v);
void item_value_close(struct item_value *v);

#endif
