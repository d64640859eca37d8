/* top.c - kvctl top: subtracts two samples of each node, and adds up the nodes' rates. */
#include <errno.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/id_map.h"
#include "common/base/minmax.h"
#include "common/base/quantity.h"
#include "common/base/text.h"
#include "ctl/activity/sample.h"
#include "ctl/base/output.h"
#include "ctl/base/path.h"
#include "ctl/base/stop.h"
#include "ctl/usage/document.h"

#define SAMPLE_S 2U
#define EVERY_S_MAX 3600U
#define WATCH_MARGIN_S 15U /* for which nodes go on counting directories after a sample is due */
#define DIRS_SHOWN_MAX 5U  /* of a client */

enum measure { REQUESTS, READ, WRITTEN, N_MEASURES };

static const struct {
    const char *name, *counter, *rate;
} measures[N_MEASURES] = {
    [REQUESTS] = {"requests", "requests", "requests_per_s"},
    [READ] = {"read", "read_bytes", "read_bytes_per_s"},
    [WRITTEN] = {"written", "written_bytes", "written_bytes_per_s"},
};

/* Clients come first, whatever their rates: the nodes' work is mostly on their behalf. */
enum rank { RANK_CLIENT, RANK_OTHER, RANK_NODES };

struct line {
    enum rank rank;
    const json_t *client;    /* NULL: those that the tables had no room for */
    const json_t *directory; /* NULL: the client's other directories */
    uint64_t client_id;
    double rates[N_MEASURES];
    double weight, client_weight; /* by the measure that sorts */
};

struct top {
    struct span prefix;
    enum measure sort;
    struct buf lines;      /* of struct line */
    struct id_map numbers; /* of the lines, from 1 */
    int err;
};

static struct line *lines_of(const struct top *t, size_t *n)
{
    *n = t->lines.len / sizeof(struct line);
    return (void *)t->lines.data;
}

/* --- rates ------------------------------------------------------------------------------------ */

static void add_rates(struct top *t, const json_t *client, const json_t *directory,
                      const double rates[N_MEASURES])
{
    struct line line = {.rank = client == NULL           ? RANK_OTHER
                                : sample_is_node(client) ? RANK_NODES
                                                         : RANK_CLIENT,
                        .client = client,
                        .client_id = sample_client_id(client)};
    uint64_t id = line.client_id;
    struct line *found;
    size_t n;

    if (rates[REQUESTS] + rates[READ] + rates[WRITTEN] == 0)
        return;
    if (line.rank == RANK_CLIENT) {
        line.directory = directory;
        id = hash_fmix64(id) ^ hash_xxh3(span_str(sample_text(directory, "prefix")));
        id = (hash_fmix64(id) ^ hash_xxh3(span_str(sample_text(directory, "prefix_base64")))) | 1;
    }
    if (id_map_get(&t->numbers, id) == 0) {
        buf_add(&t->lines, &line, sizeof(line));
        if (t->lines.err < 0 || id_map_set(&t->numbers, id, t->lines.len / sizeof(line)) < 0) {
            t->err = -ENOMEM;
            return;
        }
    }
    found = &lines_of(t, &n)[id_map_get(&t->numbers, id) - 1];
    for (enum measure m = 0; m < N_MEASURES; m++)
        found->rates[m] += rates[m];
}

static const json_t *find_serial(const json_t *rows, uint64_t serial)
{
    for (size_t i = 0; i < json_array_size(rows); i++)
        if (sample_number(json_array_get(rows, i), "serial") == serial)
            return json_array_get(rows, i);
    return NULL;
}

/* before: NULL for a row that is new. */
static uint64_t growth(const json_t *before, const json_t *after, enum measure m)
{
    uint64_t from = sample_number(before, measures[m].counter);
    uint64_t to = sample_number(after, measures[m].counter);

    return to > from ? to - from : 0;
}

static void add_node(struct top *t, const json_t *before, const json_t *after)
{
    const json_t *totals[] = {json_object_get(before, "total"), json_object_get(after, "total")};
    const json_t *rows = json_object_get(after, "directories");
    double seconds = ((double)sample_number(after, "monotonic_us") -
                      (double)sample_number(before, "monotonic_us")) /
                     1e6;
    double rates[N_MEASURES];
    uint64_t left[N_MEASURES];

    /* After a restart, the node has only just begun to count. */
    if (seconds <= 0 || sample_number(totals[0], "serial") != sample_number(totals[1], "serial"))
        return;
    for (enum measure m = 0; m < N_MEASURES; m++)
        left[m] = growth(totals[0], totals[1], m);
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);
        const json_t *old =
            find_serial(json_object_get(before, "directories"), sample_number(row, "serial"));

        for (enum measure m = 0; m < N_MEASURES; m++) {
            rates[m] = (double)growth(old, row, m) / seconds;
            left[m] -= min_u64(left[m], growth(old, row, m));
        }
        add_rates(
            t, find_serial(json_object_get(after, "clients"), sample_number(row, "client_serial")),
            row, rates);
    }
    for (enum measure m = 0; m < N_MEASURES; m++)
        rates[m] = (double)left[m] / seconds;
    add_rates(t, NULL, NULL, rates);
}

/* --- order ------------------------------------------------------------------------------------ */

static int by_weight(const void *a, const void *b)
{
    const struct line *x = a, *y = b;

    if (x->rank != y->rank)
        return x->rank < y->rank ? -1 : 1;
    if (x->client_weight != y->client_weight)
        return x->client_weight > y->client_weight ? -1 : 1;
    if (x->client_id != y->client_id)
        return x->client_id < y->client_id ? -1 : 1;
    return x->weight > y->weight ? -1 : x->weight < y->weight;
}

/* Returns the end of the sorted lines that have the client of the first. */
static struct line *end_of_client(struct line *first, const struct line *end)
{
    struct line *at = first;

    while (at < end && at->client_id == first->client_id)
        at++;
    return at;
}

/* Puts the busiest client first, and folds its lesser directories into one line. */
static void arrange(struct top *t)
{
    size_t n;
    struct line *lines = lines_of(t, &n), *kept = lines;

    if (n == 0)
        return;
    qsort(lines, n, sizeof(*lines), by_weight);
    for (struct line *first = lines, *end; first < lines + n; first = end) {
        double sum = 0;

        end = end_of_client(first, lines + n);
        for (struct line *l = first; l < end; l++) {
            l->weight = l->rates[t->sort];
            sum += l->weight;
        }
        for (struct line *l = first; l < end; l++)
            l->client_weight = sum;
    }
    qsort(lines, n, sizeof(*lines), by_weight);
    for (struct line *first = lines, *end; first < lines + n; first = end) {
        end = end_of_client(first, lines + n);
        for (const struct line *l = first; l < end; l++) {
            if (l <= first + DIRS_SHOWN_MAX) {
                *kept++ = *l;
                continue;
            }
            kept[-1].directory = NULL;
            for (enum measure m = 0; m < N_MEASURES; m++)
                kept[-1].rates[m] += l->rates[m];
        }
    }
    t->lines.len = (size_t)(kept - lines) * sizeof(*lines);
}

/* --- output ----------------------------------------------------------------------------------- */

static struct span directory_of(const struct top *t, const struct line *l, struct buf *name)
{
    buf_set(name, t->prefix);
    document_prefix(l->directory, name);
    return buf_span(name);
}

static int print_text(const struct top *t)
{
    static const char *const headings[] = {"CLIENT",  "TOKEN",      "DIRECTORY", ">REQUESTS/S",
                                           ">READ/S", ">WRITTEN/S", NULL};
    size_t n;
    const struct line *lines = lines_of(t, &n);
    struct buf name = {0};
    struct table table;
    bool has_copies = false;

    table_init(&table, headings);
    for (size_t i = 0; i < n; i++) {
        const struct line *l = &lines[i];
        struct span dir = l->directory != NULL     ? directory_of(t, l, &name)
                          : l->rank == RANK_CLIENT ? span_str("(other)")
                                                   : span_str("-");
        const char *kind = sample_text(l->client, "kind");

        table_cell(&table, "%s", l->client != NULL ? sample_text(l->client, "client") : "(other)");
        table_cell(&table, "%s", sample_text(l->client, "token"));
        table_cell(&table, "%.*s", dir.len > 0 ? (int)dir.len : 1,
                   dir.len > 0 ? (const char *)dir.data : "/");
        table_cell(&table, "%s", quantity_grouped((int64_t)(l->rates[REQUESTS] + 0.999)).text);
        table_cell(&table, "%s", quantity_size((uint64_t)l->rates[READ]).text);
        table_cell(&table, "%s", quantity_size((uint64_t)l->rates[WRITTEN]).text);
        has_copies |=
            l->rank == RANK_CLIENT && strcmp(kind, "http") != 0 && strcmp(kind, "s3") != 0;
    }
    buf_fini(&name);
    if (table_print(&table) < 0)
        return -ENOMEM;
    if (has_copies)
        output_line("The figures of mounts and kvctl are summed over the replicas.");
    return 0;
}

static int print_json(const struct top *t)
{
    struct json j = {.out = &(struct buf){0}};
    size_t n;
    const struct line *lines = lines_of(t, &n);
    struct buf name = {0};

    json_begin(&j, '{');
    field_begin(&j, "rows", '[');
    for (size_t i = 0; i < n; i++) {
        json_begin(&j, '{');
        sample_add_identity(&j, lines[i].client);
        if (lines[i].directory != NULL) {
            json_field_key(&j, "directory", directory_of(t, &lines[i], &name));
        } else {
            json_key(&j, "directory");
            json_none(&j);
        }
        for (enum measure m = 0; m < N_MEASURES; m++)
            field_double(&j, measures[m].rate, lines[i].rates[m]);
        json_end(&j, '}');
    }
    json_end(&j, ']');
    json_end(&j, '}');
    buf_fini(&name);
    return output_json(stdout, &j);
}

static int show(const struct ctl *ctl, struct top t, const struct sample *before,
                const struct sample *after)
{
    for (unsigned i = 0; i < LAYOUT_NODES_MAX; i++)
        if (before->documents[i] != NULL && after->documents[i] != NULL)
            add_node(&t, before->documents[i], after->documents[i]);
    arrange(&t);
    if (t.err == 0)
        t.err = ctl->json ? print_json(&t) : print_text(&t);
    buf_fini(&t.lines);
    id_map_fini(&t.numbers);
    return t.err == 0 && fflush(stdout) != 0 ? -errno : t.err;
}

/* --- the command ------------------------------------------------------------------------------ */

static int parse(struct ctl *ctl, struct top *t, unsigned *seconds, struct err *err)
{
    const char *sort = ctl_option(ctl, "sort");

    while (sort != NULL && t->sort < N_MEASURES && strcmp(sort, measures[t->sort].name) != 0)
        t->sort++;
    if (t->sort == N_MEASURES)
        return err_set(err, EXIT_USAGE, "--sort %.100s: must be requests, read or written", sort);
    if (ctl_option_number(ctl, "every", EVERY_S_MAX, seconds, err) != EXIT_OK)
        return EXIT_USAGE;
    return path_resolve(ctl, ctl->n_operands > 0 ? ctl->operands[0] : "", PATH_PREFIX, PATH_LOOKS,
                        &t->prefix, err);
}

static int run(struct ctl *ctl, struct err *err)
{
    bool repeats = ctl_option(ctl, "every") != NULL;
    struct sample before = {0}, after = {0};
    struct members members = {0};
    struct buf target = {0};
    unsigned seconds = SAMPLE_S;
    struct top t = {0};
    int rc = parse(ctl, &t, &seconds, err);

    if (rc != EXIT_OK)
        return rc;
    buf_addf(&target, "/activity?seconds=%u&prefix=", seconds + WATCH_MARGIN_S);
    text_uri_encode(&target, t.prefix, SLASHES_KEPT);
    buf_u8(&target, 0);
    rc = target.err < 0 ? target.err : members_find(ctl, &members, err);
    if (rc == 0)
        rc = sample_take(&members, (const char *)target.data, &before, err);
    if (repeats)
        stop_on_signals();
    while (rc == 0 && stop_wait(seconds * 1000, NULL) == 0) {
        rc = sample_take(&members, (const char *)target.data, &after, err);
        if (rc == 0)
            rc = show(ctl, t, &before, &after);
        sample_fini(&before);
        before = after;
        after = (struct sample){0};
        if (!repeats)
            break;
        if (!ctl->json)
            output_line("%s", "");
    }
    sample_fini(&before);
    buf_fini(&target);
    return members_result(&members, rc);
}

const struct command top_command = {
    .name = "top",
    .operands = "[PREFIX]",
    .summary = "Show the busiest clients and their directories.",
    .example = "--sort written team/",
    .manual = "activity.md",
    .n_operands_max = 1,
    .options = {{.name = "every",
                 .value = "SECONDS",
                 .help = "Repeat, instead of one sample of 2 s."},
                {.name = "sort",
                 .value = "requests|read|written",
                 .fallback = "`requests`",
                 .help = "What to rank by."}},
    .run = run,
};
