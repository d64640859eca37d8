/* start_gate.c - the wait of a call for the mount to join its cluster. */
#include "fs/base/start_gate.h"

#include <errno.h>

void start_gate_init(struct start_gate *g, uint32_t limit_ms)
{
    *g = (struct start_gate){.state = GATE_OPEN, .limit_ms = limit_ms};
    pthread_mutex_init(&g->lock, NULL);
    pthread_cond_init(&g->changed, NULL);
}

void start_gate_fini(struct start_gate *g)
{
    pthread_cond_destroy(&g->changed);
    pthread_mutex_destroy(&g->lock);
}

void start_gate_set(struct start_gate *g, enum gate_state state)
{
    pthread_mutex_lock(&g->lock);
    g->state = state;
    pthread_cond_broadcast(&g->changed);
    pthread_mutex_unlock(&g->lock);
}

enum gate_state start_gate_await(struct start_gate *g, struct caller *who, uint32_t limit_ms)
{
    enum gate_state state = g->state;

    if (state == GATE_WAITING) {
        pthread_mutex_lock(&g->lock);
        while ((state = g->state) == GATE_WAITING && !caller_stopped(who) &&
               caller_age_us(who) < limit_ms * UINT64_C(1000))
            caller_wait_step(&g->changed, &g->lock);
        pthread_mutex_unlock(&g->lock);
    }
    return state;
}

int start_gate_pass(struct start_gate *g, struct caller *who, enum gate_purpose purpose)
{
    enum gate_state state = start_gate_await(g, who, g->limit_ms);

    if (state == GATE_WAITING)
        return caller_stopped(who) ? -EINTR : err_set(&who->why, -EHOSTDOWN, "no quorum so far");
    if (state == GATE_REFUSED)
        return err_set(&who->why, -EIO, "the mount cannot join its cluster");
    return state == GATE_READ_ONLY && purpose == TO_CHANGE ? -EROFS : 0;
}
