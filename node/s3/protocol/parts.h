/*
 * parts.h - where the parts of a multipart object lie, and their checksums. Pure.
 *
 * The table is a hidden attribute beside the integrity attribute (docs/internals/formats.md). Parts
 * are numbered by their position, from 1 on. An object without a table is its own only part.
 */
#ifndef KVFS_NODE_S3_PROTOCOL_PARTS_H
#define KVFS_NODE_S3_PROTOCOL_PARTS_H

#include "node/s3/protocol/integrity.h"

/* Every read of the object carries the table, so beyond this it has only sizes. */
#define PART_CHECKSUMS_LEN_MAX 4096u

struct part {
    uint64_t offset, size;
    struct digest checksum; /* may be none */
};

struct part_table {
    unsigned n;          /* at least 1 */
    struct span encoded; /* borrowed from the record; empty: it has no table */

    struct part whole;
    struct span runs, checksums;
    enum algorithm algorithm;
};

/* Appends an object's table. `integrity` has the object's MD5 and the number of its parts. */
void part_table_encode(struct buf *out, const struct integrity *integrity,
                       const struct part *parts);
struct part_table part_table_of(const struct record *rec, const struct integrity *integrity);
struct part part_table_at(const struct part_table *t, unsigned number); /* from 1 to t->n */

#endif
