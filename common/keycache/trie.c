/*
 * trie.c - the cached keys as a trie of their components, and how knowledge of them ends.
 *
 * A directory is complete once it was listed or made here, and a name without a node is then
 * absent. A report of the feed invalidates its key, and leaves the directory complete.
 */
#include "common/keycache/impl.h"

#include <stdlib.h>

#include "common/base/hash.h"
#include "common/proto/rename_note.h"

#define EVICTIONS_FAILED_MAX 64U /* at a time; the others may all be in use */
#define MALLOC_OVERHEAD 16U      /* for each allocation */
/* Above all versions, so that only a load which begins later is trusted. */
#define VERSION_UNKNOWN ((struct ballot){.counter = 1, .epoch = UINT32_MAX})

static struct trie_node *node_of_sibling(struct list *link)
{
    return container_of(link, struct trie_node, sibling);
}

/* --- records --- */

struct stored *stored_new(const struct record *rec, struct pinned *value)
{
    struct stored *s = malloc(sizeof(*s));

    if (s == NULL || record_copy(rec, &s->rec) < 0) {
        free(s);
        return NULL;
    }
    s->value = pinned_ref(value);
    s->tree = NULL;
    return s;
}

void stored_free(struct stored *s)
{
    if (s == NULL)
        return;
    record_copy_fini(&s->rec);
    pinned_unref(s->value);
    pinned_unref(s->tree);
    free(s);
}

bool record_is_cacheable(struct span key, const struct record *rec)
{
    struct note intent;

    return rec->links.role == LINK_NONE && !record_intent(rec, &intent) &&
           !key_is_soft_deleted(key, rec->mode) && !marker_is_moving(key, rec) &&
           record_flat_size(rec) <= INLINE_VALUE_MAX;
}

const struct record *node_record(const struct trie_node *n, enum knowledge known)
{
    static const struct record absent;

    if (n != NULL && n->change != NULL)
        return &n->change->rec.rec;
    if (known == KNOWN_ABSENT)
        return &absent;
    return n != NULL && known == KNOWN_RECORD ? &n->stored->rec.rec : NULL;
}

/* --- one node --- */

static size_t full_bytes_of(const struct trie_node *n)
{
    if (n->stored != NULL)
        return sizeof(*n->stored) + n->stored->rec.own.cap + pinned_size(n->stored->value);
    return n->entry != NULL ? sizeof(*n->entry) + MALLOC_OVERHEAD : 0;
}

/* The node, its name and its share of the hash table. */
static size_t bare_bytes_of(const struct trie_node *n)
{
    return sizeof(*n) + n->name_len + 3 * (size_t)MALLOC_OVERHEAD;
}

void node_key(const struct trie_node *n, struct buf *out)
{
    if (n->parent != NULL) {
        node_key(n->parent, out);
        buf_add_span(out, node_name(n));
    }
}

void node_use(struct keycache *kc, struct trie_node *n)
{
    if (n->change != NULL || n == &kc->root)
        list_remove(&n->lru);
    else
        list_move(n->stored != NULL || n->entry != NULL ? &kc->full : &kc->bare, &n->lru);
}

static void node_set(struct keycache *kc, struct trie_node *n, enum knowledge known,
                     struct entry *e, struct stored *s)
{
    assert((known == KNOWN_ENTRY) == (e != NULL) && (known == KNOWN_RECORD) == (s != NULL));
    assert(kc->full_bytes >= full_bytes_of(n));
    kc->full_bytes -= full_bytes_of(n);
    free(n->entry);
    stored_free(n->stored);
    n->known = known;
    n->is_own = false;
    n->entry = e;
    n->stored = s;
    kc->full_bytes += full_bytes_of(n);
    node_use(kc, n);
}

void node_set_entry(struct keycache *kc, struct trie_node *n, struct entry *e)
{
    node_set(kc, n, KNOWN_ENTRY, e, NULL);
}

void node_set_stored(struct keycache *kc, struct trie_node *n, enum knowledge known,
                     struct stored *s)
{
    node_set(kc, n, known, NULL, s);
}

void node_set_absent(struct keycache *kc, struct trie_node *n)
{
    assert(n->change == NULL);
    n->heard = BALLOT_NONE;
    node_set(kc, n, KNOWN_ABSENT, NULL, NULL);
}

void node_forget(struct keycache *kc, struct trie_node *n)
{
    if (n->change == NULL) {
        node_set(kc, n, KNOWN_NOTHING, NULL, NULL);
        return;
    }
    n->known = KNOWN_NOTHING;
    if (n->stored != NULL && record_is_tree(&n->stored->rec.rec) && n->stored->tree == NULL) {
        kc->has_doubts = true;
        batches_wake(kc);
    }
}

void node_touch(struct keycache *kc, struct trie_node *n)
{
    for (kc->clock++; n != NULL; n = n->parent)
        n->touched = kc->clock;
}

void node_count_changes(struct keycache *kc, struct trie_node *n, int delta)
{
    assert(delta >= 0 || n->n_changes >= (unsigned)-delta);
    node_use(kc, n);
    for (; n != NULL; n = n->parent)
        n->n_changes += (unsigned)delta;
}

/* --- finding and adding --- */

static uint64_t hash_of(const struct trie_node *dir, struct span name)
{
    return hash_xxh3(name) ^ (uintptr_t)dir;
}

/* Takes the first component off a key that is not empty. */
static struct span take_name(struct span *key)
{
    const uint8_t *slash = memchr(key->data, '/', key->len);
    struct span name = {key->data, slash != NULL ? (size_t)(slash + 1 - key->data) : key->len};

    *key = span_of(key->data + name.len, key->len - name.len);
    return name;
}

struct trie_node *trie_child(struct keycache *kc, struct trie_node *dir, struct span name)
{
    uint64_t hash = hash_of(dir, name);

    for (struct hash_link *l = NULL; (l = hash_table_find(&kc->nodes, hash, l)) != NULL;) {
        struct trie_node *n = container_of(l, struct trie_node, link);

        if (n->parent == dir && span_eq(node_name(n), name))
            return n;
    }
    return NULL;
}

/* Returns the deepest node on the way to the key, and leaves the rest of that in *key. */
static struct trie_node *descend(struct keycache *kc, struct span *key)
{
    struct trie_node *n = &kc->root;

    while (key->len > 0) {
        struct span rest = *key;
        struct trie_node *child = trie_child(kc, n, take_name(&rest));

        if (child == NULL)
            break;
        n = child;
        *key = rest;
    }
    return n;
}

struct trie_node *trie_find(struct keycache *kc, struct span key, enum knowledge *known)
{
    bool is_listed = !key_is_internal(key); /* or a complete root says nothing of it */
    struct trie_node *n = descend(kc, &key);

    if (key.len > 0) {
        *known = n->complete && is_listed ? KNOWN_ABSENT : KNOWN_NOTHING;
        return NULL;
    }
    *known = n->known;
    node_use(kc, n);
    return n;
}

static void attach(struct keycache *kc, struct trie_node *dir, struct trie_node *n)
{
    if (list_empty(&dir->children))
        dir->sorted = true;
    else if (span_cmp(node_name(node_of_sibling(dir->children.prev)), node_name(n)) > 0)
        dir->sorted = false;
    n->parent = dir;
    list_insert(&dir->children, &n->sibling);
    hash_table_add(&kc->nodes, &n->link, hash_of(dir, node_name(n)));
    kc->bare_bytes += bare_bytes_of(n);
}

static void detach(struct keycache *kc, struct trie_node *n)
{
    n->parent->paging.begun = 0;
    list_remove(&n->sibling);
    hash_table_remove(&kc->nodes, &n->link);
    kc->bare_bytes -= bare_bytes_of(n);
}

struct trie_node *trie_make_child(struct keycache *kc, struct trie_node *dir, struct span name)
{
    struct trie_node *n = trie_child(kc, dir, name);
    uint8_t *copy;

    if (n != NULL)
        return n;
    n = calloc(1, sizeof(*n));
    copy = malloc(name.len);
    if (n == NULL || copy == NULL) {
        free(n);
        free(copy);
        return NULL;
    }
    n->name = memcpy(copy, name.data, name.len);
    n->name_len = name.len;
    n->known = dir->complete ? KNOWN_ABSENT : KNOWN_NOTHING;
    n->complete = dir->complete;
    list_init(&n->children);
    list_insert(&kc->bare, &n->lru);
    attach(kc, dir, n);
    return n;
}

struct trie_node *trie_make(struct keycache *kc, struct span key)
{
    struct trie_node *n = &kc->root;

    while (n != NULL && key.len > 0)
        n = trie_make_child(kc, n, take_name(&key));
    return n;
}

static int compare_nodes(const void *a, const void *b)
{
    return span_cmp(node_name(*(struct trie_node *const *)a),
                    node_name(*(struct trie_node *const *)b));
}

int trie_sort(struct trie_node *dir)
{
    struct buf all = {0};
    struct trie_node **nodes;
    int err;

    for (struct list *l = dir->children.next; !dir->sorted && l != &dir->children; l = l->next)
        buf_add(&all, &(struct trie_node *){node_of_sibling(l)}, sizeof(struct trie_node *));
    nodes = (struct trie_node **)(void *)all.data;
    err = all.err;
    if (err == 0 && all.len > 0) {
        size_t n = all.len / sizeof(struct trie_node *);

        qsort(nodes, n, sizeof(struct trie_node *), compare_nodes);
        for (size_t i = 0; i < n; i++)
            list_move(&dir->children, &nodes[i]->sibling);
        dir->sorted = true;
    }
    buf_fini(&all);
    return err;
}

/* --- removing --- */

static bool is_removable(const struct trie_node *n)
{
    return n->parent != NULL && list_empty(&n->children) && n->change == NULL && n->n_loads == 0 &&
           n->parent->n_loads == 0;
}

static bool is_vacant(const struct trie_node *n)
{
    return n->known == KNOWN_ABSENT && (n->complete || !node_is_dir(n));
}

/* True if its parent says the same without it. */
static bool is_redundant(const struct trie_node *n)
{
    if (!is_removable(n))
        return false;
    return n->parent->complete ? is_vacant(n) : n->known == KNOWN_NOTHING && !n->complete;
}

static void node_free(struct keycache *kc, struct trie_node *n)
{
    assert(is_removable(n) && n->n_changes == 0);
    node_set(kc, n, KNOWN_NOTHING, NULL, NULL);
    list_remove(&n->lru);
    detach(kc, n);
    free(n->name);
    free(n);
}

void trie_prune(struct keycache *kc, struct trie_node *n)
{
    while (is_redundant(n)) {
        struct trie_node *parent = n->parent;

        node_free(kc, n);
        n = parent;
    }
}

void trie_clear(struct keycache *kc, struct trie_node *n, enum knowledge known)
{
    n->complete = known == KNOWN_ABSENT;
    n->n_misses = 0;
    node_forget(kc, n);
    if (known == KNOWN_ABSENT)
        node_set_absent(kc, n);
    for (struct list *l = n->children.next, *next; l != &n->children; l = next) {
        struct trie_node *child = node_of_sibling(l);

        next = l->next;
        trie_clear(kc, child, known);
        if (is_redundant(child))
            node_free(kc, child);
    }
}

/* False: the node is in use. */
static bool evict_name(struct keycache *kc, struct trie_node *n)
{
    if (!is_removable(n)) {
        node_use(kc, n);
        return false;
    }
    if (!is_vacant(n))
        n->parent->complete = false;
    node_free(kc, n);
    return true;
}

/* Records go first: the bare names keep a directory complete, which saves each create a round. */
void trie_unlock(struct keycache *kc)
{
    size_t max = kc->opts.clean_bytes_max;

    while (kc->full_bytes + kc->bare_bytes > max && !list_empty(&kc->full))
        node_forget(kc, container_of(kc->full.next, struct trie_node, lru));
    for (unsigned n_failed = 0; n_failed < EVICTIONS_FAILED_MAX;) {
        if (kc->bare_bytes <= max / 2 || list_empty(&kc->bare))
            break;
        n_failed += !evict_name(kc, container_of(kc->bare.next, struct trie_node, lru));
    }
    pthread_mutex_unlock(&kc->lock);
}

/* The two exchange their places, so nothing has to be allocated. */
void trie_move(struct keycache *kc, struct trie_node *n, struct trie_node *to)
{
    struct trie_node *from_dir = n->parent, *to_dir = to->parent;
    uint8_t *from_name = n->name;
    size_t from_len = n->name_len;

    assert(node_is_dir(n) && node_is_dir(to) && to->n_changes == 0);
    node_count_changes(kc, from_dir, -(int)n->n_changes);
    node_count_changes(kc, to_dir, (int)n->n_changes);
    detach(kc, n);
    detach(kc, to);
    n->name = to->name;
    n->name_len = to->name_len;
    to->name = from_name;
    to->name_len = from_len;
    attach(kc, to_dir, n);
    attach(kc, from_dir, to);
    trie_clear(kc, to, KNOWN_ABSENT);
    kc->reset = ++kc->clock; /* a load under way has the node under its old key */
}

/* --- what others change --- */

void trie_doubt(struct keycache *kc, struct span key, struct ballot version)
{
    struct span rest = key;
    struct trie_node *above = descend(kc, &rest), *n = above;

    if (key_is_internal(key))
        return;
    if (rest.len > 0 && !above->complete && above->n_loads == 0) {
        node_touch(kc, above);
        return;
    }
    if (rest.len > 0 && (n = trie_make(kc, key)) == NULL) {
        trie_clear(kc, above, KNOWN_NOTHING);
        kc->reset = ++kc->clock;
        return;
    }
    if (ballot_is_none(version)) {
        version = VERSION_UNKNOWN;
    } else if (n->known != KNOWN_NOTHING && ballot_cmp(version, n->heard) <= 0) {
        if (!n->is_own) /* a read was faster, but a listing under way may still lack the change */
            node_touch(kc, n);
        return;
    }
    n->heard = ballot_max(n->heard, version);
    node_forget(kc, n);
    node_touch(kc, n);
}

void trie_doubt_all(struct keycache *kc, struct span prefix)
{
    enum knowledge known;
    struct trie_node *n;

    trie_doubt(kc, prefix, BALLOT_NONE);
    n = trie_find(kc, prefix, &known);
    if (n != NULL)
        trie_clear(kc, n, KNOWN_NOTHING);
    kc->reset = ++kc->clock;
}

void trie_init(struct keycache *kc)
{
    list_init(&kc->root.children);
    list_init(&kc->root.lru);
    list_init(&kc->full);
    list_init(&kc->bare);
    kc->clock = 1;
}

void trie_fini(struct keycache *kc)
{
    trie_clear(kc, &kc->root, KNOWN_NOTHING);
}
