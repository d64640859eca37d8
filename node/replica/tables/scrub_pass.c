/*
 * scrub_pass.c - keeps snapshots from prolonging a pass. They sort by number and before the live
 * keys, so each new one lies ahead of the position.
 */
#include "node/replica/tables/scrub_pass.h"

#include "common/proto/key_class.h"

#define AFTER_SNAPSHOTS "\0snap/\xff" /* above every number */

void scrub_pass_fini(struct scrub_pass *p)
{
    buf_fini(&p->pos);
    verified_fini(&p->verified);
    *p = (struct scrub_pass){0};
}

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
