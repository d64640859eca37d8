/* warming.c - stands alone, because the cache's private header clashes with the replica's. */
#include "tests/lib/unit/warming.h"

#include "common/keycache/impl.h"

bool keycache_warm(struct keycache *kc, struct span dir)
{
    bool is_held;

    pthread_mutex_lock(&kc->lock);
    is_held = delegations_cover(kc, dir, FOR_READING) != 0;
    delegations_warm(kc, dir, FOR_CHANGING);
    trie_unlock(kc);
    return is_held;
}
