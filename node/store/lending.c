/*
 * lending.c - the table of what may use the reserve.
 *
 * Deletions, changes that take no more room, and the keys of store_key_is_essential() may use all
 * of it: no store refuses them. Repair may use none, or it would spread a refused write.
 */
#include "node/store/lending.h"

#include "common/base/limits.h"
#include "common/proto/key_class.h"

enum borrower { NOBODY, LOCK, ACCESS, JOURNAL, ADMITTED_WRITE };

/* clang-format off */
static const struct {
    enum borrower borrower;
    uint64_t len_max; /* of the value or blocks in one message */
    struct reserve_floor floor;
} loans[] = {
    /* Reading a database and deleting on an exclusive mount depend on locks and leases. */
    {LOCK,           4U << 10,         {.sixty_fourths = 1}},
    {LOCK,           UINT64_MAX,       {.sixty_fourths = 32}},
    /* The last resort of a read, and writes that a deletion needs. */
    {ACCESS,         INLINE_VALUE_MAX, {.sixty_fourths = 16}},
    /* A write-behind batch, and then its keys or those of a committed directory move. */
    {JOURNAL,        UINT64_MAX,       {.sixty_fourths = 32}},
    {ADMITTED_WRITE, UINT64_MAX,       {.sixty_fourths = 32, .spares_compaction = true}},
};
/* clang-format on */

static bool is_of_lock(struct span key)
{
    enum key_class kind = key_class_of(key);

    return kind == KEY_LOCK || kind == KEY_LEASE || kind == KEY_TENANCY;
}

static enum borrower borrower_of(const struct message *m)
{
    if (is_of_lock(m->key))
        return LOCK;
    if (m->flags & MSG_FOR_ACCESS)
        return ACCESS;
    if (m->flags & MSG_EXEMPT)
        return key_subject(m->key, &(struct span){0}) ? ADMITTED_WRITE : JOURNAL;
    return NOBODY;
}

bool lending_favors(struct span key)
{
    return store_key_is_essential(key) || is_of_lock(key);
}

bool lending_allows(struct store *s, const struct message *m, uint64_t len)
{
    enum borrower borrower = borrower_of(m);

    if (store_key_is_essential(m->key))
        return true;
    for (size_t i = 0; i < sizeof(loans) / sizeof(loans[0]); i++)
        if (loans[i].borrower == borrower && len <= loans[i].len_max)
            return s->ops->reserve_lends == NULL || s->ops->reserve_lends(s, len, loans[i].floor);
    return false;
}
