/* task_times.c - keeps the times in one state of the store, which is written when they change. */
#include "node/upkeep/task_times.h"

#include "common/base/minmax.h"

/* For each unfinished task, bytes16 its name and u64 its time. Versions up to 0.8.0 ignore it. */
#define STATE_TIMES "task-times"
#define SECOND_US UINT64_C(1000000)
#define UNITS_PER_LIMIT 16U
#define UNIT_MAX_US (3600 * SECOND_US) /* the most that a crash loses */
#define PAUSE_MAX_US (60 * SECOND_US)

static uint64_t find_saved_us(const struct task_times *t, const char *name)
{
    for (struct cursor c = cursor_of(buf_span(&t->saved)); c.err == 0 && cursor_left(&c) > 0;) {
        struct span found = cursor_bytes16(&c);
        uint64_t us = cursor_u64(&c);

        if (c.err == 0 && span_eq(found, span_str(name)))
            return us;
    }
    return 0;
}

void task_times_load(struct task_times *t)
{
    (void)t->store->ops->state_get(t->store, STATE_TIMES, &t->saved);
    for (unsigned i = 0; i < t->n; i++)
        if (t->limits_us[i] != 0)
            bg_task_watch(&t->tasks[i], t->limits_us[i], find_saved_us(t, t->types[i].name));
}

static uint64_t unit_us(uint64_t limit_us, uint64_t max_us)
{
    return max_u64(min_u64(limit_us / UNITS_PER_LIMIT, max_us), SECOND_US);
}

static void save(struct task_times *t, uint64_t unit_max_us)
{
    struct store *s = t->store;
    struct buf state = {0};

    if (s->ops->reserve_is_at_stake != NULL && s->ops->reserve_is_at_stake(s))
        return;
    for (unsigned i = 0; i < t->n; i++) {
        uint64_t us = t->limits_us[i] != 0 ? bg_task_unfinished_us(&t->tasks[i]) : 0;

        us -= us % unit_us(t->limits_us[i], unit_max_us);
        if (us > 0) {
            buf_bytes16(&state, span_str(t->types[i].name));
            buf_u64(&state, us);
        }
    }
    if (state.err == 0 && !span_eq(buf_span(&state), buf_span(&t->saved)) &&
        s->ops->state_put(s, STATE_TIMES, buf_span(&state)) == 0)
        (void)buf_set(&t->saved, buf_span(&state));
    buf_fini(&state);
}

int task_times_step(struct task_times *t, struct bg_step *step)
{
    save(t, UNIT_MAX_US);
    step->n_done++;
    step->pause_us = PAUSE_MAX_US;
    for (unsigned i = 0; i < t->n; i++)
        if (t->limits_us[i] != 0)
            step->pause_us = unit_us(t->limits_us[i], step->pause_us);
    return BG_IDLE;
}

void task_times_save(struct task_times *t)
{
    save(t, SECOND_US);
}

void task_times_fini(struct task_times *t)
{
    buf_fini(&t->saved);
}
