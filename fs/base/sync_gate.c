/* sync_gate.c - a mutex that refuses a thread for which its holder may be waiting. */
#include "fs/base/sync_gate.h"

void sync_gate_init(struct sync_gate *g)
{
    *g = (struct sync_gate){0};
    pthread_mutex_init(&g->lock, NULL);
    pthread_cond_init(&g->left, NULL);
}

void sync_gate_fini(struct sync_gate *g)
{
    pthread_cond_destroy(&g->left);
    pthread_mutex_destroy(&g->lock);
}

bool sync_gate_enter(struct sync_gate *g, const struct inode *awaited, const struct inode *held)
{
    bool enters;

    pthread_mutex_lock(&g->lock);
    while (g->is_taken && (held == NULL || g->awaited != held))
        pthread_cond_wait(&g->left, &g->lock);
    enters = !g->is_taken;
    if (enters) {
        g->is_taken = true;
        g->awaited = awaited;
    }
    pthread_mutex_unlock(&g->lock);
    return enters;
}

void sync_gate_leave(struct sync_gate *g)
{
    pthread_mutex_lock(&g->lock);
    g->is_taken = false;
    pthread_cond_broadcast(&g->left);
    pthread_mutex_unlock(&g->lock);
}
