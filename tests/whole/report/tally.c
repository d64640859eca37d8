/* tally.c - a hash table of counters in shared memory. */
#include "tests/whole/report/tally.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "common/base/hash.h"

#define COUNTERS_MAX 2048U

struct counter {
    char name[64]; /* empty: unused */
    enum topic topic;
    uint64_t n, n_seeds, first_seed, last_run;
};

static struct table {
    uint64_t seed, n_runs;
    unsigned n_counters;
    struct counter counters[COUNTERS_MAX];
} * table;

static const char *const titles[N_TOPICS] = {
    [TOPIC_TOTAL] = "totals",
    [TOPIC_WORLD] = "worlds",
    [TOPIC_MODE] = "modes of mounts",
    [TOPIC_WORKLOAD] = "steps of workloads",
    [TOPIC_REQUEST] = "requests and caches of the kernel",
    [TOPIC_FAULT] = "faults",
    [TOPIC_CHECK] = "checks of guarantees",
    [TOPIC_ERROR] = "documented errors",
    [TOPIC_EXCUSE] = "width of excuses",
    [TOPIC_EVENT] = "log events",
    [TOPIC_TRANSITION] = "transitions of state machines",
};

void tally_open(void)
{
    table = mmap(NULL, sizeof(*table), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    assert(table != MAP_FAILED);
}

void tally_begin_seed(uint64_t seed)
{
    table->seed = seed;
    table->n_runs++;
}

static struct counter *find_or_add(enum topic topic, const char *name)
{
    for (uint64_t i = hash_fnv1a(span_str(name)) + topic;; i++) {
        struct counter *c = &table->counters[i % COUNTERS_MAX];

        if (c->name[0] == '\0') {
            assert(table->n_counters < COUNTERS_MAX / 2 && strlen(name) < sizeof(c->name));
            table->n_counters++;
            c->topic = topic;
            memcpy(c->name, name, strlen(name));
        }
        if (c->topic == topic && strcmp(c->name, name) == 0)
            return c;
    }
}

void tally_add(enum topic topic, const char *name, uint64_t n)
{
    struct counter *c = find_or_add(topic, name);

    c->n += n;
    if (n == 0 || c->last_run == table->n_runs)
        return;
    if (c->n_seeds++ == 0)
        c->first_seed = table->seed;
    c->last_run = table->n_runs;
}

uint64_t tally_get(enum topic topic, const char *name)
{
    return find_or_add(topic, name)->n;
}

const char *tally_find_unreached(enum topic topic)
{
    for (const struct counter *c = table->counters; c < table->counters + COUNTERS_MAX; c++)
        if (c->name[0] != '\0' && c->topic == topic && c->n == 0)
            return c->name;
    return NULL;
}

static int compare_counters(const void *a, const void *b)
{
    const struct counter *x = a, *y = b;

    return x->topic != y->topic ? (int)x->topic - (int)y->topic : strcmp(x->name, y->name);
}

void tally_print(FILE *out)
{
    static struct counter sorted[COUNTERS_MAX];
    enum topic topic = N_TOPICS;

    memcpy(sorted, table->counters, sizeof(sorted));
    qsort(sorted, COUNTERS_MAX, sizeof(sorted[0]), compare_counters);
    for (const struct counter *c = sorted; c < sorted + COUNTERS_MAX; c++) {
        if (c->name[0] == '\0')
            continue;
        if (c->topic != topic)
            (void)fprintf(out, "\n%-52s %12s %7s %10s\n", titles[c->topic], "times", "seeds",
                          "first seed");
        topic = c->topic;
        (void)fprintf(out, "  %-50s %12llu %7llu %10llu\n", c->name, (unsigned long long)c->n,
                      (unsigned long long)c->n_seeds, (unsigned long long)c->first_seed);
    }
    (void)fputc('\n', out);
}
