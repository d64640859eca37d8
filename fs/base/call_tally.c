/* call_tally.c - a thread's slot is one of a few that follow its id. */
#include "fs/base/call_tally.h"

#define N_PROBES 8U

static uint64_t n_recent(const struct tally_slot *s, uint64_t now_s)
{
    uint64_t n = 0;

    for (uint64_t age = 0;
         age <= s->last_s && s->last_s - age + TALLY_SECONDS > now_s && age < TALLY_SECONDS; age++)
        n += s->n_calls[(s->last_s - age) % TALLY_SECONDS];
    return n;
}

static struct tally_slot *find_slot(struct call_tally *t, pid_t pid, uid_t uid, uint64_t now_s)
{
    struct tally_slot *least = &t->slots[(unsigned)pid % TALLY_SLOTS];

    for (unsigned i = 0; i < N_PROBES; i++) {
        struct tally_slot *s = &t->slots[((unsigned)pid + i) % TALLY_SLOTS];

        if (s->pid == pid && s->uid == uid)
            return s;
    }
    for (unsigned i = 1; i < N_PROBES; i++) {
        struct tally_slot *s = &t->slots[((unsigned)pid + i) % TALLY_SLOTS];

        if (n_recent(s, now_s) < n_recent(least, now_s))
            least = s;
    }
    *least = (struct tally_slot){.pid = pid, .uid = uid, .last_s = now_s};
    return least;
}

void call_tally_add(struct call_tally *t, pid_t pid, uid_t uid, uint64_t now_us)
{
    uint64_t now_s = now_us / 1000000;
    struct tally_slot *s = find_slot(t, pid, uid, now_s);

    if (now_s > s->last_s + TALLY_SECONDS)
        s->last_s = now_s - TALLY_SECONDS;
    while (s->last_s < now_s)
        s->n_calls[++s->last_s % TALLY_SECONDS] = 0;
    s->n_calls[s->last_s % TALLY_SECONDS]++;
}

size_t call_tally_list(const struct call_tally *t, uint64_t now_us,
                       struct thread_calls out[TALLY_SLOTS])
{
    size_t n = 0;

    for (const struct tally_slot *s = t->slots; s < t->slots + TALLY_SLOTS; s++) {
        out[n] = (struct thread_calls){s->pid, s->uid, n_recent(s, now_us / 1000000)};
        n += out[n].n_calls > 0;
    }
    return n;
}
