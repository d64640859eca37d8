/*
 * scrub_pass.c - keeps snapshots from prolonging a pass. They sort by number and before the live
 * keys, so each new one lies ahead of the position. And they share most blocks with each other.
 */
#include "node/replica/tables/scrub_pass.h"

#include "common/host/budgets.h"
#include "common/proto/key_class.h"
#include "node/replica/tables/leases.h"

#define RUN_MASK UINT64_C(63)         /* the bits of a block id that select a bit in a slot */
#define AFTER_SNAPSHOTS "\0snap/\xff" /* above every number */

void scrub_pass_fini(struct scrub_pass *p)
{
    buf_fini(&p->pos);
    id_map_fini(&p->verified);
    *p = (struct scrub_pass){0};
}

/* --- the bound -------------------------------------------------------------------------------- */

/* Returns 0 unless the iterator is at a snapshot's key. */
static uint64_t snapshot_at(struct store *s, struct store_iter *it)
{
    if (!s->ops->iter_valid(it) || key_class_of(s->ops->iter_key(it)) != KEY_SNAPSHOT)
        return 0;
    return key_number(s->ops->iter_key(it));
}

int scrub_pass_bound(struct scrub_pass *p, struct store *s, struct store_iter *it)
{
    struct buf next = {0};
    uint64_t last, found = 0;
    int err;

    if (p->is_bounded)
        return 0;
    do {
        last = found;
        buf_clear(&next);
        key_derive(&next, KEY_SNAPSHOT, last + 1, (struct span){0});
        s->ops->iter_seek(it, buf_span(&next));
        found = snapshot_at(s, it);
    } while (next.err == 0 && found > last);
    err = next.err < 0 ? next.err : s->ops->iter_err(it);
    buf_fini(&next);
    p->is_bounded = err == 0;
    p->last_snapshot = last;
    return err;
}

void scrub_pass_skip_later(const struct scrub_pass *p, struct store *s, struct store_iter *it)
{
    if (snapshot_at(s, it) > p->last_snapshot)
        s->ops->iter_seek(it, span_of(AFTER_SNAPSHOTS, sizeof(AFTER_SNAPSHOTS) - 1));
}

/* --- verified blocks -------------------------------------------------------------------------- */

bool scrub_pass_has_verified(const struct scrub_pass *p, struct block_ref ref)
{
    uint64_t id = block_id(ref);

    return id_map_get(&p->verified, id | RUN_MASK) >> (id & RUN_MASK) & 1;
}

/* A full table keeps what it has. Snapshots repeat the same order, so eviction would never hit. */
void scrub_pass_note_verified(struct scrub_pass *p, struct block_ref ref)
{
    uint64_t id = block_id(ref), bits = id_map_get(&p->verified, id | RUN_MASK);

    if (bits != 0 || id_map_len_after_add(&p->verified) <= memory_budget(MEMORY_SCRUB))
        (void)id_map_set(&p->verified, id | RUN_MASK, bits | UINT64_C(1) << (id & RUN_MASK));
}
