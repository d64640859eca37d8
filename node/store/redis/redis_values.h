/*
 * redis_values.h - large values in a Redis: in pieces, each a string, under an id that no other
 * value ever has. A piece never changes once it is written, so a reader can read a value to its
 * end, whatever its key gets meanwhile.
 *
 * A value is in the set kvfs:loose until a record names it, and again when no record does any more.
 * A loose value that nobody writes or reads is removed, also when a crash left it.
 */
#ifndef KVFS_NODE_STORE_REDIS_REDIS_VALUES_H
#define KVFS_NODE_STORE_REDIS_REDIS_VALUES_H

#include "common/base/list.h"
#include "node/store/redis/redis_pool.h"
#include "node/store/store.h"

/*
 * Just below a power of two, so that Redis's allocator wastes nothing. Each upload holds one piece
 * in memory.
 */
#define REDIS_PIECE_LEN ((256u << 10) - 64u)
#define REDIS_VALUE_NAME_LEN 48u /* (ID, size) as in `where` */

struct redis_values;

/* token: makes the ids unique. Borrows the pool. */
int redis_values_new(struct redis_pool *pool, uint64_t token, struct redis_values **out);
void redis_values_free(struct redis_values *vs); /* no file or reader is open; NULL is allowed */

/*
 * As in store.h. First removes some values that may be removed: else those who replace large values
 * might do so faster than the probe removes the old ones.
 */
int redis_values_begin(struct redis_values *vs, uint64_t size, struct store_file **out);
int redis_file_write(struct store_file *f, struct span part);
int redis_file_finish(struct store_file *f);
void redis_file_abort(struct store_file *f);
/* Returns its (ID, size), which is valid as long as f. */
struct span redis_file_name(const struct store_file *f);
/* A record names the value now. Frees f. */
void redis_file_keep(struct store_file *f);

/*
 * Call the first before looking up a record, and the second after opening the value that it names:
 * until then that value is not removed.
 */
struct redis_look {
    struct list link;
    uint64_t number;
};
void redis_values_look(struct redis_values *vs, struct redis_look *look);
void redis_values_looked(struct redis_values *vs, struct redis_look *look);
/* Opens the value that `name`, its (ID, size), stands for. -EBADMSG: it is no name; -ENOMEM. */
int redis_values_open(struct redis_values *vs, struct span name, struct store_reader **out);

/* No record names this value any more: it may be removed. */
void redis_values_forget(struct redis_values *vs, struct span name);
/* Removes up to n_most of the values that may be removed, and ends after about a second. */
void redis_values_tidy(struct redis_values *vs, unsigned n_most);
/*
 * Looks for loose values that nobody writes, so that they may be removed. This is needed once in
 * each session. 0, or a negative errno: it is still needed.
 */
int redis_values_sweep(struct redis_values *vs);
/*
 * As redis_pool_run(). If Redis has no memory left, first removes values that may be removed, and
 * tries again.
 */
int redis_values_run(struct redis_values *vs, enum redis_script script, const struct span *args,
                     size_t n, struct redis_reply **out, uint64_t *session);

#endif
