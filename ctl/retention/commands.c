/* commands.c - kvctl trash, and its subcommands. */
#include <errno.h>
#include <string.h>

#include "ctl/base/operand.h"
#include "ctl/base/output.h"
#include "ctl/base/path.h"
#include "ctl/retention/change.h"
#include "ctl/status/trash_summary.h"

#define MANUAL "../guide/trash.md"

static int show(struct ctl *ctl, struct survey *s)
{
    struct json j = {.out = &(struct buf){0}};

    if (ctl->json) {
        trash_summary_json(s, &j);
        return output_json(stdout, &j);
    }
    survey_count_snapshots(ctl, s);
    trash_summary_print(s);
    trash_summary_print_exclusions(s);
    return 0;
}

static int run_show(struct ctl *ctl, struct err *err)
{
    struct survey s = {0};
    int rc = survey_require(ctl, &s, err);

    if (rc == 0)
        rc = show(ctl, &s);
    survey_fini(&s);
    return rc;
}

const struct command trash_command = {
    .name = "trash",
    .only_inspects = true,
    .choices = "",
    .summary = "Show the trash's retention, reach, size and exclusions.",
    .details = "The subcommands keep, off, exclude, include and empty change it.",
    .manual = MANUAL "#retention",
    .run = run_show,
};

/* --- changes --- */

static int confirm_erasure(const struct ctl *ctl, const struct policy_change *change,
                           struct err *err)
{
    struct span shown = path_shown(change->path);

    if (change->kind != CHANGE_EMPTY && change->kind != CHANGE_EXCLUDE)
        return 0;
    if (ctl_can_confirm(ctl) && ctl_option(ctl, "yes") == NULL)
        output_line("What was deleted or overwritten in %.*s cannot be brought back after this.",
                    (int)shown.len, shown.data);
    return ctl_confirm(ctl, err);
}

static int run_change(struct ctl *ctl, const struct policy_change *change, struct err *err)
{
    struct span shown = path_shown(change->path);
    struct survey s = {0};
    int rc = survey_require(ctl, &s, err);

    if (rc == 0)
        rc = policy_change_check(change, &s, err);
    if (rc == 0)
        rc = ctl_connect(ctl, err);
    if (rc == 0)
        rc = confirm_erasure(ctl, change, err);
    if (rc == 0)
        rc = policy_change_make(ctl, change, &s, err);
    if (rc == 0 && !ctl->json && change->kind == CHANGE_EMPTY)
        output_line("Emptied the trash of %.*s", (int)shown.len, shown.data);
    if (rc == 0)
        rc = show(ctl, &s);
    if (rc == 0 && !ctl->json && change->kind == CHANGE_OFF && trash_summary_of(&s).n_entries > 0)
        output_line("What it holds already stays for up to a day: see 'kvctl trash empty'.");
    survey_fini(&s);
    return rc;
}

static int run_keep(struct ctl *ctl, struct err *err)
{
    int64_t seconds;
    int rc = operand_age("DURATION", ctl->operands[0], &seconds, err);

    if (rc != EXIT_OK)
        return rc;
    if (seconds == 0)
        return err_set(err, EXIT_USAGE, "to keep nothing, run 'kvctl trash off'");
    if ((uint64_t)seconds > TRASH_KEEP_MAX_US / 1000000)
        return err_set(err, EXIT_USAGE, "DURATION: '%s' is more than 10y", ctl->operands[0]);
    return run_change(
        ctl, &(struct policy_change){CHANGE_KEEP, .keep_us = (uint64_t)seconds * 1000000}, err);
}

const struct command trash_keep_command = {
    .name = "trash keep",
    .operands = "DURATION",
    .summary = "Turn the trash on, and set how long it keeps things.",
    .details = "DURATION is a number with the unit s, m, h, d, w or y. A shorter one erases what "
               "is older. On an upgraded cluster, this or 'trash off' is the last step of the "
               "upgrade, after which the nodes cannot go back to 0.11.0.",
    .example = "3d",
    .manual = MANUAL "#retention",
    .n_operands_min = 1,
    .n_operands_max = 1,
    .run = run_keep,
};

static int run_off(struct ctl *ctl, struct err *err)
{
    return run_change(ctl, &(struct policy_change){.kind = CHANGE_OFF}, err);
}

const struct command trash_off_command = {
    .name = "trash off",
    .summary = "Keep no contents in the trash.",
    .details = "The nodes still record for a day who has deleted what.",
    .manual = MANUAL "#retention",
    .run = run_off,
};

static int run_on_path(struct ctl *ctl, struct policy_change change, enum path_kind kind,
                       struct err *err)
{
    int rc = EXIT_OK;

    if (ctl->n_operands > 0)
        rc = path_resolve(ctl, ctl->operands[0], kind, PATH_CHANGES, &change.path, err);
    return rc != EXIT_OK ? rc : run_change(ctl, &change, err);
}

static int run_exclude(struct ctl *ctl, struct err *err)
{
    return run_on_path(ctl, (struct policy_change){.kind = CHANGE_EXCLUDE}, PATH_DIRECTORY, err);
}

const struct command trash_exclude_command = {
    .name = "trash exclude",
    .operands = "DIR",
    .summary = "Keep nothing of a directory in the trash.",
    .details = "This also erases what the trash holds of it. Its deletions are no longer recorded.",
    .example = "ci/cache/",
    .manual = MANUAL "#excluding-and-emptying",
    .n_operands_min = 1,
    .n_operands_max = 1,
    .options = {{.name = "yes", .help = "Do not ask for confirmation."}},
    .run = run_exclude,
};

static int run_include(struct ctl *ctl, struct err *err)
{
    return run_on_path(ctl, (struct policy_change){.kind = CHANGE_INCLUDE}, PATH_DIRECTORY, err);
}

const struct command trash_include_command = {
    .name = "trash include",
    .operands = "DIR",
    .summary = "End the exclusion of a directory.",
    .example = "ci/cache/",
    .manual = MANUAL "#excluding-and-emptying",
    .n_operands_min = 1,
    .n_operands_max = 1,
    .run = run_include,
};

static int run_empty(struct ctl *ctl, struct err *err)
{
    return run_on_path(ctl, (struct policy_change){.kind = CHANGE_EMPTY}, PATH_ENTRY, err);
}

const struct command trash_empty_command = {
    .name = "trash empty",
    .operands = "[PATH]",
    .summary = "Erase the trash, or what it holds of a file or directory.",
    .details = "It returns when the nodes that are up have erased it. Snapshots and backups keep "
               "their copies.",
    .example = "team/secrets.env",
    .manual = MANUAL "#excluding-and-emptying",
    .n_operands_max = 1,
    .options = {{.name = "yes", .help = "Do not ask for confirmation."}},
    .run = run_empty,
};
