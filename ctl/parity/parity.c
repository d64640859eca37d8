/* parity.c - kvctl parity, parity on and parity off. */
#include <errno.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/minmax.h"
#include "common/base/quantity.h"
#include "ctl/base/operand.h"
#include "ctl/base/output.h"
#include "ctl/base/polling.h"
#include "ctl/status/parity_summary.h"
#include "ctl/status/survey.h"
#include "ctl/status/passes.h"

#define MANUAL "parity.md"
#define AFTER_S_MAX (10 * 365 * 86400)
#define SPREAD_MAX_US 10000000U

struct change {
    struct ctl *ctl;
    struct parity_setting wanted; /* its serial is set by the write */
    bool keeps_after;             /* if parity is on already */
    struct survey survey;
};

static bool is_silent(const struct survey *s, unsigned node)
{
    return !report_has_details(&s->reports[node]);
}

static int show(const struct ctl *ctl, const struct survey *s)
{
    struct shards shards = shards_of(s->layout, s->reports);
    struct json j = {.out = &(struct buf){}};
    struct err names;

    if (survey_select(s, is_silent, &names) > 0)
        output_warn("the figures leave out the nodes that do not respond: %s", names.msg);
    if (!ctl->json) {
        parity_summary_print(&shards);
        return 0;
    }
    parity_summary_json(&shards, &j);
    return output_json(stdout, &j);
}

static int run_show(struct ctl *ctl, struct err *err)
{
    struct survey s = {};
    int rc = survey_require(ctl, &s, err);

    if (rc == 0)
        rc = show(ctl, &s);
    survey_fini(&s);
    return rc;
}

const struct command parity_command = {
    .name = "parity",
    .only_inspects = true,
    .choices = "",
    .summary = "Show whether parity is on, and what it saves.",
    .details = "The subcommands on and off change it.",
    .manual = MANUAL,
    .run = run_show,
};

/* --- before a change --- */

static bool is_not_up(const struct survey *s, unsigned node)
{
    return s->reports[node].state != STATE_UP;
}

static int check_on(const struct survey *s, struct err *err)
{
    struct err names;
    int rc = shards_check_members(s->layout, s->reports, err);

    if (rc == 0 && s->layout->target != nullptr)
        return err_set(err, -EBUSY, "the ring is changing; see 'kvctl ring status'");
    if (rc == 0 && survey_select(s, is_not_up, &names) > 0)
        return err_set(err, -EHOSTDOWN, "all nodes must be up, and these are not: %s", names.msg);
    return rc;
}

/* A whole block takes twice the room of its shard. */
static int check_off(const struct survey *s, struct err *err)
{
    for (unsigned i = 0; i < s->layout->n_nodes; i++) {
        const struct node_report *r = &s->reports[i];

        if (report_has_details(r) && r->parity.shard_bytes > r->disk_room)
            return err_set(err, -ENOSPC, "whole copies would not fit: %s needs %s, and has %s free",
                           s->layout->nodes[i].id, quantity_size(r->parity.shard_bytes).text,
                           quantity_size(r->disk_room).text);
    }
    return 0;
}

static int confirm_on(const struct change *c, struct err *err)
{
    const struct survey *s = &c->survey;
    unsigned n_replicas = ring_n_replicas(s->layout->ring);
    uint64_t whole = 0;

    if (shards_of(s->layout, s->reports).setting.is_on || c->ctl->json)
        return 0;
    for (const struct node_report *r = s->reports; r < s->reports + s->layout->n_nodes; r++)
        whole += r->bytes - min_u64(r->bytes, r->parity.shard_bytes);
    output_line("Parity halves the room of large files that do not compress. That frees up to %s.",
                quantity_size(whole / 2).text);
    output_line("It has a price:");
    output_line("  %u lost disks lose data. Without parity that takes %u.", n_replicas - 1,
                n_replicas);
    output_line("  One node alone cannot serve sharded files.");
    output_line("  While a node is down, deleting sharded files frees nothing.");
    output_line("  The nodes' stores cannot go back to 0.11.0.");
    return ctl_confirm(c->ctl, err);
}

/* --- the change --- */

/* The nodes may know a later serial than the key, if that was lost. */
static int edit(void *ctx, const struct record *, struct value present, struct draft *next)
{
    struct change *c = ctx;
    struct cursor in = cursor_of(value_span(present));
    struct parity_setting last = parity_setting_of(
        max_u64(cursor_u64(&in),
                parity_setting_number(shards_of(c->survey.layout, c->survey.reports).setting)));
    struct buf encoded = {};
    int err;

    if (last.serial >= PARITY_SERIAL_MAX)
        return -ERANGE;
    c->wanted.serial = last.serial + 1;
    if (c->keeps_after && last.is_on)
        c->wanted.after_s = last.after_s;
    buf_u64(&encoded, parity_setting_number(c->wanted));
    err = encoded.err < 0 ? encoded.err : value_copy(buf_span(&encoded), &next->value);
    next->replaces = true;
    buf_fini(&encoded);
    return err;
}

static int store_setting(struct change *c, struct err *err)
{
    struct write_args args = {.key = PARITY_KEY, .edit = edit, .ctx = c, .want_value = true};
    struct write_result res = {};
    int rc = cluster_write(c->ctl->cluster, &args, nullptr, &res);

    if (rc == -EACCES)
        err_set(err, rc, "changing parity needs an admin token");
    else if (rc < 0)
        err_set(err, rc, "cannot store the setting: %s",
                res.why.msg[0] != '\0' ? res.why.msg : strerror(-rc));
    write_result_fini(&res);
    return rc;
}

/* A request for a pass makes a node read the setting at once. */
static int look(void *change, struct err *err)
{
    struct change *c = change;
    int rc = survey_take(c->ctl, &c->survey, err);

    for (unsigned i = 0; (rc == 0 || rc == -EAGAIN) && i < c->survey.layout->n_nodes; i++) {
        const struct node_report *r = &c->survey.reports[i];

        if (r->state != STATE_UP || r->parity.fitness == PARITY_UNSUPPORTED ||
            r->parity.setting.serial >= c->wanted.serial)
            continue;
        (void)pass_follow(&(struct pass){}, c->ctl, ctl_address(c->ctl, c->survey.layout, i),
                          "parity", err);
        rc = err_set(err, -EAGAIN, "the setting is stored, but %s has not taken it yet",
                     c->survey.layout->nodes[i].id);
    }
    return rc;
}

static int run_change(struct ctl *ctl, struct parity_setting wanted, struct err *err)
{
    struct change c = {ctl, wanted,
                       .keeps_after = wanted.is_on && ctl_option(ctl, "after") == nullptr};
    int rc = survey_require(ctl, &c.survey, err);

    if (rc == 0)
        rc = (wanted.is_on ? check_on : check_off)(&c.survey, err);
    if (rc == 0)
        rc = ctl_connect(ctl, err);
    if (rc == 0 && wanted.is_on)
        rc = confirm_on(&c, err);
    if (rc == 0)
        rc = store_setting(&c, err);
    if (rc == 0)
        rc = polling_run(look, &c, clock_awake_us() + SPREAD_MAX_US, err);
    if (rc == 0)
        rc = show(ctl, &c.survey);
    survey_fini(&c.survey);
    return rc == -EAGAIN ? EXIT_ATTENTION : rc;
}

static int run_on(struct ctl *ctl, struct err *err)
{
    const char *after = ctl_option(ctl, "after");
    int64_t seconds = PARITY_AFTER_S_DEFAULT;
    int rc = after != nullptr ? operand_age("--after", after, &seconds, err) : EXIT_OK;

    if (rc != EXIT_OK)
        return rc;
    if (seconds > AFTER_S_MAX)
        return err_set(err, EXIT_USAGE, "--after: '%s' is more than 10y", after);
    return run_change(ctl, (struct parity_setting){.is_on = true, .after_s = (uint32_t)seconds},
                      err);
}

const struct command parity_on_command = {
    .name = "parity on",
    .summary = "Store settled data as shards of half the size.",
    .details =
        "Any two shards rebuild a block, so two lost disks of three then lose data. It needs "
        "three or more replicas, and all nodes up. They must use RocksDB, and sync each write.",
    .example = "--after 1d",
    .manual = MANUAL "#turning-it-on",
    .options = {{.name = "after",
                 .value = "DURATION",
                 .help = "Keep new data whole for this long (default: as before, or 1h)."},
                {.name = "yes", .help = "Do not ask for confirmation."}},
    .run = run_on,
};

static int run_off(struct ctl *ctl, struct err *err)
{
    return run_change(ctl, (struct parity_setting){}, err);
}

const struct command parity_off_command = {
    .name = "parity off",
    .summary = "Return to whole copies.",
    .details = "It refuses if those would not fit. The nodes rebuild them in the background: see "
               "'kvctl wait parity'.",
    .manual = MANUAL "#turning-it-off",
    .run = run_off,
};
