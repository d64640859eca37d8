/*
 * link_impl.h - the client's side of hard links (docs/internals/names.md, Hard links).
 *
 *   read_alias.c    a READ that meets an alias
 *   read_via.c      a READ that begins at the home of an alias which it expects
 *   write_chase.c   a WRITE that meets an alias or a forward, or deletes a name of a linked file
 *   write_resume.c  a WRITE that continues an earlier one, wherever its file has moved
 *   naming.c        the job that changes names, by the plans of link.c and rename.c
 *   home.c          the transactions that move a home
 *   alias.c         the removal of an alias that dangles
 *   reclaim.c       the return of a file to its last name
 */
#ifndef KVFS_COMMON_CLIENT_LINK_LINK_IMPL_H
#define KVFS_COMMON_CLIENT_LINK_LINK_IMPL_H

#include "common/base/private_errors.h"
#include "common/client/link/link.h"
#include "common/client/rename/intent.h"
#include "common/client/rename/transaction.h"

/* Returns a group number or link id: random, and never 0. */
static inline uint64_t link_random(struct client *c)
{
    return client_random(c) | 1;
}

static inline int64_t link_now_ns(const struct client *c)
{
    return (int64_t)client_time(c).now_us * 1000;
}

/* Describes the file that has lost a name. Its home may have moved since n_planned was counted. */
static inline void link_report_remaining(struct write_result *res, const struct record *home,
                                         uint32_t n_planned)
{
    res->n_links_left = record_is_home(home) ? record_n_links(home) : n_planned;
    res->relinked_ns = record_is_home(home) ? home->ctime_ns : 0;
}

/* --- home.c ----------------------------------------------------------------------------------- */

/* A transaction and its state. It must stay in place while that runs, and borrows its keys. */
struct home_move {
    struct transaction txn;
    struct ballot version_before; /* of a home that has left its key */
    /* Private: */
    uint64_t group; /* that the source must have; 0: it has one name */
    uint64_t file;  /* that it must be; 0: any */
    uint64_t number;
    int64_t linked_ns;  /* when the file got a name; 0: it only moves */
    int64_t ctime_ns;   /* as in link_args */
    struct alias alias; /* that is left at the source, or is replaced at the target */
    struct buf key, ids;
};

/*
 * These set up m->txn, which fails with LINKS_CHANGED if a key does not hold what they assume. *m
 * is {0}, or was set up before.
 */

/* The first link of the file at `from`: it moves to args->to, and leaves an alias. */
void home_plan_link(struct home_move *m, struct client *c, struct span from,
                    const struct link_args *args);
/*
 * Moves the file at `key` to its internal key, and leaves an alias. No name changes. group: that
 * it has, or 0. Returns 0 or -ENOMEM.
 */
int home_plan_eviction(struct home_move *m, struct client *c, struct span key, uint64_t group,
                       uint32_t timeout_ms);
/* Makes an ordinary record of the alias at `key`, which is the last one of an internal home. */
void home_plan_return(struct home_move *m, struct span key, const struct alias *a,
                      uint32_t timeout_ms);
void home_move_fini(struct home_move *m);

/* Returns the inode number that the file has once it is linked. offered: as in link_args. */
uint64_t home_number(const struct record *file, uint64_t offered);

/* --- reclaim.c -------------------------------------------------------------------------------- */

/* A job that moves a file to the parent's key, if that is an alias and the file's only name. */
struct op *home_reclaim(struct op *parent, op_done_fn *done, void *arg);

/* --- alias.c ---------------------------------------------------------------------------------- */

/* Returns the stamp of its removal. It has the date of the unlink, not of the tombstone. */
uint64_t dangling_stamp(const struct dangling *d);
/* Turns a copy of the alias into the tombstone that it stands for. 0 or -ENOMEM. */
int dangling_hide(const struct dangling *d, struct record_copy *alias);
/* Stores that tombstone; LINKS_CHANGED if the alias is gone. *d is borrowed until done(). */
struct op *dangling_remove(struct client *c, struct span key, struct dangling *d,
                           uint32_t timeout_ms, write_done_fn *done, void *arg);
/*
 * If the key is reserved, tries that once in the background, with the next ACCEPT for each replica.
 * Copies key and *d. False: nothing was begun.
 */
bool dangling_remove_soon(struct client *c, struct span key, const struct dangling *d);

/* --- read_alias.c ----------------------------------------------------------------------------- */

/* Returns the arguments with which a read goes on at the alias's home. They borrow from both. */
struct read_args read_args_of_home(const struct read_args *of_name, const struct alias *alias);
/* register_hooks: */
bool read_seek_home(struct read_op *rd);
bool read_follow_alias(struct read_op *rd);
bool read_ask_to_reclaim(struct read_op *rd);

/* --- read_via.c ------------------------------------------------------------------------------- */

bool read_may_go_via(const struct client *c, const struct read_args *args);
/* As client_read(), for arguments that pass that test. */
struct op *read_via(struct client *c, const struct read_args *args, read_done_fn *done, void *arg);

/* --- write_chase.c, write_resume.c ------------------------------------------------------------ */

/* Wraps write_begin(), and goes to wherever the file is. */
struct op *write_following(struct client *c, const struct write_args *args, write_done_fn *done,
                           void *arg);
/* Wraps that in turn, for a write with args->resume. */
struct op *write_resuming(struct client *c, const struct write_args *args, write_done_fn *done,
                          void *arg);

#endif
