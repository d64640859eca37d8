/*
 * cut.h - all keys below a prefix as they were at one instant (docs/internals/names.md, Cuts). The
 * nodes keep views of their stores for as long as the cut is open.
 *
 *   cut.c    pauses and resumes the nodes, and renews their views
 *   scan.c   merges the views into the newest record of each key
 *   plan.c   finds the renames and directory moves that were under way
 *   walk.c   lists the files under the names that they had
 *
 * These are operations like those of core.h; arguments and outputs are in use until done(). A cut
 * belongs to its client's thread. -ESTALE: too many nodes have lost their views; open another.
 */
#ifndef KVFS_COMMON_CLIENT_CUT_CUT_H
#define KVFS_COMMON_CLIENT_CUT_CUT_H

#include "common/client/names/names.h"

struct cut;
struct move_check;

/* Sets *out on success. */
struct op *cut_open(struct client *c, struct span prefix, struct cut **out, op_done_fn *done,
                    void *arg);
/* Has the nodes close their views, and frees the cut, even if it returns NULL. Never fails. */
struct op *cut_close(struct cut *cut, op_done_fn *done, void *arg);
/* The same without waiting for the nodes. Accepts NULL. No operation may be using the cut. */
void cut_free(struct cut *cut);
/*
 * Adds to a check (check.h) the moves that the cut has seen at, above or below its prefix. Unless
 * the check then meets one, no move keeps a key elsewhere than the cut shows it. Any thread.
 */
void move_check_cut(struct move_check *mc, const struct cut *cut);

struct cut_row {
    struct buf name; /* empty in a page of cut_scan() */
    struct buf key;  /* at which the record is stored; for an alias, that of its home */
    struct record_copy rec;
    bool is_disputed; /* the views that were merged differ on it */
};

/* True for a name whose file is beyond the token's prefix. Its record tells nothing about that. */
static inline bool cut_row_is_denied(const struct cut_row *row)
{
    return record_is_alias(&row->rec.rec);
}

/* Stands for a record of which too many copies are corrupt. It is not live. */
#define CUT_DAMAGED ((struct record){.mode = UINT32_MAX})

static inline bool cut_is_damaged(const struct record *rec)
{
    return ballot_is_none(rec->version) && rec->mode == CUT_DAMAGED.mode;
}

/* Returns the READ of the first bytes of a row's value, unless its size is 0. Borrows the key. */
static inline struct read_args cut_read_args(const struct cut_row *row, uint64_t length)
{
    return (struct read_args){.key = buf_span(&row->key),
                              .want_value = true,
                              .length = length < row->rec.rec.size ? length : row->rec.rec.size,
                              .pin = row->rec.rec.version,
                              .raw = true};
}

/* {0} is empty. A page may have no rows although there are more. */
struct cut_page {
    struct cut_row *rows; /* in order of name */
    size_t n, cap;
    bool more;
    struct buf next; /* if more: start_after of the next page */
};
/* Appends a row with copies of key and rec. NULL: no memory. */
struct cut_row *cut_page_add(struct cut_page *page, struct span key, const struct record *rec);
void cut_page_fini(struct cut_page *page);

struct cut_range {
    struct span prefix, start_after;
    uint32_t limit;     /* of the records that each node sends; 0: the default */
    bool lists_damaged; /* as rows with CUT_DAMAGED, instead of failing with -EBADMSG */
};

/*
 * Replaces *out by a page of the files. A rename or directory move shows as complete if it had
 * committed, and as not begun otherwise. An alias has its file's record, unless that is denied. The
 * range's prefix must begin with the cut's. Any other prefix serves only to find ROOT_KEY, or a
 * marker above the cut's prefix. -EBADMSG: too many copies of a record are corrupt.
 * -EBUSY: a file was in the way of a directory move.
 */
struct op *cut_list(struct cut *cut, const struct cut_range *range, struct cut_page *out,
                    op_done_fn *done, void *arg);
/* The same for records as they were stored, tombstones included, under any prefix. */
struct op *cut_scan(struct cut *cut, const struct cut_range *range, struct cut_page *out,
                    op_done_fn *done, void *arg);

#endif
