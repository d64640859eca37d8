/*
 * link.c - plans a LINK. The first one moves the file to its new name (home.c), because programs
 * usually remove the older name next. Each further one adds an alias, and its id to the home.
 *
 * Tokens reach a file by the key of its home. So a first link that leads out of the file's
 * directory evicts the file instead, which keeps it below every prefix that it was in.
 */
#include "common/client/link/naming.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/attrs/ctime.h"

struct linking {
    struct naming naming;
    const struct link_args *args;
    struct transaction txn; /* of a further link */
    struct alias added;
    uint64_t number;
};

static int claim_home(void *ctx, unsigned i, const struct record *cur, struct record *next,
                      struct effect *effect)
{
    const struct linking *l = ctx;
    uint64_t by = l->naming.from.found.link_id;

    (void)i;
    if (!record_is_home(cur) || cur->links.group != l->added.group ||
        (by != 0 && !record_has_link(cur, l->added.group, by)))
        return LINKS_CHANGED;
    if (record_n_links(cur) >= LINKS_MAX)
        return -EMLINK;
    next->rdev = home_number(cur, l->number);
    *effect = (struct effect){.kind = EFFECT_RELINK, .relink = {0, l->added.id, l->args->ctime_ns}};
    if (effect->relink.ctime_ns == 0)
        effect->relink.ctime_ns =
            ctime_next_in_cluster(cur->ctime_ns, link_now_ns(l->naming.job.op.c));
    return 0;
}

static int publish_alias(void *ctx, const struct write_result *sources, const struct record *target,
                         struct publication *out)
{
    struct alias added = ((const struct linking *)ctx)->added;

    if (record_is_live(target))
        return record_is_alias(target) ? LINKS_CHANGED : -EEXIST; /* an alias may dangle */
    added.file = record_file_id(&sources[0].rec.rec);
    *out->rec = record_as_alias(out->rec, &added);
    return 0;
}

static void plan_further(struct linking *l, struct span home, uint64_t group)
{
    struct client *c = l->naming.job.op.c;

    l->added = (struct alias){.group = group, .id = link_random(c), .home = home};
    l->number = l->args->number != 0 ? l->args->number : inode_number_from(link_random(c));
    l->txn = (struct transaction){.sources = {home},
                                  .n_sources = 1,
                                  .target = l->args->to,
                                  .claim = claim_home,
                                  .publish = publish_alias,
                                  .ctx = l,
                                  .publishes_alias = true,
                                  .timeout_ms = l->args->timeout_ms,
                                  .exempt = l->args->exempt};
    l->naming.txn = &l->txn;
}

static bool leaves_directory(struct span from, struct span to)
{
    while (from.len > 0 && !key_is_marker(from))
        from.len--;
    return !span_has_prefix(to, from);
}

static int plan(struct naming *n)
{
    struct linking *l = (struct linking *)n;
    uint64_t wanted = l->args->file;
    const struct record *file = &n->from.found.rec.rec;
    struct span at = read_result_key(&n->from.found, n->from.key);

    if (key_is_marker(at) || key_is_marker(n->to.key))
        return -EPERM;
    if (n->n_looks > 0 &&
        (!record_is_live(file) || (wanted != 0 && record_file_id(file) != wanted)))
        return -ENOENT;
    if (record_is_live(&n->to.found.rec.rec))
        return -EEXIST;
    if (span_eq(at, n->to.key) || (n->n_looks == 0 && l->args->has_links))
        return NAMING_READ_FROM;
    if (record_is_home(file)) {
        plan_further(l, at, file->links.group);
    } else if (!l->args->no_tokens && leaves_directory(at, n->to.key)) {
        return n->n_looks > 0 ? naming_evict(n, at, 0) : NAMING_READ_FROM;
    } else {
        home_plan_link(&n->move, n->job.op.c, at, l->args);
        n->txn = &n->move.txn;
    }
    return NAMING_COMMIT;
}

static enum naming_phase report(struct naming *n, struct write_result *sources)
{
    const struct linking *l = (const struct linking *)n;

    if (n->txn == &l->txn)
        naming_report_home(n, l->added.home, &sources[0]);
    return NAMING_DONE;
}

struct op *client_link(struct client *c, const struct link_args *args, write_done_fn *done,
                       void *arg)
{
    static const struct naming_type type = {
        {sizeof(struct linking), OP_OF_KEY, naming_step, naming_finish}, plan, report};
    struct linking *l = naming_new(&type, c, args->from, args->to, args->timeout_ms, done, arg);

    if (l == NULL)
        return NULL;
    l->args = args;
    l->naming.file = args->by_name ? 0 : args->file;
    return &l->naming.job.op;
}
