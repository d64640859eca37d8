/* handover.c - one round of READs to the replicas of both rings, and what follows from it. */
#include "node/repair/handover.h"

#include <assert.h>
#include <stdlib.h>

/* --- the decision ----------------------------------------------------------------------------- */

struct holders {
    unsigned n_old, n_new;
};

enum match { MATCH_ANY, MATCH_SILENT, MATCH_EQUAL, MATCH_AT_LEAST };

static bool matches(const struct handover_replica *r, enum match match, struct ballot version)
{
    if (match == MATCH_ANY || !r->is_heard)
        return match == MATCH_ANY || match == MATCH_SILENT;
    if (match == MATCH_EQUAL)
        return ballot_cmp(r->version, version) == 0;
    return match == MATCH_AT_LEAST && ballot_cmp(r->version, version) >= 0;
}

static struct holders count(const struct handover_replica *all, unsigned n, enum match match,
                            struct ballot version)
{
    struct holders h = {0};

    for (const struct handover_replica *r = all; r < all + n; r++) {
        h.n_old += r->is_old && matches(r, match, version);
        h.n_new += r->is_new && matches(r, match, version);
    }
    return h;
}

static bool is_majority(unsigned n, unsigned of)
{
    return 2 * n > of;
}

bool handover_is_safe(const struct handover_replica *all, unsigned n, unsigned self, uint32_t epoch)
{
    struct holders total = count(all, n, MATCH_ANY, BALLOT_NONE);
    struct holders silent = count(all, n, MATCH_SILENT, BALLOT_NONE);
    struct ballot bound = BALLOT_NONE; /* nothing above it was chosen in an earlier epoch */

    assert(self < n);
    if (!is_majority(total.n_old - silent.n_old, total.n_old))
        return false;
    for (const struct handover_replica *r = all; r < all + n; r++) {
        struct holders equal, at_least;

        if (!r->is_heard || ballot_is_none(r->version))
            continue;
        equal = count(all, n, MATCH_EQUAL, r->version);
        at_least = count(all, n, MATCH_AT_LEAST, r->version);
        if (r->is_old && is_majority(at_least.n_old + silent.n_old, total.n_old))
            bound = ballot_max(bound, r->version);
        /* A minority of the old ring must not become a majority of the new one. */
        if (r->version.epoch < epoch && !is_majority(equal.n_old, total.n_old) &&
            is_majority(equal.n_new + silent.n_new, total.n_new))
            return false;
    }
    /* Any write of this epoch builds on all that was chosen before. */
    if (bound.epoch == epoch)
        bound = (struct ballot){.epoch = epoch};
    return is_majority(count(all, n, MATCH_AT_LEAST, bound).n_new, total.n_new) &&
           (all[self].is_old || matches(&all[self], MATCH_AT_LEAST, bound));
}

/* --- the round -------------------------------------------------------------------------------- */

struct asked {
    struct handover *handover;
    struct op *op;
    uint64_t incarnation, newest; /* by its own response, and by the others */
};

struct handover {
    const struct repair_part *part;
    uint32_t epoch;
    handover_done_fn *done;
    void *arg;
    unsigned n, n_awaited;
    unsigned *nodes; /* these three have n entries */
    struct asked *asked;
    struct handover_replica *replicas;
};

static void handover_free(struct handover *h)
{
    free(h->nodes);
    free(h->asked);
    free(h->replicas);
    free(h);
}

static void finish(struct handover *h)
{
    handover_done_fn *done = h->done;
    void *arg = h->arg;
    unsigned self = 0;
    bool is_safe;

    for (unsigned i = 0; i < h->n; i++) {
        h->replicas[i].is_heard &= h->asked[i].incarnation >= h->asked[i].newest;
        if (h->nodes[i] == h->part->opts->self)
            self = i;
    }
    is_safe = h->nodes[self] == h->part->opts->self &&
              handover_is_safe(h->replicas, h->n, self, h->epoch);
    handover_free(h);
    done(arg, is_safe);
}

static void on_response(void *arg, struct ask_result *res)
{
    struct asked *a = arg;
    struct handover *h = a->handover;

    a->op = NULL;
    if (res->err == 0) {
        a->incarnation = res->answer->incarnation;
        h->replicas[a - h->asked].is_heard = true;
        h->replicas[a - h->asked].version = res->answer->record.version;
    }
    for (unsigned i = 0; res->err == 0 && i < h->n; i++) {
        uint64_t known;

        if (answer_find_known(res->answer, h->nodes[i], &known))
            h->asked[i].newest = max_u64(h->asked[i].newest, known);
    }
    if (--h->n_awaited == 0)
        finish(h);
}

struct handover *handover_check(const struct repair_part *part, const struct layout *l,
                                struct span key, handover_done_fn *done, void *arg)
{
    struct message m = {.kind = MSG_READ, .key = key};
    struct ask_args args = {.m = &m, .layout = l, .timeout_ms = REPAIR_TIMEOUT_MS};
    struct handover *h = calloc(1, sizeof(*h));

    assert(l->next != NULL);
    if (h == NULL)
        return NULL;
    *h = (struct handover){.part = part, .epoch = l->epoch, .done = done, .arg = arg};
    h->nodes = calloc(layout_replicas_max(l), sizeof(*h->nodes));
    h->asked = calloc(layout_replicas_max(l), sizeof(*h->asked));
    h->replicas = calloc(layout_replicas_max(l), sizeof(*h->replicas));
    if (h->nodes != NULL && h->asked != NULL && h->replicas != NULL)
        h->n = layout_replicas(l, key, h->nodes);
    for (unsigned i = 0; i < h->n; i++) {
        args.node = h->nodes[i];
        h->replicas[i].is_old = ring_is_replica(l->ring, key, args.node);
        h->replicas[i].is_new = ring_is_replica(l->next, key, args.node);
        h->asked[i].handover = h;
        if (health_up(client_health(part->opts->client), args.node))
            h->asked[i].op = client_ask(part->opts->client, &args, on_response, &h->asked[i]);
        h->n_awaited += h->asked[i].op != NULL;
    }
    if (h->n_awaited > 0)
        return h;
    handover_free(h);
    return NULL;
}

void handover_cancel(struct handover *h)
{
    for (unsigned i = 0; i < h->n; i++)
        op_cancel(h->asked[i].op);
}
