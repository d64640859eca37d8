/*
 * rename.c - plans a RENAME. The old name is the transaction's first source, and the new one its
 * target. If either is an alias, its home is a further source, so that the link id changes in the
 * same step: an alias that moves gets a new id, and one that is replaced loses its own.
 *
 * A name that holds a home first becomes an alias. So does the target of an exchange, because an
 * intent has room for an alias, but not for a value.
 */
#include "common/client/link/naming.h"

#include "common/proto/attrs/ctime.h"

/* A file as the caller's callbacks last accepted it. */
struct accepted {
    uint64_t state; /* record_state_id() */
    struct ballot version;
};

struct renaming {
    struct naming naming;
    const struct rename_args *args;
    uint32_t n_links_left; /* to the target's file, by its claimed home */
    struct transaction txn;
    /* The aliases at the two names, and what they become. Id 0: there is none. */
    struct alias from, to;
    struct alias from_moved, to_moved;
    struct accepted source, target;
};

static bool is_as_planned(const struct record *cur, const struct alias *a)
{
    return a->id != 0 ? record_is_alias_of(cur, a) : cur->links.role == LINK_NONE;
}

/* --- the caller's conditions ------------------------------------------------------------------ */

/* Evictions and claims give a file new versions, which must not fail a condition on the old one. */
static struct record as_accepted(const struct accepted *a, const struct record *file)
{
    struct record shown = *file;

    if (record_is_live(file) && !ballot_is_none(a->version) && record_state_id(file) == a->state)
        shown.version = a->version;
    return shown;
}

static struct accepted accepted_of(const struct record *shown)
{
    return (struct accepted){record_state_id(shown), shown->version};
}

static int check_source(struct renaming *r, const struct record *source)
{
    struct record shown = as_accepted(&r->source, source);
    int err;

    if (!record_is_live(source))
        return -ENOENT;
    err = r->args->check != NULL ? r->args->check(r->args->ctx, &shown) : 0;
    if (err == 0)
        r->source = accepted_of(&shown);
    return err;
}

static int edit_target(struct renaming *r, const struct record *source, const struct record *target,
                       struct record *next)
{
    struct record moved = as_accepted(&r->source, source), shown = as_accepted(&r->target, target);
    int err;

    *next = *source;
    err = r->args->edit(r->args->ctx, &moved, &shown, next);
    if (err == 0)
        r->target = accepted_of(&shown);
    return err;
}

/* --- the transaction -------------------------------------------------------------------------- */

static int claim_name(struct renaming *r, const struct record *cur, struct effect *effect)
{
    if (r->args->leaves == LEAVES_REMNANT)
        *effect = (struct effect){.kind = EFFECT_REMNANT, .remnant = r->args->remnant};
    else if (r->args->leaves == LEAVES_TARGET)
        *effect = (struct effect){.kind = EFFECT_ALIAS, .alias = r->to_moved};
    if (!is_as_planned(cur, &r->from))
        return LINKS_CHANGED;
    return r->from.id != 0 ? 0 : check_source(r, cur);
}

static int claim(void *ctx, unsigned i, const struct record *cur, struct record *next,
                 struct effect *effect)
{
    struct renaming *r = ctx;
    bool of_from = i == 1 && r->from.id != 0;
    const struct alias *old = of_from ? &r->from : &r->to;
    int64_t now_ns = link_now_ns(r->naming.job.op.c);
    struct change_time at = {of_from ? r->args->ctime_ns : now_ns, now_ns};

    (void)next;
    if (i == 0)
        return claim_name(r, cur, effect);
    if (!record_has_link(cur, old->group, old->id))
        return LINKS_CHANGED;
    *effect = (struct effect){
        .kind = EFFECT_RELINK,
        .relink = {.dropped = old->id, .added = of_from ? r->from_moved.id : r->to_moved.id}};
    if (at.own_ns != 0)
        effect->relink.ctime_ns = ctime_next(cur->ctime_ns, at);
    return of_from ? check_source(r, cur) : 0;
}

static int publish(void *ctx, const struct write_result *sources, const struct record *target,
                   struct publication *out)
{
    struct renaming *r = ctx;
    const struct record *moved = &sources[r->from.id != 0].rec.rec;
    int err;

    if (!is_as_planned(target, &r->to))
        return LINKS_CHANGED;
    if (r->to.id != 0) {
        target = &sources[r->txn.n_sources - 1].rec.rec;
        r->n_links_left = record_n_links(target) - (r->to_moved.id == 0);
        out->forward.file = record_file_id(target);
        out->forward.key = r->to_moved.id != 0 ? r->args->from : r->to.home;
    }
    out->removes = r->to_moved.id != 0 ? REMOVAL_RENAMED : REMOVAL_REPLACED;
    err = edit_target(r, moved, target, out->rec);
    if (r->from.id != 0)
        *out->rec = record_as_alias(moved, &r->from_moved);
    return err;
}

static struct alias renewed(struct client *c, struct alias a)
{
    a.id = link_random(c);
    return a;
}

/* False if a key would take part twice: the names have changed between their READs. */
static bool plan_transaction(struct renaming *r)
{
    struct client *c = r->naming.job.op.c;
    struct transaction *t = &r->txn;

    *t = (struct transaction){.sources = {r->args->from},
                              .n_sources = 1,
                              .target = r->args->to,
                              .claim = claim,
                              .publish = publish,
                              .ctx = r,
                              .by = &r->args->by,
                              .timeout_ms = r->args->timeout_ms,
                              .in_bulk = r->args->in_bulk,
                              .exempt = r->args->exempt};
    if (r->from.id != 0) {
        t->sources[t->n_sources++] = r->from.home;
        r->from_moved = renewed(c, r->from);
    }
    if (r->to.id != 0)
        t->sources[t->n_sources++] = r->to.home;
    if (r->args->leaves == LEAVES_TARGET)
        r->to_moved = renewed(c, r->to);
    r->naming.txn = t;
    for (unsigned i = 1; i < t->n_sources; i++) {
        if (span_eq(t->sources[i], t->target) || span_eq(t->sources[i], t->sources[0]) ||
            span_eq(t->sources[i], t->sources[i - 1]))
            return false;
    }
    return true;
}

/* --- the plan --------------------------------------------------------------------------------- */

/* Asks the caller before anything is moved for its sake. */
static int check_names(struct renaming *r)
{
    const struct record *source = &r->naming.from.found.rec.rec;
    const struct record *target = &r->naming.to.found.rec.rec;
    struct record next;
    int err = check_source(r, source);

    if (err == 0 && r->args->leaves == LEAVES_TARGET && !record_is_live(target))
        err = -ENOENT;
    return err < 0 ? err : edit_target(r, source, target, &next);
}

/* The target was read last. Its record tells whether the source was still a name at that moment. */
static int plan_same_file(struct renaming *r)
{
    struct naming *n = &r->naming;
    struct read_result *file = &n->to.found;

    if (r->from.id != 0 ? !record_has_link(&file->rec.rec, r->from.group, r->from.id)
                        : file->rec.rec.links.role != LINK_HOME)
        return NAMING_READ_FROM;
    n->res = (struct write_result){.rec = file->rec,
                                   .home = file->home,
                                   .rec_is = WRITE_SUPERSEDED,
                                   .n_links_left = record_n_links(&file->rec.rec),
                                   .same_file = true};
    file->rec = (struct record_copy){0};
    file->home = (struct buf){0};
    return NAMING_DONE;
}

static int plan(struct naming *n)
{
    struct renaming *r = (struct renaming *)n;
    const struct links *source = &n->from.found.rec.rec.links, *target = &n->to.found.rec.rec.links;
    bool exchanges = r->args->leaves == LEAVES_TARGET;
    int err = n->n_looks > 0 ? check_names(r) : 0;

    if (err < 0)
        return err;
    if ((exchanges || r->args->looks_first) && n->n_looks == 0)
        return NAMING_READ_FROM;
    r->from = read_result_alias(&n->from.found);
    r->to = read_result_alias(&n->to.found);
    if (source->group != 0 && source->group == target->group)
        return plan_same_file(r);
    if (r->from.id == 0 && source->group != 0)
        return naming_evict(n, n->from.key, source->group);
    if (r->to.id == 0 && (target->group != 0 || exchanges))
        return naming_evict(n, n->to.key, target->group);
    return plan_transaction(r) ? NAMING_COMMIT : NAMING_READ_FROM;
}

static enum naming_phase report(struct naming *n, struct write_result *sources)
{
    const struct renaming *r = (const struct renaming *)n;
    const struct record *home = &sources[r->txn.n_sources - 1].rec.rec;

    if (r->to.id != 0)
        link_report_remaining(&n->res, home, r->n_links_left);
    if (r->from.id != 0)
        naming_report_home(n, r->from.home, &sources[1]);
    if (r->to_moved.id == 0 || record_n_links(home) != 1)
        return NAMING_DONE;
    home_plan_return(&n->move, r->args->from, &r->to_moved, n->timeout_ms);
    n->txn = &n->move.txn;
    return NAMING_TIDY;
}

struct op *rename_begin(struct client *c, const struct rename_args *args, write_done_fn *done,
                        void *arg)
{
    static const struct naming_type type = {
        {sizeof(struct renaming), OP_OF_KEY, naming_step, naming_finish}, plan, report};
    struct renaming *r = naming_new(&type, c, args->from, args->to, args->timeout_ms, done, arg);

    if (r == NULL)
        return NULL;
    r->args = args;
    r->naming.scope = args->scope;
    return &r->naming.job.op;
}
