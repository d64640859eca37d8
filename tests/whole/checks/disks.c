/* disks.c - reads the nodes' stores directly, so that no read can repair what it checks. */
#include "tests/whole/checks/disks.h"

#include "common/base/log.h"
#include "common/proto/encodings/compressed.h"
#include "common/proto/key_class.h"
#include "common/proto/rename_note.h"
#include "common/proto/record.h"
#include "node/store/shard.h"
#include "tests/whole/checks/verdict.h"
#include "tests/whole/machines/disk.h"
#include "tests/whole/machines/nodes.h"

#define POLL_US VT_S
#define REPAIR_LIMIT_US (150 * VT_S)
#define SWEEP_LEASES 30U /* a lease that blocks nobody is revoked after 20 lease times */

/* What is wrong with a key on a node; NULL: nothing. */
typedef const char *key_check_fn(const struct layout *l, const struct node *n, struct span key,
                                 const struct record *rec);

static struct store *store_of(const struct node *n)
{
    return disk_contents(n->disk);
}

/* Returns whether all live keys pass. Otherwise *why names the first that does not. */
static bool check_keys(const struct layout *l, key_check_fn *check, struct err *why)
{
    const char *flaw = NULL;

    for (const struct node *n = world.nodes; flaw == NULL && n < world.nodes + NODES_MAX; n++) {
        const struct store_ops *ops = n->role == NODE_MEMBER ? store_of(n)->ops : NULL;
        struct store_iter *it;

        if (ops == NULL || ops->iter_new(store_of(n), &it) < 0)
            continue;
        for (ops->iter_seek(it, span_str("")); flaw == NULL && ops->iter_valid(it);
             ops->iter_next(it)) {
            struct span key = ops->iter_key(it);
            struct record rec;

            if (record_decode(ops->iter_record(it), key, &rec) < 0)
                flaw = "is damaged";
            else if (record_is_live(&rec))
                flaw = check(l, n, key, &rec);
            if (flaw != NULL)
                err_set(why, 0, "%s on %s %s", log_quote(key.data, key.len), n->machine->name,
                        flaw);
        }
        ops->iter_free(it);
    }
    return flaw == NULL;
}

/* --- repair --- */

static bool is_tree_intact(struct store *s, struct block_ref root)
{
    static uint8_t plain[BLOCK_LEN_MAX];
    uint8_t bytes[BLOCK_LEN_MAX];
    struct span block;
    int len;

    if (block_is_hole(root))
        return true;
    (void)s->ops->blocks_get(s, &root, 1, bytes, &len);
    block = span_of(bytes, len > 0 ? (size_t)len : 0);
    if (block_is_shard(&(struct block){root, .bytes = block}))
        return true;
    if (len < 0 || block_expand(&(struct block){root, .bytes = block}, plain) < 0)
        return false;
    for (unsigned i = 0; root.level > 0 && i < block_n_refs(block); i++)
        if (!is_tree_intact(s, block_ref_at(block, i)))
            return false;
    return true;
}

/* Replicas may see an author's address differently. */
static bool are_one_entry(struct span key, const struct buf *a, const struct buf *b)
{
    struct record x, y;

    return key_class_of(key) == KEY_TRASH && record_decode(buf_span(a), key, &x) == 0 &&
           record_decode(buf_span(b), key, &y) == 0 && ballot_cmp(x.version, y.version) == 0;
}

static bool have_same(const struct node *a, const struct node *b, struct span key)
{
    struct store_item x = STORE_ITEM_NONE, y = STORE_ITEM_NONE;
    bool is_same;

    (void)store_of(a)->ops->get(store_of(a), key, true, &x);
    (void)store_of(b)->ops->get(store_of(b), key, true, &y);
    is_same = (span_eq(buf_span(&x.record), buf_span(&y.record)) ||
               are_one_entry(key, &x.record, &y.record)) &&
              span_eq(value_span(x.value), value_span(y.value));
    store_item_fini(&x);
    store_item_fini(&y);
    return is_same;
}

static bool is_replica(const struct layout *l, const struct node *n, struct span key)
{
    return n->role == NODE_MEMBER &&
           layout_is_replica(l, key, (unsigned)layout_find(l, n->machine->name));
}

static const char *check_copies(const struct layout *l, const struct node *n, struct span key,
                                const struct record *rec)
{
    if (!is_replica(l, n, key))
        return span_eq(key, LAYOUT_KEY) ? NULL : "belongs on other nodes";
    if (record_is_tree(rec) && !is_tree_intact(store_of(n), rec->root))
        return "lacks an intact block";
    for (const struct node *other = world.nodes; other < world.nodes + NODES_MAX; other++)
        if (is_replica(l, other, key) && !have_same(n, other, key))
            return "differs from another replica";
    return NULL;
}

void await_repair(void)
{
    uint64_t until_us = vt_now() + REPAIR_LIMIT_US;
    struct layout *l = nodes_fetch_layout();
    struct err why;

    REQUIRE(PROGRESS, l != NULL, "no node has a layout");
    verdict_count(l->epoch > 0 ? RESIZABLE : SELF_REPAIRING);
    for (; !check_keys(l, check_copies, &why); vt_sleep(POLL_US))
        REQUIRE(SELF_REPAIRING, vt_now() < until_us, "%s", why.msg);
    layout_free(l);
}

/* --- leftovers --- */

static struct buf first_keys[2]; /* of a lock and of a lease, in the present scan */

static const char *check_lock(const struct layout *l, const struct node *n, struct span key,
                              const struct record *rec)
{
    enum key_class class = key_class_of(key);
    struct buf *first = &first_keys[class == KEY_LEASE];

    (void)l, (void)n, (void)rec;
    if (class != KEY_LOCK && class != KEY_LEASE)
        return NULL;
    if (first->len == 0)
        buf_add_span(first, key);
    return span_eq(buf_span(first), key) ? NULL : "is one of several locks or leases";
}

void await_dead_locks_gone(void)
{
    uint64_t until_us = vt_now() + SWEEP_LEASES * world.lock_lease_s * VT_S;
    struct err why;

    for (;; vt_sleep(POLL_US)) {
        buf_clear(&first_keys[0]);
        buf_clear(&first_keys[1]);
        if (check_keys(NULL, check_lock, &why))
            return;
        REQUIRE(NO_LEFTOVERS, vt_now() < until_us, "%s", why.msg);
    }
}

static const char *check_intent(const struct layout *l, const struct node *n, struct span key,
                                const struct record *rec)
{
    (void)l, (void)n, (void)key;
    return notes_count(rec->notes, NOTE_INTENT) > 0 ? "has an intent" : NULL;
}

bool disks_have_intents(void)
{
    return !check_keys(NULL, check_intent, &(struct err){0});
}

static const char *check_absent(const struct layout *l, const struct node *n, struct span key,
                                const struct record *rec)
{
    enum key_class class = key_class_of(key);

    (void)l, (void)n;
    if (class == KEY_TRASH) /* the trash is off by now, and so keeps only authors */
        return rec->size == 0 ? NULL : "keeps contents";
    return class == KEY_SYSTEM || class == KEY_CATALOG ? NULL : "is left over";
}

static bool have_no_blocks(struct err *why)
{
    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++) {
        struct block_ref ref;

        if (n->role == NODE_MEMBER &&
            (store_of(n)->ops->blocks_list(store_of(n), BLOCK_HOLE, &ref, 1) != 0 ||
             disk_shelf(n->disk)->totals.n_pledged != 0))
            return err_set(why, 0, "blocks on %s are left over", n->machine->name);
    }
    return true;
}

void await_empty_disks(void)
{
    uint64_t until_us = vt_now() + REPAIR_LIMIT_US;
    struct err why;

    verdict_count(NO_LEFTOVERS);
    for (; !check_keys(NULL, check_absent, &why) || !have_no_blocks(&why); vt_sleep(POLL_US))
        REQUIRE(NO_LEFTOVERS, vt_now() < until_us, "%s", why.msg);
}
