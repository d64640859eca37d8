/* ring.c - kvctl ring set, status and abort. */
#include <inttypes.h>
#include <limits.h>

#include "common/base/quantity.h"
#include "common/status/diagnosis.h"
#include "ctl/base/operand.h"
#include "ctl/ring/change.h"
#include "ctl/ring/transition.h"
#include "ctl/status/zones.h"

static void print_ring(const char *title, const struct ring *ring)
{
    output_line("%s replication_factor=%u virtual_nodes=%u hash=%s", title,
                ring_replication_factor(ring), ring_virtual_nodes(ring),
                ring_hash_name(ring_hash(ring)));
}

static int print_nodes(const struct survey *s)
{
    static const char *const headings[] = {"NODE", "ADDRESS", "STATE",  "MEMBERSHIP",
                                           "ZONE", ">WEIGHT", ">SHARE", NULL};
    const struct layout *l = s->layout;
    const struct ring *ring = l->target != NULL ? l->target : l->ring;
    struct table t;

    table_init(&t, headings);
    for (unsigned i = 0; i < l->n_nodes; i++) {
        const struct member *m = &l->nodes[i];

        if (!layout_is_member(l, i))
            continue;
        table_cell(&t, "%s", m->id);
        table_cell(&t, "%s", m->addr);
        table_cell(&t, "%s", diagnosis_state_name(s->reports[i].state));
        table_cell(&t, "%s", member_state_name(m->state));
        table_cell(&t, "%s", m->zone != NULL ? m->zone : "-");
        table_cell(&t, "%g", m->weight);
        table_cell(&t, "%.1f%%", 100 * ring_share(ring, i));
    }
    return table_print(&t);
}

static int print_text(const struct survey *s, const struct layout *first)
{
    const struct layout *l = s->layout;
    int rc = print_nodes(s);

    putchar('\n');
    output_line("Epoch:  %" PRIu32 "%s", l->epoch,
                l->aborted ? "; the last change was aborted" : "");
    print_ring("Ring:  ", l->ring);
    if (l->target != NULL)
        print_ring("Target:", l->target);
    if (l->copy_rate > 0)
        output_line("Each node copies at most %s/s.", quantity_size(l->copy_rate).text);
    if (rc == 0)
        rc = zones_print(l, NULL);
    transition_print(s, first);
    return rc;
}

static int print_json(const struct survey *s, const struct layout *first)
{
    struct json j = {.out = &(struct buf){0}};

    json_begin(&j, '{');
    zones_json(s->layout, NULL, &j);
    transition_json(s, first, &j);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

/* Zeros if it is not known, as with a token that may not list every key. */
static struct amount size_of_move(struct ctl *ctl, const struct survey *s)
{
    struct amount size = {0};
    struct plan plan = {0};
    struct err why;

    if (s->layout->target != NULL && ctl_open_cluster(ctl, &why) == 0 &&
        plan_init(&plan, ctl->cluster, s, &why) == 0)
        size = plan.moved;
    plan_fini(&plan);
    return size;
}

static int run_status(struct ctl *ctl, struct err *err)
{
    struct survey s = {0};
    int rc = survey_require(ctl, &s, err);
    const struct layout *first = s.layout;

    if (rc == 0 && ctl_option(ctl, "wait") != NULL)
        rc = transition_wait(ctl, first, size_of_move(ctl, &s), &s, err);
    if (rc == 0)
        rc = ctl->json ? print_json(&s, first) : print_text(&s, first);
    survey_fini(&s);
    return rc;
}

static int run_set(struct ctl *ctl, struct err *err)
{
    struct ring_settings settings = {0};

    for (unsigned i = 0; i < ctl->n_operands; i++)
        if (operand_setting(ctl->operands[i], &settings, err) != EXIT_OK)
            return EXIT_USAGE;
    return change_run(ctl, &settings.change, err);
}

static int run_abort(struct ctl *ctl, struct err *err)
{
    return change_run(ctl, NULL, err);
}

const struct command ring_set_command = {
    .name = "ring set",
    .operands = "NAME=VALUE...",
    .summary = "Change how keys are placed and copied.",
    .details = "NAME is replication_factor, virtual_nodes, hash or copy_rate. copy_rate limits "
               "the bytes per second that each node copies in a ring change or a recovery. It "
               "takes a number with K, M or G, or 'default', and can be set while keys move.",
    .example = "copy_rate=50M",
    .manual = "resizing.md",
    .choices = "replication_factor= virtual_nodes= hash= copy_rate=",
    .n_operands_min = 1,
    .n_operands_max = UINT_MAX,
    .options = {CHANGE_OPTIONS},
    .run = run_set,
};

const struct command ring_status_command = {
    .name = "ring status",
    .only_inspects = true,
    .summary = "Show the ring and the progress of a change.",
    .manual = "resizing.md",
    .options = {{.name = "wait", .help = "Wait until the current change has finished."}},
    .run = run_status,
};

const struct command ring_abort_command = {
    .name = "ring abort",
    .summary = "Cancel a change and return to the old ring.",
    .details = "You can cancel a change until all keys are copied. This needs only a quorum of "
               "the old ring.",
    .manual = "resizing.md",
    .options = {CHANGE_OPTIONS},
    .run = run_abort,
};
