/* home.c - the three transactions that move a home: the first link, eviction and return. */
#include "common/client/link/link_impl.h"

#include <sys/stat.h>

#include "common/proto/attrs/ctime.h"
#include "common/proto/key_class.h"

#define DEVICE_BITS UINT64_C(0xffffffff) /* of rdev */

uint64_t home_number(const struct record *file, uint64_t offered)
{
    if (file->rdev != 0)
        return file->rdev;
    return S_ISCHR(file->mode) || S_ISBLK(file->mode) ? offered & ~DEVICE_BITS : offered;
}

void home_move_fini(struct home_move *m)
{
    buf_fini(&m->key);
    buf_fini(&m->ids);
    *m = (struct home_move){0};
}

/* --- leaving an alias ------------------------------------------------------------------------- */

static int claim_home(void *ctx, unsigned i, const struct record *cur, struct record *next,
                      struct effect *effect)
{
    struct home_move *m = ctx;
    uint64_t number = home_number(cur, m->number);

    (void)i, (void)next;
    if (!record_is_live(cur) || record_is_alias(cur) || cur->links.group != m->group ||
        (m->file != 0 && record_file_id(cur) != m->file))
        return LINKS_CHANGED;
    if (S_ISDIR(cur->mode))
        return -EPERM;
    m->version_before = cur->version;
    *effect = (struct effect){.kind = EFFECT_ALIAS, .alias = m->alias};
    effect->alias.file = number != 0 ? number : record_file_id(cur);
    return 0;
}

static int publish_home(void *ctx, const struct write_result *sources, const struct record *target,
                        struct publication *out)
{
    struct home_move *m = ctx;
    struct record *home = out->rec;

    (void)sources;
    if (record_is_live(target))
        return record_is_alias(target) ? LINKS_CHANGED : -EEXIST; /* an alias may dangle */
    home->rdev = home_number(home, m->number);
    home->links.role = key_is_internal(m->txn.target) ? LINK_INTERNAL_HOME : LINK_HOME;
    home->links.group = m->alias.group;
    buf_clear(&m->ids);
    if (m->linked_ns != 0)
        home->ctime_ns = ctime_next_in_cluster(home->ctime_ns, m->linked_ns);
    return record_relink(home, (struct relink){.added = m->alias.id, .ctime_ns = m->ctime_ns},
                         &m->ids);
}

static void plan_departure(struct home_move *m, struct span from, struct span to,
                           uint32_t timeout_ms)
{
    m->alias.home = to;
    m->txn = (struct transaction){.sources = {from},
                                  .n_sources = 1,
                                  .target = to,
                                  .claim = claim_home,
                                  .publish = publish_home,
                                  .ctx = m,
                                  .timeout_ms = timeout_ms,
                                  .clears_late = true};
}

void home_plan_link(struct home_move *m, struct client *c, struct span from,
                    const struct link_args *args)
{
    home_move_fini(m);
    m->file = args->file;
    m->number = args->number != 0 ? args->number : inode_number_from(link_random(c));
    m->ctime_ns = args->ctime_ns;
    m->linked_ns = link_now_ns(c);
    m->alias.group = link_random(c);
    m->alias.id = link_random(c);
    plan_departure(m, from, args->to, args->timeout_ms);
    m->txn.exempt = args->exempt;
}

int home_plan_eviction(struct home_move *m, struct client *c, struct span key, uint64_t group,
                       uint32_t timeout_ms)
{
    home_move_fini(m);
    m->group = group;
    m->alias.group = group != 0 ? group : link_random(c);
    m->alias.id = link_random(c);
    link_internal_key(&m->key, m->alias.group, key);
    plan_departure(m, key, buf_span(&m->key), timeout_ms);
    return m->key.err;
}

/* --- replacing the last alias ----------------------------------------------------------------- */

static int claim_last(void *ctx, unsigned i, const struct record *cur, struct record *next,
                      struct effect *effect)
{
    const struct home_move *m = ctx;

    (void)i, (void)next, (void)effect;
    return record_has_link(cur, m->alias.group, m->alias.id) && record_n_links(cur) == 1
               ? 0
               : LINKS_CHANGED;
}

static int publish_ordinary(void *ctx, const struct write_result *sources,
                            const struct record *target, struct publication *out)
{
    const struct home_move *m = ctx;

    (void)sources;
    out->rec->links = (struct links){0};
    return record_is_alias_of(target, &m->alias) ? 0 : LINKS_CHANGED;
}

void home_plan_return(struct home_move *m, struct span key, const struct alias *a,
                      uint32_t timeout_ms)
{
    home_move_fini(m);
    m->alias = *a;
    m->txn = (struct transaction){.sources = {a->home},
                                  .n_sources = 1,
                                  .target = key,
                                  .claim = claim_last,
                                  .publish = publish_ordinary,
                                  .ctx = m,
                                  .timeout_ms = timeout_ms,
                                  .exempt = true};
}
