/* view.c - answers reads and listings from the trie, in which a change hides what is stored. */
#include "common/keycache/impl.h"

#include "common/proto/rename_note.h"

enum existence { ABSENT, LIVE, UNKNOWN };

/* Describes the node's own key. *out gets no key. */
static enum existence describe(const struct trie_node *n, struct entry *out)
{
    const struct record *rec = node_record(n, n->known);

    if (rec == NULL && n->known == KNOWN_ENTRY) {
        *out = *n->entry;
        return LIVE;
    }
    if (rec == NULL || rec->links.role != LINK_NONE)
        return UNKNOWN;
    entry_of_record(out, (struct span){0}, rec);
    return record_is_live(rec) ? LIVE : ABSENT;
}

/* Finds a live key below the node, and appends the rest of it. */
static enum existence find_below(struct keycache *kc, struct trie_node *n, struct buf *key,
                                 struct entry *out)
{
    enum existence found = n->complete || !node_is_dir(n) ? ABSENT : UNKNOWN;
    size_t len = key->len;

    for (struct list *l = n->children.next; l != &n->children; l = l->next) {
        struct trie_node *child = container_of(l, struct trie_node, sibling);
        enum existence own = describe(child, out), below = ABSENT;

        buf_add_span(key, node_name(child));
        if (own == LIVE || (below = find_below(kc, child, key, out)) == LIVE) {
            node_use(kc, child);
            return LIVE;
        }
        key->len = len;
        found = own == UNKNOWN || below == UNKNOWN ? UNKNOWN : found;
    }
    return found;
}

/* Finds a key that proves a directory: its marker, or any below if it is known to have none. */
static enum existence find_witness(struct keycache *kc, struct trie_node *dir, struct buf *key,
                                   struct entry *out)
{
    enum existence marker = describe(dir, out);

    return marker != ABSENT ? marker : find_below(kc, dir, key, out);
}

/* --- reading --- */

static enum existence peek(struct keycache *kc, struct span key, struct read_result *out)
{
    enum existence found;
    enum knowledge known;
    struct trie_node *dir;

    buf_add_span(&out->child_key, key);
    buf_u8(&out->child_key, '/');
    if (out->child_key.err < 0)
        return UNKNOWN;
    dir = trie_find(kc, buf_span(&out->child_key), &known);
    if (dir == NULL)
        return known == KNOWN_ABSENT ? ABSENT : UNKNOWN;
    found = find_witness(kc, dir, &out->child_key, &out->child);
    out->has_child = found == LIVE;
    out->child.key = buf_span(&out->child_key);
    return out->child_key.err < 0 ? UNKNOWN : found;
}

static int read_value(const struct trie_node *n, const struct read_args *args,
                      struct read_result *out)
{
    struct value bytes;
    bool may_patch = args->accepts_patched && n->change != NULL;
    bool prefers_patch = may_patch && args->length == 0 && record_is_tree(&n->change->rec.rec);
    int err = prefers_patch ? -ENODATA : value_join(n, n->change, &out->pinned);

    if (err == -ENODATA && may_patch)
        err = value_pin(n, n->change, &out->pinned);
    if (err == 0 && args->length > 0 && pinned_bytes(out->pinned, &bytes))
        out->value = value_ref(bytes);
    return err;
}

static struct need read_key(struct keycache *kc, const struct read_args *args,
                            struct read_result *out)
{
    enum knowledge known;
    struct trie_node *n = trie_find(kc, args->key, &known);
    const struct record *rec = node_record(n, known);

    if (rec != NULL && record_is_alias(rec)) { /* its home is in the same batch */
        out->link_id = rec->links.id;
        if (buf_set(&out->home, rec->links.home) < 0)
            return NEED(CLUSTER);
        n = trie_find(kc, rec->links.home, &known);
        rec = node_record(n, known);
    }
    if (rec == NULL || (args->peek && peek(kc, args->key, out) == UNKNOWN))
        return NEED_OF(KEY, args->key);
    /* Only the cluster has the forwards. */
    if (args->file != 0 && !(record_is_live(rec) && record_file_id(rec) == args->file))
        return NEED(CLUSTER);
    /* Without write-behind, only the cluster may say that a name is taken. */
    if (!kc->opts.defers_changes && args->peek && (record_is_live(rec) || out->has_child))
        return NEED(CLUSTER);
    if (args->want_value && record_is_live(rec) && read_value(n, args, out) < 0)
        return rec->size <= CACHED_VALUE_MAX ? NEED_OF(KEY, args->key) : NEED(CLUSTER);
    return record_copy(rec, &out->rec) == 0 ? NEED(NOTHING) : NEED(CLUSTER);
}

bool view_may_answer(const struct keycache *kc, const struct read_args *args)
{
    return ballot_is_none(args->pin) && args->caching != CACHE_NEVER &&
           (kc->opts.defers_changes || args->caching == CACHE_ALWAYS);
}

/* Outside the delegations, the cache has nothing to say but the mount's own unstored changes. */
static bool may_trust(struct keycache *kc, const struct read_args *args)
{
    uint8_t marker[KEY_LEN_MAX + 1];

    if (!kc->opts.defers_changes || delegations_cover(kc, args->key, FOR_READING) != 0 ||
        keycache_has_changes(kc, args->key, false))
        return true;
    if (!args->peek || args->key.len > KEY_LEN_MAX)
        return false;
    memcpy(marker, args->key.data, args->key.len);
    marker[args->key.len] = '/';
    return keycache_has_changes(kc, span_of(marker, args->key.len + 1), false);
}

struct need view_read(struct keycache *kc, const struct read_args *args, struct read_result *out)
{
    struct need need = NEED(CLUSTER);

    *out = (struct read_result){.followed = kc->live, .cached = true};
    if (view_may_answer(kc, args) && may_trust(kc, args) && !calls_are_moving(kc, args->key, false))
        need = read_key(kc, args, out);
    if (need.kind != NEED_NOTHING) {
        read_result_fini(out);
        *out = (struct read_result){0};
    }
    return need;
}

/* --- listing --- */

struct walk {
    struct keycache *kc;
    const struct list_args *args;
    struct list_result *page;
    struct buf key; /* of the node that is visited */
};

/* Skips the children before start_after, if that names one. w->key is that of the sorted dir. */
static struct list *first_to_visit(const struct walk *w, struct trie_node *dir)
{
    struct span after = w->args->start_after;
    struct trie_node *child = NULL;

    if (after.len > w->key.len && span_has_prefix(after, buf_span(&w->key)))
        child = trie_child(w->kc, dir, span_of(after.data + w->key.len, after.len - w->key.len));
    return child != NULL ? &child->sibling : dir->children.next;
}

/* These return false to end the walk: the page is full, or the next entry is not known. */

static bool add_entry(struct walk *w, enum existence found, struct entry *e, size_t name_len)
{
    if (found != LIVE)
        return found == ABSENT;
    if (w->page->n == w->args->limit)
        return false;
    e->key = buf_span(&w->key);
    entry_encode(&w->page->entries, e);
    buf_set(&w->page->next, span_of(w->key.data, name_len));
    w->page->n++;
    return true;
}

static bool visit(struct walk *w, struct trie_node *n)
{
    size_t len = w->key.len;
    struct span key = buf_span(&w->key), after = w->args->start_after;
    bool is_due = len > 0 && span_cmp(key, after) > 0;
    struct entry e = {0};

    if (w->args->delimiter && node_is_dir(n) && len > w->args->prefix.len) {
        enum existence found = is_due ? find_witness(w->kc, n, &w->key, &e) : ABSENT;

        e.prefix_len = (uint32_t)len;
        return add_entry(w, found, &e, len);
    }
    if (is_due && !add_entry(w, describe(n, &e), &e, len))
        return false;
    if (!node_is_dir(n) || (!is_due && !span_has_prefix(after, key)))
        return true;
    if (!n->complete || trie_sort(n) < 0)
        return false;
    for (struct list *l = first_to_visit(w, n); l != &n->children; l = l->next) {
        struct trie_node *child = container_of(l, struct trie_node, sibling);

        node_use(w->kc, child);
        w->key.len = len;
        buf_add_span(&w->key, node_name(child));
        if (w->key.err < 0 || !visit(w, child))
            return false;
    }
    return true;
}

struct need view_list(struct keycache *kc, const struct list_args *args, struct list_result *out)
{
    struct walk w = {.kc = kc, .args = args, .page = out};
    enum knowledge known;
    struct trie_node *dir;
    bool usable;

    *out = (struct list_result){.followed = kc->live};
    if (!(args->accepts_cached || delegations_cover(kc, args->prefix, FOR_READING) != 0) ||
        (args->prefix.len > 0 && !key_is_marker(args->prefix)) ||
        calls_are_moving(kc, args->prefix, true))
        return NEED(CLUSTER);
    dir = trie_find(kc, args->prefix, &known);
    /* A lookup has asked the cluster, and may have found the directory before the feed. */
    if (dir == NULL && known == KNOWN_ABSENT && kc->opts.defers_changes &&
        delegations_cover(kc, args->prefix, FOR_READING) == 0)
        return NEED(CLUSTER);
    if (dir == NULL)
        return known == KNOWN_ABSENT ? NEED(NOTHING) : NEED_OF(LISTING, args->prefix);
    buf_add_span(&w.key, args->prefix);
    out->more = w.key.err < 0 || !visit(&w, dir);
    /* Who lists all keys often needs only the first. */
    usable =
        !out->more || out->n == args->limit || (out->n > 0 && args->may_pause && !args->delimiter);
    usable = usable && w.key.err == 0 && out->entries.err == 0 && out->next.err == 0;
    buf_fini(&w.key);
    if (usable)
        return NEED(NOTHING);
    list_result_fini(out);
    *out = (struct list_result){0};
    return NEED_OF(LISTING, args->prefix);
}
