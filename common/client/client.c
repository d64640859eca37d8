/*
 * client.c - puts the layers together. The three tables are all the calls that lead from a layer to
 * one above it.
 */
#include "common/client/client.h"

#include <assert.h>
#include <stdlib.h>

#include "common/client/blocks/lease.h"
#include "common/client/blocks/tree.h"
#include "common/client/link/link_impl.h"
#include "common/client/listing/listing.h"
#include "common/client/move/check.h"
#include "common/client/names/inherit.h"
#include "common/client/names/known_dirs.h"
#include "common/client/names/parents.h"

static const struct round_hooks round_hooks = {
    .delivery_begin = delivery_begin,
    .delivery_continues = delivery_continues,
    .delivery_is_deferred = delivery_is_deferred,
    .delivery_moved = delivery_moved,
    .delivery_detach = delivery_detach,
    .delivery_free = delivery_free,
    .tree_unpack_chunk = tree_unpack_chunk,
};

static const struct block_hooks block_hooks = {
    .fetch_flat = fetch_flat,
    .background_mend = background_mend,
};

static const struct register_hooks register_hooks = {
    .read_resolve_intent = read_resolve_intent,
    .read_follow_forward = read_follow_forward,
    .write_resolve_intent = write_resolve_intent,
    .write_intent_chosen = write_intent_chosen,
    .receipts_confirm = receipts_confirm,
    .read_seek_home = read_seek_home,
    .read_follow_alias = read_follow_alias,
    .read_ask_to_reclaim = read_ask_to_reclaim,
    .read_children = read_children,
    .write_inherit = write_inherit,
    .write_has_parents = write_has_parents,
    .parents_keep_tombstone = parents_keep_tombstone,
    .client_read = client_read,
    .check_moves = client_check_moves,
};

struct layers {
    struct client client;
    struct blocks blocks;
    struct registers registers;
    /* Those of the options' tables that the caller did not give: */
    struct tree_cache *cache;
    struct outcomes *outcomes;
    struct known_dirs *known_dirs;
};

int client_new(const struct client_opts *opts, struct client **out)
{
    struct layers *layers = calloc(1, sizeof(*layers));
    struct client *c;

    assert(opts->proposer != 0 && opts->proposer != BALLOT_PROPOSER_MAX);
    assert(opts->reservations == NULL || (opts->proposer & BALLOT_STEP_MAX) == 0);
    if (layers == NULL)
        return -ENOMEM;
    c = &layers->client;
    *c = (struct client){.opts = *opts,
                         .rng = opts->seed,
                         .hooks = &round_hooks,
                         .blocks = &layers->blocks,
                         .registers = &layers->registers};
    list_init(&c->waiting);
    list_init(&c->background);
    pacer_init(&c->pacer);

    layers->blocks = (struct blocks){.hooks = &block_hooks, .renewer = renewer_new(c)};
    deliveries_init(&layers->blocks.deliveries, c);
    compressions_init(&layers->blocks.compressions);

    layers->registers.hooks = &register_hooks;
    turns_init(&layers->registers.turns);
    background_init(&layers->registers.background);

    if (opts->cache == NULL)
        c->opts.cache = layers->cache = tree_cache_new();
    if (opts->outcomes == NULL)
        c->opts.outcomes = layers->outcomes = outcomes_new();
    if (opts->known_dirs == NULL)
        c->opts.known_dirs = layers->known_dirs = known_dirs_new();
    if (layers->blocks.renewer == NULL || c->opts.cache == NULL || c->opts.outcomes == NULL ||
        c->opts.known_dirs == NULL) {
        client_free(c);
        return -ENOMEM;
    }
    *out = c;
    return 0;
}

bool client_has_requests(const struct client *c)
{
    return c->n_rounds > 0;
}

void client_stop_background(struct client *c)
{
    c->stopped = true;
    jobs_stop_background(c);
    renewer_stop(c->blocks->renewer);
    deliveries_stop(c);
    background_stop(c);
    pacer_stop(c);
}

void client_free(struct client *c)
{
    struct layers *layers = (struct layers *)c;

    if (c == NULL)
        return;
    assert(c->n_ops == 0 && c->n_rounds == 0);
    renewer_unref(layers->blocks.renewer);
    tree_cache_free(layers->cache);
    outcomes_free(layers->outcomes);
    known_dirs_free(layers->known_dirs);
    free(layers);
}
