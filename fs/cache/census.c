/* census.c - a count of names, under a mark that each of this mount's removals renews. */
#include "fs/cache/table.h"

void census_take(struct inode_table *t, struct inode *dir, const struct cache_mark *mark,
                 size_t n_names)
{
    pthread_mutex_lock(&t->lock);
    dir->census = n_names > 0 ? (struct census){*mark, n_names} : (struct census){0};
    pthread_mutex_unlock(&t->lock);
}

struct census census_get(struct inode_table *t, struct inode *dir)
{
    struct census c = {0};

    pthread_mutex_lock(&t->lock);
    if (mark_vouches_locked(t, &dir->census.mark, SOURCE_FEED))
        c = dir->census;
    pthread_mutex_unlock(&t->lock);
    return c;
}

/* The kernel locks the directory, so this mount has changed no other name since census_get(). */
void census_removed(struct inode_table *t, struct inode *dir, const struct census *before)
{
    pthread_mutex_lock(&t->lock);
    dir->census = (struct census){0};
    if (before->n_names > 0 && mark_vouches_locked(t, &before->mark, SOURCE_WRITE)) {
        dir->census = (struct census){before->mark, before->n_names - 1};
        dir->census.mark.clock = t->clock;
    }
    pthread_mutex_unlock(&t->lock);
}

bool census_is_emptied(struct inode_table *t, struct inode *dir)
{
    struct census c = census_get(t, dir);

    return c.mark.epoch != 0 && c.n_names == 0;
}
