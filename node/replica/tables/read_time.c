/* read_time.c - the mean of the latest reads, and when it is due to be measured again. */
#include "node/replica/tables/read_time.h"

#include "common/base/minmax.h"
#include "common/proto/message.h"

#define REMEMBERED_READS 256U
/* So trials take at most a hundredth of a slow disk's time, however many clients make them. */
#define FRESH_FACTOR 100U

void read_time_init(struct read_time *t)
{
    *t = (struct read_time){.n_reads = 0};
    pthread_mutex_init(&t->lock, NULL);
}

void read_time_fini(struct read_time *t)
{
    pthread_mutex_destroy(&t->lock);
}

static void limit_weight(struct read_time *t, uint64_t n_reads)
{
    if (t->n_reads > n_reads) {
        t->total_us = t->total_us * n_reads / t->n_reads;
        t->n_reads = n_reads;
    }
}

void read_time_note(struct read_time *t, uint64_t now_us, unsigned n_reads, uint64_t total_us)
{
    pthread_mutex_lock(&t->lock);
    limit_weight(t, now_us < t->fresh_until_us ? REMEMBERED_READS : READ_TIME_TRIAL_BLOCKS);
    t->n_reads += n_reads;
    t->total_us += total_us;
    t->fresh_until_us = max_u64(t->fresh_until_us, now_us + FRESH_FACTOR * total_us);
    pthread_mutex_unlock(&t->lock);
}

uint64_t read_time_report(struct read_time *t, uint64_t now_us)
{
    uint64_t report = READ_TIME_STALE;

    pthread_mutex_lock(&t->lock);
    if (t->n_reads >= READ_TIME_TRIAL_BLOCKS)
        report = max_u64(1, t->total_us / t->n_reads) |
                 (now_us < t->fresh_until_us ? 0 : READ_TIME_STALE);
    pthread_mutex_unlock(&t->lock);
    return report;
}
