/*
 * change.c - applies a call to the trie, as revisions of one or two keys. Whatever is rare, or
 * depends on more than those keys, is left to the cluster.
 */
#include "common/keycache/impl.h"

#include <stdlib.h>

#include "common/client/register/write.h"
#include "common/proto/attrs/ctime.h"
#include "common/proto/attrs/dir_times.h"
#include "common/proto/rename_note.h"
#include "common/proto/trash/stating.h"

#define DEFERRED_MOVE_KEYS_MAX 2048U /* a recall may have to wait for them */

/* A key of the call, as it shows. */
struct operand {
    struct revision next;
    const struct record *cur;
};

static struct need fail(struct write_result *out, int err, const struct record *cur)
{
    out->err = cur == NULL || record_copy(cur, &out->rec) == 0 ? err : -ENOMEM;
    out->certain = true;
    return NEED(NOTHING);
}

static struct need admit(struct keycache *kc, enum deferral deferral)
{
    if (!kc->opts.defers_changes || kc->refusal < 0 || deferral == DEFER_NEVER ||
        (deferral == DEFER_IF_BEHIND && list_empty(&kc->batches)))
        return NEED(CLUSTER);
    return batches_has_room(kc) ? NEED(NOTHING) : NEED(PROGRESS);
}

static struct need find_operand(struct keycache *kc, struct span key, struct operand *out)
{
    enum knowledge known;
    struct trie_node *n = trie_find(kc, key, &known);

    if (delegations_cover(kc, key, FOR_CHANGING) == 0 || calls_are_bypassing(kc, key))
        return NEED(CLUSTER);
    out->cur = node_record(n, known);
    if (out->cur == NULL)
        return NEED_OF(KEY, key);
    out->next = (struct revision){.key = key, .node = n != NULL ? n : trie_make(kc, key)};
    out->next.origin = record_is_live(out->cur) ? out->next.node : NULL;
    return out->next.node != NULL ? NEED(NOTHING) : NEED(CLUSTER);
}

static bool is_plain_file(const struct operand *o)
{
    return o->cur->links.role == LINK_NONE && !key_is_marker(o->next.key) &&
           (!record_is_live(o->cur) || o->cur->rdev != 0);
}

static struct need find_two_files(struct keycache *kc, struct span from, struct span to,
                                  struct operand o[2])
{
    struct need need = find_operand(kc, from, &o[0]);

    if (need.kind == NEED_NOTHING)
        need = find_operand(kc, to, &o[1]);
    if (need.kind == NEED_NOTHING && !(is_plain_file(&o[0]) && is_plain_file(&o[1])))
        return NEED(CLUSTER);
    return need;
}

/* --- revisions --- */

static int64_t now_ns(const struct keycache *kc)
{
    return (int64_t)client_time(kc->opts.client).now_us * 1000;
}

/*
 * A provisional version lies above all that the key has shown, and below any that the cluster can
 * give it next: a new ballot has a higher counter.
 */
static struct record dated(struct keycache *kc, const struct operand *o, struct record rec)
{
    rec.version = o->cur->version;
    rec.version.counter += ballot_is_none(rec.version);
    rec.version.proposer += ++kc->n_revisions;
    rec.n_recent = 0;
    rec.notes = (struct span){0};
    return rec;
}

/* Call once the revision is made. REMOVAL_NONE: the kind follows from that. */
static void state_removal(struct keycache *kc, struct operand *o, const struct authorship *by,
                          enum removal_kind kind)
{
    struct removal *r = &o->next.removal;

    r->kind = kind != REMOVAL_NONE ? kind : removal_kind_of(o->next.key, o->cur, &o->next.rec.rec);
    if (r->kind == REMOVAL_NONE)
        return;
    r->who = by->who;
    r->who.client = client_options(kc->opts.client)->signature;
    r->stamp = stamp_make(max_u64((uint64_t)now_ns(kc) / 1000, 1), kc->n_revisions);
}

static int revise_to(struct keycache *kc, struct operand *o, struct record rec)
{
    rec = dated(kc, o, rec);
    return record_copy(&rec, &o->next.rec);
}

static int revise_to_tombstone(struct keycache *kc, struct operand *o)
{
    return revise_to(kc, o, (struct record){.flags = RECORD_TOMBSTONE});
}

static int revise_attributes(struct keycache *kc, struct operand *o, struct record rec)
{
    struct patch same = {.keep = o->cur->size, .size = o->cur->size};

    return revision_patch(kc, &o->next, dated(kc, o, rec), &same);
}

static int revise_by_draft(struct keycache *kc, struct operand *o, const struct draft *d)
{
    struct extent all = {.length = d->value.len};
    struct patch whole = {.size = d->value.len, .extents = &all, .n_extents = d->value.len > 0};
    struct record rec = d->rec;
    int err;

    if (rec.flags & RECORD_TOMBSTONE)
        return revise_to_tombstone(kc, o);
    if (d->replaces || rec.generation == 0)
        rec.generation = generation_after(rec.generation, keycache_random(kc));
    if (d->same_value)
        return revise_attributes(kc, o, rec);
    if (d->patch == NULL && d->value.len > 0 && (all.source = pinned_of_value(d->value)) == NULL)
        return -ENOMEM;
    err = revision_patch(kc, &o->next, dated(kc, o, rec), d->patch != NULL ? d->patch : &whole);
    pinned_unref(all.source);
    return err;
}

/* Gives `to` the value of `from`. A stored tree must keep its root, from which ETags derive. */
static int revise_to_copy(struct keycache *kc, struct operand *to, const struct operand *from,
                          struct record rec)
{
    const struct trie_node *n = from->next.node;
    bool is_stored_tree = n->stored != NULL && record_is_tree(from->cur) &&
                          record_same_value(&n->stored->rec.rec, from->cur);
    int err = is_stored_tree ? -ENODATA : value_map(n, n->change, &to->next.extents);

    to->next.origin = n;
    return err < 0 ? err : revise_to(kc, to, rec);
}

/*
 * Ends a call whose revisions were made with the result err. o[n - 1] is the key that it reports
 * on. A missing value is that of o[0].
 */
static struct need commit(struct keycache *kc, struct operand *o, unsigned n, int err,
                          struct write_result *out)
{
    struct revision next[2] = {o[0].next, n > 1 ? o[1].next : (struct revision){.keep = 0}};
    struct trie_node *last = next[n - 1].node;
    bool is_loadable = o[0].cur->size <= INLINE_VALUE_MAX;

    out->existed = record_is_live(o[n - 1].cur);
    if (err == 0)
        err = record_copy(&next[n - 1].rec.rec, &out->rec);
    if (err == 0)
        err = batches_revise(kc, next, n);
    revision_fini(&next[0]);
    revision_fini(&next[1]);
    if (err < 0) {
        write_result_fini(out);
        *out = (struct write_result){0};
    }
    if (err == -ENOBUFS || err == -E2BIG)
        return err == -ENOBUFS ? NEED(PROGRESS) : NEED(CLUSTER);
    if (err == -ENODATA)
        return is_loadable ? NEED_OF(KEY, o[0].next.key) : NEED(CLUSTER);
    if (err < 0)
        return fail(out, err, NULL);
    if (record_is_live(&out->rec.rec) && out->rec.rec.size <= INLINE_VALUE_MAX)
        (void)value_join(last, last->change, &out->pinned);
    out->provisional = true;
    return NEED(NOTHING);
}

/* --- writes --- */

/* Removes the older name of a file whose link is not stored. In one batch the two are a rename. */
static struct need unlink_alias(struct keycache *kc, const struct write_args *args,
                                const struct operand *alias, struct write_result *out)
{
    struct operand o[2] = {[1] = *alias};
    struct relink change = {.dropped = alias->cur->links.id};
    struct buf scratch = {0};
    struct record home;
    struct draft d;
    int err;

    if (find_operand(kc, alias->cur->links.home, &o[0]).kind != NEED_NOTHING)
        return NEED(CLUSTER);
    home = *o[0].cur;
    d = write_draft_of(args->key, &home, &scratch);
    err = args->edit(args->ctx, &home, (struct value){0}, &d);
    value_fini(&d.value);
    buf_fini(&scratch);
    if (err < 0 || !(d.rec.flags & RECORD_TOMBSTONE))
        return NEED(CLUSTER);
    err = buf_set(&out->home, o[0].next.key);
    o[0].next.key = buf_span(&out->home); /* the alias is about to go */
    out->n_links_left = 1;
    change.ctime_ns = ctime_next_in_cluster(home.ctime_ns, now_ns(kc));
    out->relinked_ns = change.ctime_ns;
    if (err == 0)
        err = record_relink(&home, change, &scratch);
    if (err == 0)
        err = revise_attributes(kc, &o[0], home);
    if (err == 0)
        err = revise_to_tombstone(kc, &o[1]);
    state_removal(kc, &o[1], &d.by, REMOVAL_DELETED);
    buf_fini(&scratch);
    return commit(kc, o, 2, err, out);
}

static bool is_ordinary_draft(const struct draft *d)
{
    return d->ttl_ms == 0 && d->inherits == NULL && d->value_id == NULL && d->notes->len == 0;
}

static struct need edit_key(struct keycache *kc, const struct write_args *args, struct operand *o,
                            struct write_result *out)
{
    bool has_file =
        args->file == 0 || (record_is_live(o->cur) && record_file_id(o->cur) == args->file);
    struct buf notes = {0};
    struct draft d = write_draft_of(args->key, o->cur, &notes);
    int err = args->edit(args->ctx, o->cur, (struct value){0}, &d);
    struct need need = NEED(CLUSTER); /* which may have a forward for the file */

    if (err < 0 && has_file) {
        need = fail(out, err, o->cur);
    } else if (err >= 0 && is_ordinary_draft(&d)) {
        err = revise_by_draft(kc, o, &d);
        state_removal(kc, o, &d.by, REMOVAL_NONE);
        need = commit(kc, o, 1, err, out);
    }
    value_fini(&d.value);
    buf_fini(&notes);
    return need;
}

struct need change_write(struct keycache *kc, const struct write_args *args,
                         struct write_result *out)
{
    struct need need = admit(kc, args->deferral);
    struct operand o;

    *out = (struct write_result){0};
    if (args->want_value || (args->resume != NULL && write_resume_has_begun(args->resume)))
        return NEED(CLUSTER);
    if (need.kind == NEED_NOTHING)
        need = find_operand(kc, args->key, &o);
    if (need.kind != NEED_NOTHING)
        return need;
    if (record_is_alias(o.cur))
        return unlink_alias(kc, args, &o, out);
    return record_is_home(o.cur) ? NEED(CLUSTER) : edit_key(kc, args, &o, out);
}

/* --- names --- */

struct need change_rename(struct keycache *kc, const struct rename_args *args,
                          struct write_result *out)
{
    struct need need = args->leaves == LEAVES_NOTHING ? admit(kc, args->deferral) : NEED(CLUSTER);
    struct operand o[2];
    struct record next;
    int err;

    *out = (struct write_result){0};
    if (need.kind == NEED_NOTHING)
        need = find_two_files(kc, args->from, args->to, o);
    if (need.kind != NEED_NOTHING)
        return need;
    if (!record_is_live(o[0].cur))
        return fail(out, -ENOENT, NULL);
    next = *o[0].cur;
    next.generation = record_generation(o[0].cur);
    err = args->check != NULL ? args->check(args->ctx, o[0].cur) : 0;
    if (err == 0)
        err = args->edit(args->ctx, o[0].cur, o[1].cur, &next);
    if (err < 0)
        return fail(out, err, o[1].cur);
    err = revise_to_copy(kc, &o[1], &o[0], next);
    if (err == 0)
        err = revise_to_tombstone(kc, &o[0]);
    state_removal(kc, &o[0], &args->by, REMOVAL_RENAMED);
    state_removal(kc, &o[1], &args->by, REMOVAL_NONE);
    return commit(kc, o, 2, err, out);
}

/* Between directories, tokens may decide which name gets the file. */
static bool share_directory(const struct operand o[2])
{
    return o[0].next.node->parent == o[1].next.node->parent;
}

/* As in the cluster, the new name becomes the home, because the older one is often removed next. */
struct need change_link(struct keycache *kc, const struct link_args *args, struct write_result *out)
{
    struct need need = admit(kc, args->deferral);
    struct buf ids = {0};
    struct operand o[2];
    struct alias alias;
    struct record home;
    int err;

    *out = (struct write_result){0};
    if (need.kind == NEED_NOTHING)
        need = find_two_files(kc, args->from, args->to, o);
    if (need.kind != NEED_NOTHING)
        return need;
    home = *o[0].cur;
    if (!record_is_live(&home) || (args->file != 0 && record_file_id(&home) != args->file) ||
        !share_directory(o))
        return NEED(CLUSTER);
    if (record_is_live(o[1].cur))
        return fail(out, -EEXIST, o[1].cur);
    alias = (struct alias){home.rdev, keycache_random(kc), keycache_random(kc), args->to};
    home.generation = record_generation(&home);
    home.links = (struct links){.role = LINK_HOME, .group = alias.group};
    home.ctime_ns =
        args->ctime_ns != 0 ? args->ctime_ns : ctime_next_in_cluster(home.ctime_ns, now_ns(kc));
    err = record_relink(&home, (struct relink){.added = alias.id}, &ids);
    if (err == 0)
        err = revise_to_copy(kc, &o[1], &o[0], home);
    if (err == 0)
        err = revise_to(kc, &o[0], record_as_alias(o[0].cur, &alias));
    buf_fini(&ids);
    return commit(kc, o, 2, err, out);
}

/* --- directories --- */

/*
 * Counts the keys at and below the node. False: some are unknown, have hard links, which may lead
 * into another mount's delegation, are more than `room` bytes longer than its, or are too many.
 */
static bool count_movable(const struct trie_node *n, size_t room, size_t *n_keys)
{
    const struct record *rec = node_record(n, n->known);

    if (rec != NULL ? rec->links.role != LINK_NONE
                    : n->known != KNOWN_ENTRY || n->entry->group != 0)
        return false;
    if ((node_is_dir(n) && !n->complete) || ++*n_keys > DEFERRED_MOVE_KEYS_MAX)
        return false;
    for (struct list *l = n->children.next; l != &n->children; l = l->next) {
        const struct trie_node *child = container_of(l, struct trie_node, sibling);

        if (child->name_len > room || !count_movable(child, room - child->name_len, n_keys))
            return false;
    }
    return true;
}

static bool is_empty(const struct trie_node *n)
{
    if (n->known != KNOWN_ABSENT || (node_is_dir(n) && !n->complete))
        return false;
    for (struct list *l = n->children.next; l != &n->children; l = l->next) {
        if (!is_empty(container_of(l, struct trie_node, sibling)))
            return false;
    }
    return true;
}

/* An alias has the key of its home, which must not change under it. */
static bool has_unstored_links(const struct keycache *kc)
{
    for (struct list *b = kc->batches.next; b != &kc->batches; b = b->next) {
        const struct list *changes = &container_of(b, struct change_batch, link)->changes;

        for (struct list *l = changes->next; l != changes; l = l->next) {
            if (record_is_alias(&container_of(l, struct change, link)->rec.rec))
                return true;
        }
    }
    return false;
}

static struct dir_rename *dir_rename_new(const struct move_args *args, uint64_t number)
{
    struct dir_rename *m = calloc(1, sizeof(*m));

    if (m == NULL)
        return NULL;
    list_init(&m->link);
    if (buf_set(&m->from, args->from) < 0 || buf_set(&m->to, args->to) < 0) {
        dir_rename_free(m);
        return NULL;
    }
    m->args = (struct move_args){.from = buf_span(&m->from),
                                 .to = buf_span(&m->to),
                                 .number = number,
                                 .exempt = true,
                                 .by = args->by,
                                 .ctime_ns = args->ctime_ns};
    return m;
}

struct need change_move(struct keycache *kc, const struct move_args *args)
{
    struct need need =
        args->successor == SUCCESSOR_NONE ? admit(kc, args->deferral) : NEED(CLUSTER);
    struct write_result res = {0};
    struct operand from, to;
    struct dir_rename *m;
    struct record marker;
    size_t n_keys = 0;

    if (need.kind == NEED_NOTHING)
        need = find_operand(kc, args->from, &from);
    if (need.kind == NEED_NOTHING)
        need = find_operand(kc, args->to, &to);
    if (need.kind != NEED_NOTHING)
        return need;
    if (to.next.node->n_changes > 0 || has_unstored_links(kc) ||
        moves_in_the_way(kc, args->from) != 0 || moves_in_the_way(kc, args->to) != 0)
        return NEED(PROGRESS);
    marker = *from.cur;
    if (!record_is_live(&marker) || marker.rdev == 0 || marker.rdev != args->number ||
        !is_empty(to.next.node) ||
        !count_movable(from.next.node, KEY_LEN_MAX - args->to.len, &n_keys))
        return NEED(CLUSTER);
    m = dir_rename_new(args, marker.rdev);
    if (m == NULL || batches_move(kc, m, n_keys) < 0) {
        dir_rename_free(m);
        return NEED(CLUSTER);
    }
    /* The target is not sealed, so the previous holder's last mkdir may still turn up there. */
    m->args.noreplace = client_options(kc->opts.client)->seals == NULL;
    trie_move(kc, from.next.node, to.next.node);
    /* The move stores this time too, so it may be lost here. */
    marker.ctime_ns = dir_ctime_next(marker.mtime_ns, marker.ctime_ns, args->ctime_ns);
    from.next.key = args->to;
    (void)commit(kc, &from, 1, revise_attributes(kc, &from, marker), &res);
    write_result_fini(&res);
    return NEED(NOTHING);
}
