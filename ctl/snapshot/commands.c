/* commands.c - kvctl snapshot create, delete and schedule. */
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "common/base/text.h"
#include "common/cluster/cluster_catalog.h"
#include "common/cluster/cluster_cut.h"
#include "common/proto/snapshot/tiers.h"
#include "ctl/base/connection.h"
#include "ctl/base/output.h"
#include "ctl/base/path.h"
#include "ctl/base/progress.h"
#include "ctl/snapshot/list.h"

/* --- create ----------------------------------------------------------------------------------- */

static atomic_bool interrupted;

/* A second signal ends the process; the nodes then clean up. */
static void on_signal(int signum)
{
    interrupted = true;
    signal(signum, SIG_DFL);
}

static int on_tick(void *ctx, const struct snap *so_far)
{
    struct progress *progress = ctx;

    progress->n_keys = so_far->n_keys;
    progress->n_bytes = so_far->n_bytes;
    progress_update(progress);
    return interrupted ? -EINTR : 0;
}

static int report_created(const struct ctl *ctl, const struct snap *s, struct progress *progress)
{
    struct json j = {.out = &(struct buf){0}};
    char verb[CATALOG_NAME_LEN_MAX + 32];

    progress->n_keys = s->n_keys;
    progress->n_bytes = s->n_bytes;
    if (s->n_keys == 0 && s->prefix.len > 0)
        output_warn("no key begins with '%s'", ctl_option(ctl, "prefix"));
    if (!ctl->json) {
        snprintf(verb, sizeof(verb), "Created the snapshot %s:", ctl->operands[0]);
        progress_print(progress, stdout, verb);
        return 0;
    }
    json_begin(&j, '{');
    field_text(&j, "name", ctl->operands[0]);
    progress_json(progress, &j);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

static int run_create(struct ctl *ctl, struct err *err)
{
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP};
    struct progress progress;
    struct capture_args args = {
        .snap.name = span_str(ctl->operands[0]), .tick = on_tick, .ctx = &progress};
    enum tier tier = tier_of_name(args.snap.name);
    int rc;

    if (snap_check_name(args.snap.name, err) < 0)
        return EXIT_USAGE;
    rc = path_resolve_option(ctl, "prefix", PATH_PREFIX, PATH_LOOKS, &args.snap.prefix, err);
    if (rc != EXIT_OK)
        return rc;
    if (tier != TIER_MANUAL)
        return err_set(err, EXIT_USAGE,
                       "names that begin with '%s-' are reserved for scheduled snapshots",
                       tier_word(tier));
    rc = ctl_connect(ctl, err);
    if (rc < 0)
        return rc;
    for (size_t i = 0; i < sizeof(signals) / sizeof(*signals); i++)
        if (signal(signals[i], on_signal) == SIG_IGN)
            signal(signals[i], SIG_IGN);
    progress_start(&progress);
    rc = cluster_capture(ctl->cluster, &args, NULL, err);
    progress_end(&progress);
    if (rc == -EINTR)
        err_set(err, rc, "interrupted");
    return rc < 0 ? err_wrap(err, rc, "cannot create the snapshot")
                  : report_created(ctl, &args.snap, &progress);
}

const struct command snapshot_create_command = {
    .name = "snapshot create",
    .operands = "NAME",
    .summary = "Take a snapshot of the keys.",
    .details = "The cluster stays in use. Mounts show the snapshot in .kvfs/snapshots/NAME.",
    .example = "before-cleanup",
    .manual = "../guide/snapshots.md",
    .n_operands_min = 1,
    .n_operands_max = 1,
    .options = {{.name = "prefix",
                 .value = "PREFIX",
                 .help = "Include only keys that begin with PREFIX."}},
    .run = run_create,
};

/* --- delete ----------------------------------------------------------------------------------- */

static int remove_named(void *name, struct catalog *c)
{
    struct snap *s = catalog_find(c, span_str(name));

    if (s == NULL)
        return -ENOENT;
    catalog_remove(c, s);
    return 0;
}

static int run_delete(struct ctl *ctl, struct err *err)
{
    struct json j = {.out = &(struct buf){0}};
    char *name = ctl->operands[0];
    int rc;

    if (snap_check_name(span_str(name), err) < 0)
        return EXIT_USAGE;
    rc = ctl_connect(ctl, err);
    if (rc == 0)
        rc = cluster_change_catalog(ctl->cluster, (struct catalog_change){remove_named, name}, NULL,
                                    err);
    if (rc < 0)
        return rc == -ENOENT ? err_set(err, rc, "there is no snapshot '%s'", name) : rc;
    if (!ctl->json) {
        output_line("Deleted the snapshot %s.", name);
        return 0;
    }
    json_begin(&j, '{');
    field_text(&j, "deleted", name);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

const struct command snapshot_delete_command = {
    .name = "snapshot delete",
    .operands = "NAME",
    .summary = "Delete a snapshot.",
    .details = "The nodes free its space in the background.",
    .example = "before-cleanup",
    .manual = "../guide/snapshots.md",
    .choices = "@snapshots",
    .n_operands_min = 1,
    .n_operands_max = 1,
    .run = run_delete,
};

/* --- schedule --------------------------------------------------------------------------------- */

static int parse_tier(const char *text, uint32_t keep[N_TIERS], struct err *err)
{
    for (enum tier t = TIER_HOURLY; t < N_TIERS; t++) {
        size_t len = strlen(tier_word(t));
        const char *count;
        uint64_t n;

        if (strncmp(text, tier_word(t), len) != 0 || text[len] != '=')
            continue;
        count = text + len + 1;
        if (!text_number(span_str(count), TIERS_KEEP_MAX, &n) || n < 1)
            return err_set(err, EXIT_USAGE, "%s: '%s' is not a number from 1 to %u", tier_word(t),
                           count, TIERS_KEEP_MAX);
        if (keep[t] != 0)
            return err_set(err, EXIT_USAGE, "%s is given twice", tier_word(t));
        keep[t] = (uint32_t)n;
        return EXIT_OK;
    }
    return err_set(err, EXIT_USAGE, "'%s' is not hourly=N, daily=N or weekly=N, or 'off' alone",
                   text);
}

static int parse_schedule(const struct ctl *ctl, uint32_t keep[N_TIERS], struct err *err)
{
    if (ctl->n_operands == 1 && strcmp(ctl->operands[0], "off") == 0)
        return EXIT_OK;
    for (unsigned i = 0; i < ctl->n_operands; i++)
        if (parse_tier(ctl->operands[i], keep, err) != EXIT_OK)
            return EXIT_USAGE;
    if (keep[TIER_HOURLY] + keep[TIER_DAILY] + keep[TIER_WEEKLY] > TIERS_KEEP_MAX)
        return err_set(err, EXIT_USAGE, "a schedule keeps at most %u snapshots", TIERS_KEEP_MAX);
    return EXIT_OK;
}

static int set_schedule(void *ctx, struct catalog *c)
{
    const struct catalog *wanted = ctx;

    if (memcmp(c->keep, wanted->keep, sizeof(c->keep)) != 0)
        c->scheduled_us = wanted->scheduled_us;
    memcpy(c->keep, wanted->keep, sizeof(c->keep));
    return 0;
}

static int run_schedule(struct ctl *ctl, struct err *err)
{
    struct catalog wanted = {0};
    int rc = parse_schedule(ctl, wanted.keep, err);

    if (rc == 0)
        rc = ctl_connect(ctl, err);
    if (rc == 0 && ctl->n_operands > 0) {
        wanted.scheduled_us = cluster_now(ctl->cluster).now_us;
        rc = cluster_change_catalog(ctl->cluster, (struct catalog_change){set_schedule, &wanted},
                                    NULL, err);
    }
    return rc != 0 ? rc : schedule_print(ctl, err);
}

const struct command snapshot_schedule_command = {
    .name = "snapshot schedule",
    .operands = "[TIER=N...|off]",
    .summary = "Set or show the snapshot schedule.",
    .details = "TIER is hourly, daily or weekly, in UTC. The nodes keep the latest N snapshots of "
               "each tier, and delete older ones. If you omit a tier, its existing snapshots are "
               "kept.",
    .example = "hourly=24 daily=7",
    .manual = "../guide/snapshots.md",
    .choices = "hourly= daily= weekly= off",
    .n_operands_max = N_TIERS - 1,
    .run = run_schedule,
};
