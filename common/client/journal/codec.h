/*
 * codec.h - the value of a journal (docs/internals/formats.md, Journal): the bytes of all extents,
 * a *table* of the changes, and a trailer that says where the table begins. No I/O.
 */
#ifndef KVFS_COMMON_CLIENT_JOURNAL_CODEC_H
#define KVFS_COMMON_CLIENT_JOURNAL_CODEC_H

#include "common/client/journal/redo.h"

#define JOURNAL_TRAILER_LEN 12U

/* {0} is none. It borrows the sources of its redo set. */
struct journal_value {
    struct patch patch;
    struct extent *extents;
    struct pinned *table;
};

/* 0, -E2BIG or -ENOMEM; finish *out in any case. */
int journal_encode(const struct redo_set *set, struct journal_value *out);
void journal_value_fini(struct journal_value *v);
/* Lets the set take its long runs of local bytes from the stored journal, which it then borrows. */
void journal_share(struct redo_set *set, const struct journal_value *v, struct pinned *stored);

/* Finds the table in a value of this size. 0 or -EILSEQ. */
int journal_find_table(struct span trailer, uint64_t size, uint64_t *offset, uint64_t *length);
/*
 * Completes a set that has its id and tree. It borrows from the table, and its extents are in
 * `stored`. 0, -EILSEQ (also if it is not valid) or -ENOMEM; finish the set in any case.
 */
int journal_decode(struct span table, struct pinned *stored, struct redo_set *set);

#endif
