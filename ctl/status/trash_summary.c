/* trash_summary.c - the trash in kvctl status and kvctl trash. */
#include "ctl/status/trash_summary.h"

#include <inttypes.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/minmax.h"
#include "common/base/quantity.h"
#include "common/cluster/peers.h"
#include "common/status/diagnosis.h"
#include "ctl/base/output.h"

#define DAY_S 86400U

struct trash_summary trash_summary_of(const struct survey *s)
{
    struct trash_summary sum = {0};

    for (const struct node_report *r = s->reports; r < s->reports + s->layout->n_nodes; r++) {
        if (!report_has_details(r))
            continue;
        if (sum.newest == NULL || r->trash.serial > sum.newest->serial)
            sum.newest = &r->trash;
        sum.horizon_us = max_u64(sum.horizon_us, r->trash.horizon_us);
        sum.n_entries += r->trash.n_entries;
        sum.held_bytes += r->trash.held_bytes;
    }
    return sum;
}

static uint64_t seconds_since(uint64_t time_us)
{
    uint64_t now_us = clock_real()->wall_us(clock_real());

    return (now_us - min_u64(now_us, time_us)) / 1000000;
}

/* Returns the node whose shortage still limits the reach; n_nodes if there is none. */
static unsigned find_shortener(const struct survey *s, const struct trash_summary *sum)
{
    unsigned found = s->layout->n_nodes;
    uint64_t latest_us = sum->horizon_us;

    for (unsigned i = 0; i < s->layout->n_nodes; i++) {
        const struct trash_report *t = &s->reports[i].trash;

        if (t->shortage[0] != '\0' && t->shortened_us >= latest_us &&
            seconds_since(sum->horizon_us) < sum->newest->keep_s) {
            found = i;
            latest_us = t->shortened_us;
        }
    }
    return found;
}

static bool omits_contents(const struct survey *s, unsigned node)
{
    return s->reports[node].trash.omits_contents;
}

/* --- text --- */

/* Exact, since an admin has chosen it. */
static struct duration_text retention_text(uint64_t seconds)
{
    static const struct {
        unsigned seconds;
        const char *name;
    } units[] = {{DAY_S, "day"}, {3600, "hour"}, {60, "minute"}, {1, "second"}};
    struct duration_text d;
    size_t i = 0;

    while (seconds % units[i].seconds != 0)
        i++;
    seconds /= units[i].seconds;
    (void)snprintf(d.text, sizeof(d.text), "%" PRIu64 " %s%s", seconds, units[i].name,
                   seconds == 1 ? "" : "s");
    return d;
}

static void print_shortages(const struct survey *s, const struct trash_summary *sum)
{
    unsigned node = find_shortener(s, sum);
    struct err names = {0};

    if (node < s->layout->n_nodes) {
        const struct trash_report *t = &s->reports[node].trash;

        output_line("%s shortened the trash %s ago, %s.", s->layout->nodes[node].id,
                    diagnosis_duration((double)seconds_since(t->shortened_us)).text,
                    strcmp(t->shortage, "entries") == 0  ? "because it had too many entries"
                    : strcmp(t->shortage, "memory") == 0 ? "to a tenth of its memory"
                                                         : "for lack of space");
    }
    if (survey_select(s, omits_contents, &names) > 0)
        output_line("These nodes are too full to keep what is deleted now: %s.", names.msg);
}

void trash_summary_print(const struct survey *s)
{
    struct trash_summary sum = trash_summary_of(s);

    if (sum.newest == NULL)
        return;
    if (sum.newest->mode == TRASH_UNDECIDED) {
        output_line("There is no trash yet. Once all nodes are upgraded, run 'kvctl trash keep 1d' "
                    "or 'kvctl trash off'.");
    } else if (sum.newest->mode == TRASH_OFF) {
        output_line("The trash is off: it records who has deleted what, but keeps no contents.");
    } else {
        output_line("The trash keeps %s, and reaches back %s. It holds about %s, counting all "
                    "replicas.",
                    retention_text(sum.newest->keep_s).text,
                    diagnosis_duration((double)seconds_since(sum.horizon_us)).text,
                    quantity_size(sum.held_bytes).text);
        print_shortages(s, &sum);
    }
    if (sum.newest->mode != TRASH_ON && s->schedule == SCHEDULE_NONE)
        output_line("Nothing protects against a mistaken deletion: see 'kvctl trash keep' and "
                    "'kvctl snapshot schedule'.");
}

static struct cursor exclusions_of(const struct trash_summary *sum)
{
    return cursor_of(sum->newest != NULL ? buf_span(&sum->newest->excluded) : (struct span){0});
}

void trash_summary_print_exclusions(const struct survey *s)
{
    struct trash_summary sum = trash_summary_of(s);

    for (struct cursor c = exclusions_of(&sum); cursor_left(&c) > 0;) {
        struct span prefix = cursor_bytes32(&c);

        output_line("Excluded: %.*s", prefix.len > 0 ? (int)prefix.len : 1,
                    prefix.len > 0 ? (const char *)prefix.data : "/");
    }
}

/* --- JSON --- */

static void put_shortages(const struct survey *s, const struct trash_summary *sum, struct json *j)
{
    unsigned node = find_shortener(s, sum);

    if (node < s->layout->n_nodes) {
        field_begin(j, "shortened", '{');
        field_text(j, "node", s->layout->nodes[node].id);
        field_text(j, "reason", s->reports[node].trash.shortage);
        peers_json_wall(j, "at", s->reports[node].trash.shortened_us);
        json_end(j, '}');
    }
    field_begin(j, "nodes_omitting_contents", '[');
    for (unsigned i = 0; i < s->layout->n_nodes; i++)
        if (omits_contents(s, i))
            json_text(j, s->layout->nodes[i].id);
    json_end(j, ']');
}

void trash_summary_json(const struct survey *s, struct json *j)
{
    struct trash_summary sum = trash_summary_of(s);

    json_begin(j, '{');
    field_text(j, "state", sum.newest != NULL ? trash_mode_name(sum.newest->mode) : "unknown");
    if (sum.newest != NULL && sum.newest->mode != TRASH_UNDECIDED) {
        field_number(j, "keep_s", sum.newest->keep_s);
        field_number(j, "reach_s", seconds_since(sum.horizon_us));
        peers_json_wall(j, "begins", sum.horizon_us);
        field_number(j, "entries", sum.n_entries);
        field_number(j, "held_bytes", sum.held_bytes);
        put_shortages(s, &sum, j);
        field_begin(j, "excluded", '[');
        for (struct cursor c = exclusions_of(&sum); cursor_left(&c) > 0;) {
            json_begin(j, '{');
            json_field_key(j, "prefix", cursor_bytes32(&c));
            json_end(j, '}');
        }
        json_end(j, ']');
    }
    json_end(j, '}');
}
