/* expire.c - kvctl expire set, list and remove. The nodes do the deleting. */
#include <errno.h>
#include <inttypes.h>

#include "common/base/quantity.h"
#include "common/cluster/cluster_trash.h"
#include "common/cluster/holders.h"
#include "common/cluster/peers.h"
#include "common/expiry/cluster_expiry.h"
#include "common/proto/attrs/marker.h"
#include "ctl/base/operand.h"
#include "ctl/base/output.h"
#include "ctl/base/path.h"
#include "ctl/retention/overlap.h"
#include "ctl/status/survey.h"
#include "ctl/status/trash_summary.h"
#include "ctl/tree/outcome.h"
#include "ctl/write/absence.h"

#define MANUAL "../guide/expiry.md"

static int read_rules(struct ctl *ctl, struct buf *list, struct corrections *past, struct err *err)
{
    const struct read_args args = expiry_read_args();
    int rc = ctl_connect(ctl, err);

    if (rc < 0)
        return rc;
    rc = cluster_read_expiry(ctl->cluster, &args, nullptr, list, past, err);
    return rc == -EACCES ? err_set(err, rc,
                                   "reading the rules needs a token without a prefix, and changing "
                                   "them an admin's")
                         : rc;
}

static int change_rules(struct ctl *ctl, struct expiry_change change, struct err *err)
{
    int rc =
        cluster_change_expiry(ctl->cluster, &(struct expiry_edit){.change = change}, nullptr, err);

    if (rc == -EACCES)
        return err_set(err, rc, "only an admin may change expiry rules with kvctl");
    return rc == -EALREADY ? 0 : rc;
}

/* --- what a rule meets --- */

static bool overlap(struct span a, struct span b)
{
    return span_has_prefix(a, b) || span_has_prefix(b, a);
}

static void warn_of_trash(const struct trash_report *trash, struct span prefix)
{
    if (trash->mode == TRASH_OFF)
        output_warn("the trash is off, so expired files of %.*s cannot be brought back",
                    (int)prefix.len, prefix.data);
    for (struct cursor c = cursor_of(buf_span(&trash->excluded));
         trash->mode == TRASH_ON && cursor_left(&c) > 0;) {
        struct span dir = cursor_bytes32(&c), shown = path_shown(dir);

        if (overlap(dir, prefix))
            output_warn("the trash excludes %.*s, so expired files there cannot be brought back",
                        (int)shown.len, shown.data);
    }
}

static int warn_of_rules(struct ctl *ctl, struct span list, struct err *err)
{
    struct survey s = {};
    int rc = list.len > 0 ? survey_take(ctl, &s, err) : 0;
    const struct trash_report *trash =
        list.len > 0 && rc == 0 ? trash_summary_of(&s).newest : nullptr;
    struct err holder;

    for (struct span prefix = {};
         rc == 0 && (prefix = expiry_rules_next_prefix(list, prefix)).len > 0;) {
        if (trash != nullptr)
            warn_of_trash(trash, prefix);
        if (holders_check_tree(ctl->cluster, prefix, &holder) == -EBUSY)
            output_warn("the rule of %.*s skips a tree: %s", (int)prefix.len, prefix.data,
                        holder.msg);
    }
    overlap_warn_of_rules(ctl->cluster, list);
    survey_fini(&s);
    return rc;
}

/* --- list --- */

static void add_json(struct json *j, const struct expiry_rule *r)
{
    json_begin(j, '{');
    json_field_key(j, "prefix", r->prefix);
    json_field_key(j, "id", r->id);
    field_flag(j, "enabled", !r->is_disabled);
    if (r->days > 0)
        field_number(j, "days", r->days);
    if (r->date > 0)
        peers_json_wall(j, "date", (uint64_t)r->date * DAY_S * 1000000);
    if (r->abort_days > 0)
        field_number(j, "abort_days", r->abort_days);
    json_end(j, '}');
}

static void add_row(struct table *t, const struct expiry_rule *r)
{
    table_cell(t, "%.*s", (int)r->prefix.len, r->prefix.data);
    table_cell(t, "%s", expiry_rule_term(r).text);
    table_cell(t, "%s", r->is_disabled ? "disabled" : "enabled");
    table_cell(t, "%.*s", (int)r->id.len, r->id.data);
}

static int print_rules(const struct ctl *ctl, struct span list)
{
    static const char *const headings[] = {"PREFIX", ">AGE", "STATE", "ID", nullptr};
    struct json j = {.out = &(struct buf){}};
    struct cursor c = cursor_of(list);
    struct expiry_rule rule;
    struct table t;

    if (!ctl->json) {
        table_init(&t, headings);
        while (expiry_rule_next(&c, &rule))
            add_row(&t, &rule);
        return table_print(&t);
    }
    json_begin(&j, '{');
    field_begin(&j, "rules", '[');
    while (expiry_rule_next(&c, &rule))
        add_json(&j, &rule);
    json_end(&j, ']');
    json_end(&j, '}');
    return output_json(stdout, &j);
}

static int run_list(struct ctl *ctl, struct err *err)
{
    struct buf list = {};
    int rc = read_rules(ctl, &list, nullptr, err);

    if (rc == 0)
        rc = print_rules(ctl, buf_span(&list));
    if (rc == 0)
        rc = warn_of_rules(ctl, buf_span(&list), err);
    buf_fini(&list);
    return rc;
}

const struct command expire_list_command = {
    .name = "expire list",
    .summary = "List the expiry rules, also those of S3's lifecycle.",
    .manual = MANUAL,
    .run = run_list,
};

/* --- set --- */

static int take_rule(struct ctl *ctl, struct expiry_rule *out, struct err *err)
{
    const char *age = ctl->operands[1];
    int64_t seconds;
    int rc = operand_age("AGE", age, &seconds, err);

    if (rc != EXIT_OK || seconds < DAY_S || seconds % DAY_S != 0 ||
        seconds / DAY_S > EXPIRY_DAYS_MAX)
        return err_set(err, EXIT_USAGE,
                       "AGE: '%.100s' is not a number of whole days from 1d to %ud", age,
                       EXPIRY_DAYS_MAX);
    out->days = (uint32_t)(seconds / DAY_S);
    rc = path_resolve(ctl, ctl->operands[0], PATH_DIRECTORY, PATH_CHANGES, &out->prefix, err);
    if (rc == EXIT_OK && out->prefix.len == 0)
        return err_set(err, EXIT_USAGE, "refusing to expire the whole cluster; name a directory");
    return rc;
}

static int count_due(struct ctl *ctl, const struct expiry_rules *rules, struct expiry_scan *scan,
                     struct err *err)
{
    struct progress progress = {};
    int rc = 0;

    progress_start(&progress);
    while (rc == 0 && !scan->is_over) {
        rc = cluster_scan_expiry(ctl->cluster, rules, scan, nullptr, err);
        progress.n_keys = scan->n_files;
        progress_update(&progress);
    }
    progress_end(&progress);
    return rc;
}

/* A rule further up that is due sooner goes on deleting, whatever this one says. */
static int check_others(struct ctl *ctl, const struct expiry_rule *rule, struct corrections *past,
                        struct err *err)
{
    struct buf list = {};
    struct expiry_rule other;
    int rc = read_rules(ctl, &list, past, err);
    uint64_t last_day = rc == 0 ? day_reached(cluster_now(ctl->cluster)) + rule->days : 0;

    for (struct cursor c = cursor_of(buf_span(&list)); rc == 0 && expiry_rule_next(&c, &other);)
        if (expiry_rule_deletes(&other) && other.days < rule->days && other.date <= last_day &&
            other.prefix.len < rule->prefix.len && span_has_prefix(rule->prefix, other.prefix))
            rc = err_set(err, -EEXIST,
                         "the rule of %.*s deletes these files %s%s already, and the shorter age "
                         "wins; remove that rule first",
                         (int)other.prefix.len, other.prefix.data, other.days > 0 ? "after " : "",
                         expiry_rule_term(&other).text);
    buf_fini(&list);
    return rc;
}

static int plan(struct ctl *ctl, const struct expiry_rule *rule, struct span list,
                struct expiry_scan *scan, struct err *err)
{
    struct expiry_rules planned = {.list = list};
    int rc = check_others(ctl, rule, &planned.past, err);

    if (rc == 0 && (rc = cluster_check_trash(ctl->cluster, err)) < 0)
        return err_wrap(err, rc, "expiry rules need a complete upgrade");
    if (rc == 0)
        rc = absence_check(ctl->cluster, rule->prefix, err);
    if (rc == 0)
        rc = buf_set(&scan->prefix, rule->prefix);
    if (rc == 0)
        rc = count_due(ctl, &planned, scan, err);
    if (rc == 0 && !ctl->json)
        output_line("%.*s has %s file%s, of which %s (%s) would be deleted now.",
                    (int)rule->prefix.len, rule->prefix.data,
                    quantity_grouped((int64_t)scan->n_files).text, scan->n_files == 1 ? "" : "s",
                    quantity_grouped((int64_t)scan->n_due).text,
                    quantity_size(scan->n_due_bytes).text);
    return rc == 0 ? warn_of_rules(ctl, list, err) : rc;
}

static int print_set(const struct ctl *ctl, const struct expiry_rule *rule,
                     const struct expiry_scan *scan, bool is_applied)
{
    struct json j = {.out = &(struct buf){}};

    if (!ctl->json) {
        if (is_applied)
            output_line("Files in %.*s now expire %" PRIu32 " day%s after their last change.",
                        (int)rule->prefix.len, rule->prefix.data, rule->days,
                        rule->days == 1 ? "" : "s");
        return 0;
    }
    json_begin(&j, '{');
    json_field_key(&j, "prefix", rule->prefix);
    field_number(&j, "days", rule->days);
    field_number(&j, "files", scan->n_files);
    field_number(&j, "due", scan->n_due);
    field_number(&j, "due_bytes", scan->n_due_bytes);
    field_flag(&j, "applied", is_applied);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

static int run_set(struct ctl *ctl, struct err *err)
{
    bool applies = ctl_option(ctl, "dry-run") == nullptr;
    struct expiry_rule rule = {};
    struct expiry_scan scan = {};
    struct buf list = {};
    int rc = take_rule(ctl, &rule, err);

    if (rc != EXIT_OK)
        return rc;
    expiry_rule_add(&list, &rule);
    rc = list.err < 0 ? list.err : plan(ctl, &rule, buf_span(&list), &scan, err);
    if (rc == 0 && applies)
        rc = scan.n_due > 0 ? outcome_confirm(ctl, err) : ctl_confirm(ctl, err);
    if (rc == 0 && applies)
        rc = change_rules(ctl, (struct expiry_change){rule.prefix, .added = buf_span(&list)}, err);
    if (rc == 0)
        rc = print_set(ctl, &rule, &scan, applies);
    expiry_scan_fini(&scan);
    buf_fini(&list);
    return rc;
}

const struct command expire_set_command = {
    .name = "expire set",
    .operands = "DIR AGE",
    .summary = "Delete a directory's files once they are old.",
    .details =
        "AGE is a number of days, weeks or years, such as 30d, and counts from a file's last "
        "change. It shows how many files are due at once, and asks for confirmation. "
        "Expired files go to the trash.",
    .example = "ci/artifacts/ 30d",
    .manual = MANUAL,
    .n_operands_min = 2,
    .n_operands_max = 2,
    .options = {{.name = "dry-run", .help = "Check and count, and change nothing."},
                {.name = "yes",
                 .help = "Do not ask for confirmation. Required without a terminal, if files are "
                         "due."}},
    .run = run_set,
};

/* --- remove --- */

static bool has_rule(struct span list, struct span prefix)
{
    struct expiry_rule rule;

    for (struct cursor c = cursor_of(list); expiry_rule_next(&c, &rule);)
        if (span_eq(rule.prefix, prefix))
            return true;
    return false;
}

/* A prefix from S3 need not end in a slash. */
static int find_prefix(struct ctl *ctl, struct span list, struct span *out, struct err *err)
{
    int rc = path_resolve(ctl, ctl->operands[0], PATH_PREFIX, PATH_CHANGES, out, err);

    if (rc == EXIT_OK && !has_rule(list, *out) && !key_is_marker(*out))
        rc = path_resolve(ctl, ctl->operands[0], PATH_DIRECTORY, PATH_CHANGES, out, err);
    if (rc == EXIT_OK && !has_rule(list, *out))
        return err_set(err, -ENOENT, "there is no rule for %.*s; see 'kvctl expire list'",
                       (int)path_shown(*out).len, path_shown(*out).data);
    return rc;
}

static int run_remove(struct ctl *ctl, struct err *err)
{
    struct expiry_rule other;
    struct buf list = {};
    struct span prefix = {};
    int rc = read_rules(ctl, &list, nullptr, err);

    if (rc == 0)
        rc = find_prefix(ctl, buf_span(&list), &prefix, err);
    if (rc == 0)
        rc = change_rules(ctl, (struct expiry_change){.prefix = prefix}, err);
    if (rc == 0)
        rc = read_rules(ctl, &list, nullptr, err);
    if (rc == 0 && ctl->json)
        rc = print_rules(ctl, buf_span(&list));
    else if (rc == 0)
        output_line("Removed the rule of %.*s", (int)prefix.len, prefix.data);
    if (rc == 0 && expiry_rules_find(buf_span(&list), prefix, EXPIRY_DATE_MAX, &other))
        output_warn("the rule of %.*s still deletes its files, %s%s", (int)other.prefix.len,
                    other.prefix.data, other.days > 0 ? "after " : "",
                    expiry_rule_term(&other).text);
    buf_fini(&list);
    return rc;
}

const struct command expire_remove_command = {
    .name = "expire remove",
    .operands = "PREFIX",
    .summary = "Remove an expiry rule.",
    .example = "ci/artifacts/",
    .manual = MANUAL,
    .n_operands_min = 1,
    .n_operands_max = 1,
    .run = run_remove,
};
