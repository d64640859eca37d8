/* membership.c - the newest layout that this process knows. */
#include "common/ring/membership.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "common/ring/layout_draft.h"

struct adopted {
    struct layout *layout;
    struct adopted *older;
};

struct membership {
    _Atomic(const struct layout *) newest;
    _Atomic uint64_t pinned, vouched; /* cluster ids; 0: none */
    pthread_mutex_t lock;             /* orders adoptions, and guards the rest */
    struct adopted *adopted;
    struct list watchers;
    membership_check_fn *check;
    void *check_arg;
};

int membership_new(const struct layout *first, struct membership **out)
{
    struct membership *m = calloc(1, sizeof(*m));

    if (m == NULL)
        return -ENOMEM;
    m->newest = first;
    pthread_mutex_init(&m->lock, NULL);
    list_init(&m->watchers);
    *out = m;
    return 0;
}

void membership_free(struct membership *m)
{
    if (m == NULL)
        return;
    while (m->adopted != NULL) {
        struct adopted *a = m->adopted;

        m->adopted = a->older;
        layout_free(a->layout);
        free(a);
    }
    pthread_mutex_destroy(&m->lock);
    free(m);
}

const struct layout *membership_layout(const struct membership *m)
{
    return atomic_load(&m->newest);
}

uint64_t membership_cluster(const struct membership *m)
{
    const struct layout *l = membership_layout(m);

    return l->cluster != 0 ? l->cluster : atomic_load(&m->pinned);
}

void membership_pin(struct membership *m, uint64_t cluster)
{
    if (cluster != 0)
        atomic_store(&m->pinned, cluster);
}

void membership_vouch(struct membership *m, uint64_t cluster)
{
    atomic_store(&m->vouched, cluster);
}

static bool ever_had_address(const struct layout *l, uint64_t addr_hash)
{
    for (unsigned i = 0; i < l->n_nodes; i++)
        if (l->nodes[i].addr_hash == addr_hash)
            return true;
    for (unsigned i = 0; i < l->n_former_addrs; i++)
        if (l->former_addrs[i] == addr_hash)
            return true;
    return false;
}

bool layout_descends_from(const struct layout *offered, const struct layout *file)
{
    unsigned n = 0;

    for (unsigned i = 0; i < file->n_nodes; i++)
        n += ever_had_address(offered, file->nodes[i].addr_hash);
    return n > file->n_nodes / 2;
}

static bool is_ours(const struct membership *m, const struct layout *offered)
{
    uint64_t cluster = membership_cluster(m);

    if (cluster == 0)
        cluster = atomic_load(&m->vouched);
    if (cluster != 0)
        return offered->cluster == cluster;
    return layout_descends_from(offered, membership_layout(m));
}

void membership_set_check(struct membership *m, membership_check_fn *check, void *arg)
{
    pthread_mutex_lock(&m->lock);
    m->check = check;
    m->check_arg = arg;
    pthread_mutex_unlock(&m->lock);
}

/* Takes over l if it returns 1. */
static int adopt_locked(struct membership *m, struct layout *l)
{
    bool newer = l->epoch > membership_layout(m)->epoch, ours = is_ours(m, l);
    int err = newer && m->check != NULL ? m->check(m->check_arg, l, ours) : 0;
    struct adopted *a;

    if (err < 0)
        return err;
    if (l->epoch != 0 && !ours)
        return -EMEDIUMTYPE;
    if (!newer)
        return 0;
    a = malloc(sizeof(*a));
    if (a == NULL)
        return -ENOMEM;
    *a = (struct adopted){l, m->adopted};
    m->adopted = a;
    atomic_store(&m->newest, l);
    for (struct list *at = m->watchers.next; at != &m->watchers; at = at->next) {
        struct membership_watcher *w = container_of(at, struct membership_watcher, link);

        w->changed(w);
    }
    return 1;
}

int membership_adopt(struct membership *m, struct span encoded)
{
    struct layout *l;
    int result = layout_decode_like(encoded, membership_layout(m), &l, NULL);

    if (result < 0)
        return result;
    pthread_mutex_lock(&m->lock);
    result = adopt_locked(m, l);
    pthread_mutex_unlock(&m->lock);
    if (result != 1)
        layout_free(l);
    return result;
}

void membership_watch(struct membership *m, struct membership_watcher *w)
{
    pthread_mutex_lock(&m->lock);
    list_insert(&m->watchers, &w->link);
    pthread_mutex_unlock(&m->lock);
}

void membership_unwatch(struct membership *m, struct membership_watcher *w)
{
    pthread_mutex_lock(&m->lock);
    list_remove(&w->link);
    pthread_mutex_unlock(&m->lock);
}
