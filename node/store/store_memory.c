/*
 * store_memory.c - a store that forgets everything when closed, for tests and caches.
 *
 * The map is a persistent treap: a change copies the path from the root to what it changes and
 * shares all the rest, so an old root stays a complete, unchanging picture for as long as someone
 * holds it. A consistent iterator is thus one reference, and readers need the lock only to take it.
 *
 *         old root --> D                D' <-- new root, after a put of F
 *                     / \              / \
 *                    B   G            /   G'
 *                   / \   \          /   /  \
 *                  A   C   H   (shares B)  F   (shares H)
 *
 * It is sorted by key, and a heap by the hash of the key. So it is balanced as a random tree is,
 * with no bookkeeping.
 */
#include "node/store/store.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/limits.h"
#include "common/base/list.h"
#include "node/store/expiry_row.h"
#include "node/store/memory_room.h"

/* A large value. An anonymous file would take a descriptor for as long as it is stored. */
struct store_file {
    _Atomic unsigned refs;
    uint64_t size, written;
    uint8_t bytes[];
};

struct reader {
    struct store_reader base;
    struct store_file *file;
};

/* Record and value of one key at one moment; immutable once it is in a tree. */
struct item {
    _Atomic unsigned refs;
    uint64_t priority;
    struct value value;
    struct store_file *file; /* a large value, or NULL */
    struct span key, record; /* in bytes */
    uint8_t bytes[];
};

struct tree {
    _Atomic unsigned refs;
    struct item *item;
    struct tree *left, *right;
};

struct state {
    struct list link;
    struct buf value;
    char name[];
};

struct memory {
    struct store base;
    struct memory_room room;
    pthread_mutex_t lock;
    struct tree *root; /* protected by lock, as are the others */
    struct tree *blocks; /* the key is the reference, the record the block */
    struct tree *expiries; /* the key is the row */
    uint64_t n_keys, n_bytes;
    struct list states;
};

struct store_iter {
    struct tree *root;
    const struct item *at; /* NULL: at the end */
};

static struct memory *memory_of(struct store *s)
{
    return container_of(s, struct memory, base);
}

/* --- files ----------------------------------------------------------------------------- */

static int memory_file_begin(struct store *s, uint64_t size, struct store_file **out)
{
    struct store_file *f;

    if (!memory_room_take(&memory_of(s)->room, size))
        return -ENOSPC;
    f = malloc(sizeof(*f) + size);
    if (f == NULL)
        return -ENOMEM;
    f->refs = 1;
    f->size = size;
    f->written = 0;
    *out = f;
    return 0;
}

static int memory_file_write(struct store_file *f, struct span part)
{
    if (part.len > f->size - f->written)
        return -EFBIG;
    if (part.len > 0)
        memcpy(f->bytes + f->written, part.data, part.len);
    f->written += part.len;
    return 0;
}

static int memory_file_finish(struct store_file *f)
{
    return f->written == f->size ? 0 : -EINVAL;
}

static void file_unref(struct store_file *f)
{
    if (f == NULL || atomic_fetch_sub(&f->refs, 1) > 1)
        return;
    free(f);
}

static struct store_file *file_ref(struct store_file *f)
{
    if (f != NULL)
        atomic_fetch_add(&f->refs, 1);
    return f;
}

static int reader_read(struct store_reader *base, void *out, size_t len, uint64_t offset)
{
    const struct reader *r = container_of(base, struct reader, base);

    if (len > base->size || offset > base->size - len)
        return -EBADMSG;
    memcpy(out, r->file->bytes + offset, len);
    return 0;
}

static void reader_close(struct store_reader *base)
{
    struct reader *r = container_of(base, struct reader, base);

    file_unref(r->file);
    free(r);
}

static int reader_new(struct store_file *f, struct store_reader **out)
{
    static const struct store_reader_ops ops = {reader_read, reader_close};
    struct reader *r = calloc(1, sizeof(*r));

    if (r == NULL)
        return -ENOMEM;
    *r = (struct reader){.base = {&ops, f->size}, .file = file_ref(f)};
    *out = &r->base;
    return 0;
}

/* --- items and trees ------------------------------------------------------------------- */

static struct item *item_new(struct span key, struct span record)
{
    struct item *item = calloc(1, sizeof(*item) + key.len + record.len);

    if (item == NULL)
        return NULL;
    item->refs = 1;
    item->priority = hash_fmix64(hash_fnv1a(key));
    memcpy(item->bytes, key.data, key.len);
    memcpy(item->bytes + key.len, record.data, record.len);
    item->key = span_of(item->bytes, key.len);
    item->record = span_of(item->bytes + key.len, record.len);
    return item;
}

static struct item *item_ref(struct item *item)
{
    atomic_fetch_add(&item->refs, 1);
    return item;
}

static void item_unref(struct item *item)
{
    if (item == NULL || atomic_fetch_sub(&item->refs, 1) > 1)
        return;
    value_fini(&item->value);
    file_unref(item->file);
    free(item);
}

/* Returns the bytes that an item takes; 0 for NULL. */
static uint64_t item_size(const struct item *item)
{
    if (item == NULL)
        return 0;
    return item->key.len + item->record.len + item->value.len +
           (item->file != NULL ? item->file->size : 0);
}

static struct tree *tree_ref(struct tree *t)
{
    if (t != NULL)
        atomic_fetch_add(&t->refs, 1);
    return t;
}

static void tree_unref(struct tree *t)
{
    if (t == NULL || atomic_fetch_sub(&t->refs, 1) > 1)
        return;
    tree_unref(t->left);
    tree_unref(t->right);
    item_unref(t->item);
    free(t);
}

/* Makes a node. Takes over the references of left and right, even when it fails (NULL). */
static struct tree *tree_new(struct item *item, struct tree *left, struct tree *right)
{
    struct tree *t = calloc(1, sizeof(*t));

    if (t == NULL) {
        tree_unref(left);
        tree_unref(right);
        return NULL;
    }
    t->refs = 1;
    t->item = item_ref(item);
    t->left = left;
    t->right = right;
    return t;
}

/*
 * Returns t with item in it, in place of one of the same key. The root is always a new node, which
 * may still be changed. NULL without memory.
 */
static struct tree *tree_put(struct tree *t, struct item *item)
{
    struct tree *n, *child;
    int c;

    if (t == NULL)
        return tree_new(item, NULL, NULL);
    c = span_cmp(item->key, t->item->key);
    if (c == 0)
        return tree_new(item, tree_ref(t->left), tree_ref(t->right));
    child = tree_put(c < 0 ? t->left : t->right, item);
    if (child == NULL)
        return NULL;
    n = c < 0 ? tree_new(t->item, child, tree_ref(t->right))
              : tree_new(t->item, tree_ref(t->left), child);
    if (n == NULL || child->item->priority <= n->item->priority)
        return n;
    /* The child must be above n: rotate. Both are new. */
    if (c < 0) {
        n->left = child->right;
        child->right = n;
    } else {
        n->right = child->left;
        child->left = n;
    }
    return child;
}

/*
 * Joins all of a, then all of b, into one tree in *out, which is NULL when both are empty. Borrows
 * a and b.
 */
static int tree_join(struct tree *a, struct tree *b, struct tree **out)
{
    struct tree *part;
    int err;

    if (a == NULL || b == NULL) {
        *out = tree_ref(a != NULL ? a : b);
        return 0;
    }
    if (a->item->priority >= b->item->priority) {
        err = tree_join(a->right, b, &part);
        if (err < 0)
            return err;
        part = tree_new(a->item, tree_ref(a->left), part);
    } else {
        err = tree_join(a, b->left, &part);
        if (err < 0)
            return err;
        part = tree_new(b->item, part, tree_ref(b->right));
    }
    if (part == NULL)
        return -ENOMEM;
    *out = part;
    return 0;
}

/* Sets *out to t without key, which is in t. 0 or -ENOMEM. */
static int tree_drop(struct tree *t, struct span key, struct tree **out)
{
    int c = span_cmp(key, t->item->key), err;
    struct tree *part;

    if (c == 0)
        return tree_join(t->left, t->right, out);
    err = tree_drop(c < 0 ? t->left : t->right, key, &part);
    if (err < 0)
        return err;
    part = c < 0 ? tree_new(t->item, part, tree_ref(t->right))
                 : tree_new(t->item, tree_ref(t->left), part);
    if (part == NULL)
        return -ENOMEM;
    *out = part;
    return 0;
}

/* Returns the first item whose key is >= key (above: > key), or NULL. Borrowed from t. */
static struct item *tree_seek(const struct tree *t, struct span key, bool above)
{
    struct item *best = NULL;

    while (t != NULL) {
        int c = span_cmp(t->item->key, key);

        if (c > 0 || (c == 0 && !above)) {
            best = t->item;
            t = t->left;
        } else {
            t = t->right;
        }
    }
    return best;
}

static struct item *tree_find(const struct tree *t, struct span key)
{
    struct item *item = tree_seek(t, key, false);

    return item != NULL && span_eq(item->key, key) ? item : NULL;
}

/* Replaces *t by itself with the item. 0 or -ENOMEM. */
static int tree_add(struct tree **t, struct item *item)
{
    struct tree *root = item != NULL ? tree_put(*t, item) : NULL;

    if (root == NULL)
        return -ENOMEM;
    tree_unref(*t);
    *t = root;
    return 0;
}

/* Replaces *t by itself without the key, if it has that. 0 or -ENOMEM. */
static int tree_remove(struct tree **t, struct span key)
{
    struct tree *root;

    if (tree_find(*t, key) == NULL)
        return 0;
    if (tree_drop(*t, key, &root) < 0)
        return -ENOMEM;
    tree_unref(*t);
    *t = root;
    return 0;
}

static struct tree *memory_snapshot(struct memory *m)
{
    struct tree *root;

    pthread_mutex_lock(&m->lock);
    root = tree_ref(m->root);
    pthread_mutex_unlock(&m->lock);
    return root;
}

/* --- expiries -------------------------------------------------------------------------- */

/* Adds or removes the row of an item, which may be NULL. 0 or -ENOMEM. */
static int index_item(struct tree **expiries, const struct item *item, bool add)
{
    int64_t expires_ns = item != NULL ? expiry_of_stored(item->key, item->record) : 0;
    struct buf row = {0};
    int err;

    if (expires_ns == 0)
        return 0;
    expiry_row_add(&row, expires_ns, item->key);
    err = row.err;
    if (err == 0 && add) {
        struct item *added = item_new(buf_span(&row), span_str(""));

        err = tree_add(expiries, added);
        item_unref(added);
    } else if (err == 0) {
        err = tree_remove(expiries, buf_span(&row));
    }
    buf_fini(&row);
    return err;
}

/* Follows a change of a key; either item may be NULL. 0, or -ENOMEM and nothing has changed. */
static int reindex_locked(struct memory *m, const struct item *old, const struct item *new)
{
    struct tree *root = tree_ref(m->expiries);
    int err = index_item(&root, old, false);

    if (err == 0)
        err = index_item(&root, new, true);
    tree_unref(err == 0 ? m->expiries : root);
    if (err == 0)
        m->expiries = root;
    return err;
}

static int memory_expiries_list(struct store *s, struct span after, struct span before,
                                unsigned cap, struct buf *out)
{
    struct memory *m = memory_of(s);
    const struct item *item;
    unsigned n = 0;

    pthread_mutex_lock(&m->lock);
    for (; n < cap && (item = tree_seek(m->expiries, after, true)) != NULL &&
           span_cmp(item->key, before) < 0;
         n++) {
        after = item->key;
        buf_bytes16(out, after);
    }
    pthread_mutex_unlock(&m->lock);
    return out->err < 0 ? out->err : (int)n;
}

static int memory_expiries_drop(struct store *s, struct span row)
{
    struct memory *m = memory_of(s);
    int err;

    pthread_mutex_lock(&m->lock);
    err = tree_remove(&m->expiries, row);
    pthread_mutex_unlock(&m->lock);
    return err;
}

/* --- keys ------------------------------------------------------------------------------ */

static int get_from(struct tree *root, struct span key, bool want_value, struct store_item *out)
{
    const struct item *item = tree_find(root, key);
    struct store_item got = STORE_ITEM_NONE;
    int err = 0;

    if (item == NULL)
        goto out;
    buf_add_span(&got.record, item->record);
    err = got.record.err;
    if (err == 0 && want_value && item->file != NULL)
        err = reader_new(item->file, &got.large);
    else if (err == 0 && want_value)
        got.value = value_ref(item->value);
out:
    if (err < 0)
        store_item_fini(&got);
    else
        *out = got;
    return err;
}

static int memory_get(struct store *s, struct span key, bool want_value, struct store_item *out)
{
    struct tree *root = memory_snapshot(memory_of(s));
    int err = get_from(root, key, want_value, out);

    tree_unref(root);
    return err;
}

/*
 * Gives a new item its value, unless that is a file: the item gets a file only once it is in the
 * tree, so that the file stays the caller's on failure.
 */
static int item_set_value(struct item *item, struct span value, const struct item *kept, bool keep)
{
    if (!keep)
        return value_copy(value, &item->value);
    if (kept == NULL)
        return -ENOENT;
    item->value = value_ref(kept->value);
    item->file = file_ref(kept->file);
    return 0;
}

static int put_item(struct store *s, struct span key, struct span record, struct span value,
                    struct store_file *file, bool keep)
{
    struct memory *m = memory_of(s);
    struct tree *root = NULL, *old = NULL;
    struct item *item, *present;
    int err;

    if (value.len > INLINE_VALUE_MAX)
        return -EFBIG;
    item = item_new(key, record);
    if (item == NULL)
        return -ENOMEM;
    pthread_mutex_lock(&m->lock);
    present = tree_find(m->root, key);
    err = item_set_value(item, value, present, keep);
    if (err < 0)
        goto out;
    root = tree_put(m->root, item);
    err = root != NULL ? reindex_locked(m, present, item) : -ENOMEM;
    if (err < 0) {
        old = root;
        goto out;
    }
    if (file != NULL)
        item->file = file;
    m->n_keys += present == NULL;
    m->n_bytes += item_size(item) - item_size(present);
    old = m->root;
    m->root = root;
out:
    pthread_mutex_unlock(&m->lock);
    tree_unref(old);
    item_unref(item);
    return err;
}

static int memory_put(struct store *s, struct span key, struct span record, struct span value,
                      struct store_file *file, bool keep)
{
    struct store_put put = {key, record, value, file, .keep = keep};

    if (!memory_room_take(&memory_of(s)->room, key.len + record.len + value.len) &&
        store_find_room_for(s, &put) > 0)
        return -ENOSPC;
    return put_item(s, key, record, value, file, keep);
}

static void memory_put_essential(struct store *s, struct store_put *p)
{
    p->err = put_item(s, p->key, p->record, p->value, p->file, p->keep);
}

static int memory_drop(struct store *s, struct span key)
{
    struct memory *m = memory_of(s);
    struct tree *root = NULL, *old = NULL;
    const struct item *present;
    int err = 0;

    pthread_mutex_lock(&m->lock);
    present = tree_find(m->root, key);
    if (present != NULL)
        err = tree_drop(m->root, key, &root);
    else
        root = tree_ref(m->root);
    if (err == 0)
        err = reindex_locked(m, present, NULL);
    old = err == 0 ? m->root : root;
    if (err == 0) {
        m->n_keys -= present != NULL;
        m->n_bytes -= item_size(present);
        m->root = root;
    }
    pthread_mutex_unlock(&m->lock);
    tree_unref(old);
    return err;
}

/* --- blocks ---------------------------------------------------------------------------- */

static struct span block_key(const struct block_ref *ref)
{
    return span_of(ref, sizeof(*ref));
}

static struct tree *blocks_snapshot(struct memory *m)
{
    struct tree *root;

    pthread_mutex_lock(&m->lock);
    root = tree_ref(m->blocks);
    pthread_mutex_unlock(&m->lock);
    return root;
}

/* Stores a block, or drops it if item is NULL. */
static int block_set(struct memory *m, struct span key, struct item *item)
{
    struct tree *root = NULL, *old = NULL;
    const struct item *present;
    int err = 0;

    pthread_mutex_lock(&m->lock);
    present = tree_find(m->blocks, key);
    if (item != NULL) {
        root = tree_put(m->blocks, item);
        err = root == NULL ? -ENOMEM : 0;
    } else if (present != NULL) {
        err = tree_drop(m->blocks, key, &root);
    }
    if (err == 0 && item != present) {
        m->n_bytes += item_size(item) - item_size(present);
        old = m->blocks;
        m->blocks = root;
    }
    pthread_mutex_unlock(&m->lock);
    tree_unref(old);
    return err;
}

static int put_blocks(struct store *s, const struct block *blocks, unsigned n, bool sync)
{
    int err = 0;

    (void)sync;
    for (unsigned i = 0; err == 0 && i < n; i++) {
        struct item *item = item_new(block_key(&blocks[i].ref), blocks[i].bytes);

        err = item == NULL ? -ENOMEM : block_set(memory_of(s), item->key, item);
        item_unref(item);
    }
    return err;
}

static int memory_blocks_put(struct store *s, const struct block *blocks, unsigned n, bool sync)
{
    uint64_t len = 0;

    for (unsigned i = 0; i < n; i++)
        len += blocks[i].bytes.len;
    return memory_room_take(&memory_of(s)->room, len) ? put_blocks(s, blocks, n, sync) : -ENOSPC;
}

static int memory_blocks_drop(struct store *s, const struct block_ref *refs, unsigned n)
{
    int err = 0;

    for (unsigned i = 0; err == 0 && i < n; i++)
        err = block_set(memory_of(s), block_key(&refs[i]), NULL);
    return err;
}

static int memory_blocks_has(struct store *s, const struct block_ref *refs, unsigned n, bool *has)
{
    struct tree *root = blocks_snapshot(memory_of(s));

    for (unsigned i = 0; i < n; i++)
        has[i] = tree_find(root, block_key(&refs[i])) != NULL;
    tree_unref(root);
    return 0;
}

static int memory_blocks_get(struct store *s, const struct block_ref *refs, unsigned n,
                             uint8_t *out, int *lens)
{
    struct tree *root = blocks_snapshot(memory_of(s));

    for (unsigned i = 0; i < n; i++) {
        const struct item *item = tree_find(root, block_key(&refs[i]));

        lens[i] = item != NULL ? (int)item->record.len : -ENOENT;
        if (item != NULL)
            out = mempcpy(out, item->record.data, item->record.len);
    }
    tree_unref(root);
    return 0;
}

static int memory_blocks_list(struct store *s, struct block_ref after, struct block_ref *out,
                              unsigned cap)
{
    struct tree *root = blocks_snapshot(memory_of(s));
    const struct item *item = tree_seek(root, block_key(&after), true);
    unsigned n = 0;

    for (; item != NULL && n < cap; item = tree_seek(root, item->key, true))
        out[n++] = block_ref_at(item->key, 0);
    tree_unref(root);
    return (int)n;
}

/* --- iterators ------------------------------------------------------------------------- */

static int memory_iter_new(struct store *s, struct store_iter **out)
{
    struct store_iter *it = calloc(1, sizeof(*it));

    if (it == NULL)
        return -ENOMEM;
    it->root = memory_snapshot(memory_of(s));
    *out = it;
    return 0;
}

static void memory_iter_seek(struct store_iter *it, struct span key)
{
    it->at = tree_seek(it->root, key, false);
}

static bool memory_iter_valid(struct store_iter *it)
{
    return it->at != NULL;
}

static void memory_iter_next(struct store_iter *it)
{
    it->at = tree_seek(it->root, it->at->key, true);
}

static struct span memory_iter_key(struct store_iter *it)
{
    return it->at->key;
}

static struct span memory_iter_record(struct store_iter *it)
{
    return it->at->record;
}

static int memory_iter_err(struct store_iter *it)
{
    (void)it;
    return 0;
}

static int memory_view_get(struct store *s, struct store_iter *view, struct span key,
                           struct store_item *out)
{
    (void)s;
    return get_from(view->root, key, true, out);
}

static void memory_iter_free(struct store_iter *it)
{
    if (it == NULL)
        return;
    tree_unref(it->root);
    free(it);
}

/* --- values of the node ---------------------------------------------------------------- */

static struct state *state_find_locked(struct memory *m, const char *name)
{
    for (struct list *l = m->states.next; l != &m->states; l = l->next) {
        struct state *st = container_of(l, struct state, link);

        if (strcmp(st->name, name) == 0)
            return st;
    }
    return NULL;
}

static int memory_state_get(struct store *s, const char *name, struct buf *out)
{
    struct memory *m = memory_of(s);
    struct state *st;
    int err = -ENOENT;

    pthread_mutex_lock(&m->lock);
    st = state_find_locked(m, name);
    if (st != NULL) {
        buf_add_span(out, buf_span(&st->value));
        err = out->err;
    }
    pthread_mutex_unlock(&m->lock);
    return err;
}

static int memory_state_put(struct store *s, const char *name, struct span value)
{
    struct memory *m = memory_of(s);
    struct state *fresh = calloc(1, sizeof(*fresh) + strlen(name) + 1), *old;

    if (fresh == NULL)
        return -ENOMEM;
    memcpy(fresh->name, name, strlen(name) + 1);
    buf_add_span(&fresh->value, value);
    if (fresh->value.err < 0) {
        free(fresh);
        return -ENOMEM;
    }
    pthread_mutex_lock(&m->lock);
    old = state_find_locked(m, name);
    if (old != NULL)
        list_remove(&old->link);
    list_insert(&m->states, &fresh->link);
    pthread_mutex_unlock(&m->lock);
    if (old != NULL)
        buf_fini(&old->value);
    free(old);
    return 0;
}

static int memory_stats(struct store *s, struct store_stats *out)
{
    struct memory *m = memory_of(s);

    pthread_mutex_lock(&m->lock);
    *out = (struct store_stats){.n_keys = m->n_keys, .n_bytes = m->n_bytes};
    pthread_mutex_unlock(&m->lock);
    memory_room_measure(out);
    return 0;
}

static int memory_probe(struct store *s)
{
    (void)s;
    return 0;
}

static int memory_damage(struct store *s, struct err *why)
{
    (void)s;
    (void)why;
    return 0;
}

static void memory_close(struct store *s)
{
    struct memory *m = memory_of(s);

    while (!list_empty(&m->states)) {
        struct state *st = container_of(m->states.next, struct state, link);

        list_remove(&st->link);
        buf_fini(&st->value);
        free(st);
    }
    tree_unref(m->root);
    tree_unref(m->blocks);
    tree_unref(m->expiries);
    pthread_mutex_destroy(&m->lock);
    free(m);
}

static const struct store_ops memory_ops = {
    .get = memory_get,
    .put = memory_put,
    .put_essential = memory_put_essential,
    .reserve_lends = memory_room_lends,
    .drop = memory_drop,
    .expiries_list = memory_expiries_list,
    .expiries_drop = memory_expiries_drop,
    .file_begin = memory_file_begin,
    .file_write = memory_file_write,
    .file_finish = memory_file_finish,
    .file_abort = file_unref,
    .blocks_put = memory_blocks_put,
    .blocks_put_essential = put_blocks,
    .blocks_drop = memory_blocks_drop,
    .blocks_has = memory_blocks_has,
    .blocks_get = memory_blocks_get,
    .blocks_list = memory_blocks_list,
    .iter_new = memory_iter_new,
    .iter_seek = memory_iter_seek,
    .iter_valid = memory_iter_valid,
    .iter_next = memory_iter_next,
    .iter_key = memory_iter_key,
    .iter_record = memory_iter_record,
    .iter_err = memory_iter_err,
    .iter_free = memory_iter_free,
    .view_new = memory_iter_new,
    .view_get = memory_view_get,
    .state_get = memory_state_get,
    .state_put = memory_state_put,
    .stats = memory_stats,
    .probe = memory_probe,
    .damage = memory_damage,
    .close = memory_close,
    .kind = "memory",
};

int store_memory_open(struct store **out)
{
    struct memory *m = calloc(1, sizeof(*m));

    if (m == NULL)
        return -ENOMEM;
    m->base.ops = &memory_ops;
    list_init(&m->states);
    pthread_mutex_init(&m->lock, NULL);
    *out = &m->base;
    return 0;
}
