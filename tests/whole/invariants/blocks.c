/*
 * blocks.c - a disk that has a record or an index block has all blocks below it, and keeps a leased
 * block. Counting references makes each check independent of the size of the tree.
 */
#include "tests/whole/invariants/changes.h"

#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/proto/encodings/compressed.h"
#include "common/base/minmax.h"
#include "tests/whole/checks/staging.h"
#include "tests/whole/invariants/mirror.h"
#include "tests/whole/report/tally.h"

#define DEFAULT_LEASE_S 60U

struct block_copy {
    bool is_present;
    const struct stored_key *staged_for; /* NULL once something has named it */
    unsigned n_referrers;                /* records and index blocks */
    uint64_t n_syncs;                    /* of the disk, before it was stored */
    uint64_t leased_us;                  /* 0: never */
};

struct stored_block {
    struct hash_link link;
    struct block_ref ref;
    struct buf children;
    bool was_plain, was_compressed; /* on some disk */
    struct block_copy copies[NODES_MAX], images[NODES_MAX];
};

static struct hash_table blocks;
static uint64_t n_syncs[NODES_MAX];

static struct stored_block *block_named(struct block_ref ref)
{
    uint64_t hash = hash_xxh3(span_of(&ref, sizeof(ref)));
    struct stored_block *b;

    for (struct hash_link *at = NULL; (at = hash_table_find(&blocks, hash, at)) != NULL;) {
        b = container_of(at, struct stored_block, link);
        if (memcmp(&b->ref, &ref, sizeof(ref)) == 0)
            return b;
    }
    b = calloc(1, sizeof(*b));
    assert(b != NULL);
    b->ref = ref;
    hash_table_add(&blocks, &b->link, hash);
    return b;
}

static void end_lease(struct block_copy *c)
{
    c->leased_us = 0;
    c->staged_for = NULL;
}

static void set_present(unsigned node, struct stored_block *b, bool is_present)
{
    struct span children = buf_span(&b->children);

    if (b->copies[node].is_present == is_present)
        return;
    REQUIRE(DURABLE, b->copies[node].n_referrers == 0,
            "node%u loses a block of level %u that a record or an index block names", node,
            b->ref.level);
    b->copies[node] = (struct block_copy){is_present, .n_syncs = n_syncs[node]};
    for (unsigned i = 0; i < block_n_refs(children); i++) {
        struct block_copy *child;

        if (block_is_hole(block_ref_at(children, i)))
            continue;
        child = &block_named(block_ref_at(children, i))->copies[node];
        if (!child->is_present)
            violate(DURABLE, "node%u stores an index block without its child %u", node, i);
        if (is_present)
            end_lease(child);
        child->n_referrers = is_present ? child->n_referrers + 1 : child->n_referrers - 1;
    }
}

void observe_block_put(const struct vt_machine *m, const struct block *block)
{
    struct stored_block *b = block_named(block->ref);
    struct cursor sum = cursor_of(span_of(block->ref.sum, sizeof(block->ref.sum)));
    static uint8_t room[BLOCK_LEN_MAX];
    struct block plain = *block;

    (void)block_expand(&plain, room);
    REQUIRE(DURABLE, hash_xxh3(plain.bytes) == cursor_u64(&sum),
            "%s stores a block that does not match its name", m->name);
    *(block_is_compressed(block) ? &b->was_compressed : &b->was_plain) = true;
    if (block->ref.level > 0 && b->children.len == 0)
        buf_add_span(&b->children, block->bytes);
    set_present(node_on(m), b, true);
}

/* Two shards give the plain bytes. */
void observe_shard(struct block_ref ref)
{
    block_named(ref)->was_plain = true;
}

void observe_block_copy(const struct vt_machine *m, const struct block *block)
{
    const struct stored_block *b = block_named(block->ref);

    if (!b->was_compressed || b->was_plain || block_verify_stored(block) < 0)
        return;
    tally_add(TOPIC_WORLD, "compressed blocks that were copied", 1);
    REQUIRE(SELF_REPAIRING, block_is_compressed(block),
            "%s gets a plain copy of a block that was only ever stored compressed", m->name);
}

void observe_block_drop(const struct vt_machine *m, struct block_ref ref)
{
    unsigned node = node_on(m);
    struct stored_block *b = block_named(ref);
    uint64_t leased_us = b->copies[node].leased_us;
    uint64_t lease_s = world.block_lease_s != 0 ? world.block_lease_s : DEFAULT_LEASE_S;
    /* With parity, a full node can free a shard only after the others have. */
    const struct episode *full = world.has_parity ? &world.full : &world.nodes[node].full;

    /* operating.md, A full disk: deleted data is freed "at once if the disk is full". */
    if (leased_us != 0 && !episode_touches(full, leased_us - min_u64(leased_us, FULL_AFTERMATH_US)))
        REQUIRE(SAFE_TO_SHARE, vt_now() >= leased_us + lease_s * VT_S,
                "%s frees a block of level %u that was leased at %.6f s", m->name, ref.level,
                (double)leased_us / 1e6);
    if (b->copies[node].staged_for != NULL && world.block_lease_s != 0)
        staging_note_expiry(b->copies[node].staged_for->name);
    set_present(node, b, false);
}

void observe_block_undo(const struct vt_machine *m, struct block_ref ref, bool is_present)
{
    set_present(node_on(m), block_named(ref), is_present);
}

void observe_sync(const struct vt_machine *m)
{
    n_syncs[node_on(m)]++;
}

bool block_is_synced(unsigned node, struct block_ref ref)
{
    const struct block_copy *c = &block_named(ref)->copies[node];

    return c->is_present && c->n_syncs < n_syncs[node];
}

void blocks_note_lease(unsigned node, struct block_ref ref, uint64_t since_us)
{
    struct block_copy *c = &block_named(ref)->copies[node];

    c->leased_us = max_u64(c->leased_us, since_us);
}

void blocks_note_staged(unsigned node, const struct stored_key *k, struct block_ref ref,
                        uint64_t since_us)
{
    struct block_copy *c = &block_named(ref)->copies[node];

    c->staged_for = c->n_referrers == 0 ? k : NULL;
    if (c->staged_for != NULL)
        blocks_note_lease(node, ref, since_us);
}

void blocks_end_lease(unsigned node, struct block_ref ref)
{
    end_lease(&block_named(ref)->copies[node]);
}

void blocks_note_root(unsigned node, const struct stored_key *k, struct block_ref from,
                      struct block_ref to)
{
    if (!block_is_hole(to)) {
        REQUIRE(DURABLE, block_is_synced(node, to), "node%u stores a record without its blocks: %s",
                node, show_key(k));
        block_named(to)->copies[node].n_referrers++;
    }
    if (!block_is_hole(from))
        block_named(from)->copies[node].n_referrers--;
    /* A single block needs no lease, since it comes with the READ of its record. */
    if (from.level > 0 && mirror.nodes[node].votes && !k->copies[node].is_unreadable)
        blocks_note_lease(node, from, vt_now());
}

void blocks_forget(unsigned node)
{
    for (struct hash_link *at = NULL; (at = hash_table_next(&blocks, at)) != NULL;)
        container_of(at, struct stored_block, link)->copies[node] = (struct block_copy){0};
}

void blocks_take_image(unsigned node)
{
    for (struct hash_link *at = NULL; (at = hash_table_next(&blocks, at)) != NULL;) {
        struct stored_block *b = container_of(at, struct stored_block, link);

        b->images[node] = b->copies[node];
        b->images[node].leased_us = 0;
    }
}

void blocks_revert(unsigned node)
{
    for (struct hash_link *at = NULL; (at = hash_table_next(&blocks, at)) != NULL;) {
        struct stored_block *b = container_of(at, struct stored_block, link);

        b->copies[node] = b->images[node];
    }
}
