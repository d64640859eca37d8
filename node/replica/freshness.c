/*
 * freshness.c - the replica's exchange of marks (marks.h) in HELLO, and whether it may serve.
 *
 *   CHECKING --> FRESH      every peer has confirmed this start, or cannot be asked
 *       '----------'--> REVERTED, until the replica is opened again and recovers
 *
 * A copy of a store may run beside the real node. So a process neither tells its marks nor takes a
 * new incarnation until a peer has reached it, which shows that it has the member's address.
 */
#include <string.h>

#include "common/base/log.h"
#include "common/client/round/prober.h"
#include "node/replica/epoch.h"
#include "node/replica/replica_impl.h"

#define SAVE_PERIOD_US 1000000U
#define REACH_WAIT_US 2500000U /* in a small cluster, every peer sends a HELLO within this */

/* Only peers that share keys could restore a reverted store. */
static bool is_witness(const struct replica *r, const struct layout *l, unsigned node)
{
    return node != r->opts.self && layout_is_member(l, node) && layout_is_member(l, r->opts.self) &&
           layout_shares(l, r->opts.self, node);
}

static void end_check_if_done(struct replica *r)
{
    const struct layout *l = replica_layout(r);
    enum freshness checking = FRESHNESS_CHECKING;

    if (replica_freshness(r) != FRESHNESS_CHECKING)
        return;
    for (unsigned i = 0; i < l->n_nodes; i++)
        if (is_witness(r, l, i) && !marks_are_checked(r->marks, l->nodes[i].id))
            return;
    (void)atomic_compare_exchange_strong(&r->freshness, &checking, FRESHNESS_FRESH);
}

int freshness_open(struct replica *r, struct err *err)
{
    int ret = marks_open(r->opts.store, &r->marks);

    if (ret == 0 && r->opts.origin != ORIGIN_AS_STORED)
        ret = marks_set_reverted(r->marks, r->opts.origin == ORIGIN_REVERTED);
    return ret < 0 ? err_set(err, ret, "cannot read or write the marks: %s", strerror(-ret)) : 0;
}

/* A recovering store needs no check: it compares its marks before it may announce. */
void freshness_begin(struct replica *r)
{
    r->opened_us = replica_now_us(r);
    r->freshness = r->opts.probes && !replica_recovering(r) ? FRESHNESS_CHECKING : FRESHNESS_FRESH;
    end_check_if_done(r);
}

enum freshness replica_freshness(const struct replica *r)
{
    return atomic_load(&r->freshness);
}

bool replica_was_reverted(const struct replica *r)
{
    return marks_reverted(r->marks);
}

/* --- as a witness ----------------------------------------------------------------------------- */

int freshness_on_hello(struct replica *r, const struct layout *l, const struct message *hello)
{
    if (!atomic_exchange(&r->reached, true) && replica_freshness(r) != FRESHNESS_FRESH)
        epoch_notify(r, LAYOUT_REACHED);
    if (!(hello->flags & MSG_MARK) ||
        hello->incarnation != incarnations_whole(r->incarnations, hello->node))
        return 0;
    return marks_remember(r->marks, l->nodes[hello->node].id, hello->incarnation, hello->mark);
}

uint64_t freshness_remembered(const struct replica *r, const struct layout *l, unsigned node)
{
    return marks_remembered(r->marks, l->nodes[node].id, incarnations_whole(r->incarnations, node));
}

/* --- about this store ------------------------------------------------------------------------- */

void replica_fill_hello(struct replica *r, unsigned node, struct message *hello)
{
    const struct layout *l = replica_layout(r);

    hello->incarnation = replica_incarnation(r);
    hello->recovering = replica_state(r);
    if (hello->recovering == NODE_WHOLE && r->reached && is_witness(r, l, node))
        hello->mark = marks_to_tell(r->marks, l->nodes[node].id);
    if (hello->mark != 0)
        hello->flags |= MSG_MARK;
}

/* False unless the response has a mark, and that is of an incarnation of this store. */
static bool find_mark(const struct replica *r, const struct answer *hello, uint64_t *out)
{
    uint64_t known;

    return answer_find_known(hello, r->opts.self | KNOWN_WHOLE, &known) &&
           (known == replica_incarnation(r) || known == incarnations_of_data(r->incarnations)) &&
           answer_find_known(hello, r->opts.self | KNOWN_MARK, out);
}

static bool is_known_to_be_old(const struct replica *r)
{
    return replica_superseded(r) ||
           (replica_recovering(r) &&
            (replica_was_reverted(r) || r->opts.origin == ORIGIN_REINSTATED));
}

static void note_reverted(struct replica *r, const char *witness)
{
    if (atomic_exchange(&r->freshness, FRESHNESS_REVERTED) != FRESHNESS_REVERTED)
        log_event(EVENT_REVERTED,
                  "witness=%s reason=\"the store is older than this peer has seen it\" "
                  "effect=\"it recovers once a peer reaches it\" remedy=\"none, unless most nodes "
                  "were put back: then restart all with --reinstate\"",
                  log_text(witness));
}

static void reopen_if_reverted(struct replica *r)
{
    struct rejoin how = {membership_layout(r->opts.membership), r->opts.self, true,
                         ORIGIN_REVERTED};

    if (replica_freshness(r) == FRESHNESS_REVERTED && r->reached && r->opts.on_rejoin != NULL)
        r->opts.on_rejoin(r->opts.on_rejoin_arg, &how);
}

/* True if a start need not wait any longer for this peer to confirm it. */
static bool cannot_be_told(const struct replica *r, const struct layout *l, unsigned node)
{
    return !is_witness(r, l, node) ||
           (!r->reached && replica_now_us(r) > r->opened_us + REACH_WAIT_US);
}

void replica_check_mark(struct replica *r, unsigned node, const struct answer *hello)
{
    const struct layout *l = replica_layout(r);
    uint64_t remembered = 0;
    bool has_mark = hello != NULL && !is_known_to_be_old(r) && find_mark(r, hello, &remembered);

    if (node != r->opts.self && layout_is_member(l, node)) {
        const char *id = l->nodes[node].id;

        if (has_mark && marks_compare(r->marks, id, remembered) == MARK_REVERTED)
            note_reverted(r, id);
        else if (!has_mark || cannot_be_told(r, l, node))
            marks_give_up(r->marks, id);
    }
    reopen_if_reverted(r);
    end_check_if_done(r);
}

int replica_save_marks(struct replica *r, bool *has_news, struct bg_step *step)
{
    const struct layout *l = replica_layout(r);
    int err = marks_save(r->marks); /* the next step tries again */

    end_check_if_done(r);
    *has_news = false;
    for (unsigned i = 0; i < l->n_nodes && replica_votes(r) && r->reached; i++)
        *has_news |= is_witness(r, l, i) && marks_to_tell(r->marks, l->nodes[i].id) != 0;
    step->n_done += err == 0;
    step->pause_us = prober_idle_interval_us(l, SAVE_PERIOD_US);
    return err;
}
