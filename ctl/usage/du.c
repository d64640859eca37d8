/* du.c - kvctl du: its options, and its table or JSON. */
#include <inttypes.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/quantity.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/snapshot/catalog.h"
#include "ctl/base/connection.h"
#include "ctl/base/operand.h"
#include "ctl/base/output.h"
#include "ctl/base/path.h"
#include "ctl/usage/census.h"
#include "ctl/usage/retained.h"

#define DEPTH_MAX 2048U
#define LIMIT_DEFAULT 1000U
#define LIMIT_MAX 100000U

/* --- text --- */

static void add_figures(struct table *table, struct usage used)
{
    table_cell(table, "%s", quantity_size((uint64_t)used.bytes).text);
    table_cell(table, "%s", quantity_grouped(used.keys).text);
}

static void add_named(struct table *table, struct span name, struct usage used)
{
    add_figures(table, used);
    table_cell(table, "%.*s", (int)name.len, (const char *)name.data);
}

static void add_owner(struct table *table, const struct breakdown_row *row)
{
    const struct passwd *user = row->owner != NO_OWNER ? getpwuid((uid_t)row->owner) : NULL;

    add_figures(table, row->used);
    if (row->owner == NO_OWNER)
        table_cell(table, "(no owner)");
    else if (user == NULL)
        table_cell(table, "%" PRId64, row->owner);
    else
        table_cell(table, "%" PRId64 " (%s)", row->owner, user->pw_name);
}

static void add_paths(struct table *table, const struct breakdown *b)
{
    for (size_t d = 0, f = 0; d < b->directories.n || f < b->files.n;) {
        bool is_file = d == b->directories.n ||
                       (f < b->files.n &&
                        breakdown_row_compare(&b->files.rows[f], &b->directories.rows[d]) < 0);
        const struct breakdown_row *row = is_file ? &b->files.rows[f++] : &b->directories.rows[d++];

        add_named(table, buf_span(&row->name), row->used);
    }
}

static int print_table(const struct breakdown *b)
{
    const char *const headings[] = {">SIZE", ">KEYS", b->by_owner ? "OWNER" : "PATH", NULL};
    struct usage rest = breakdown_rest(b);
    struct table table;
    int rc;

    table_init(&table, headings);
    add_named(&table,
              b->prefix.len > 0 && !b->by_owner ? buf_span(&b->prefix) : span_str("(all keys)"),
              b->total);
    add_paths(&table, b);
    for (size_t i = 0; i < b->owners.n; i++)
        add_owner(&table, &b->owners.rows[i]);
    if (!usage_is_zero(rest))
        add_named(&table, span_str("(other)"), rest);
    rc = table_print(&table);
    if (b->directories.more || b->files.more || b->owners.more)
        output_warn("smaller rows are left out; --limit shows more");
    return rc;
}

/* --- JSON --- */

static void add_usage(struct json *j, struct usage used)
{
    field_number(j, "bytes", (uint64_t)used.bytes);
    field_number(j, "keys", (uint64_t)used.keys);
}

/* name_field NULL: the rows are of owners. */
static void add_array(struct json *j, const char *name, const struct breakdown_rows *r,
                      const char *name_field)
{
    field_begin(j, name, '[');
    for (size_t i = 0; i < r->n; i++) {
        json_begin(j, '{');
        if (name_field != NULL)
            json_field_key(j, name_field, buf_span(&r->rows[i].name));
        else if (r->rows[i].owner != NO_OWNER)
            field_number(j, "uid", (uint64_t)r->rows[i].owner);
        add_usage(j, r->rows[i].used);
        json_end(j, '}');
    }
    json_end(j, ']');
}

static int print_json(const struct breakdown *b)
{
    struct json j = {.out = &(struct buf){0}};

    json_begin(&j, '{');
    json_field_key(&j, "prefix", buf_span(&b->prefix));
    add_usage(&j, b->total);
    if (b->by_owner) {
        add_array(&j, "owners", &b->owners, NULL);
    } else {
        add_array(&j, "directories", &b->directories, "prefix");
        add_array(&j, "files", &b->files, "key");
        field_flag(&j, "more_files", b->files.more);
    }
    field_flag(&j, "more", b->directories.more || b->owners.more);
    field_begin(&j, "other", '{');
    add_usage(&j, breakdown_rest(b));
    json_end(&j, '}');
    json_end(&j, '}');
    return output_json(stdout, &j);
}

/* --- the command --- */

static int read_options(struct ctl *ctl, struct breakdown *b, int64_t *age_s, struct err *err)
{
    const char *age = ctl_option(ctl, "older-than"), *snapshot = ctl_option(ctl, "snapshot");
    int rc = ctl_option_number(ctl, "depth", DEPTH_MAX, &b->depth, err);
    struct span dir = {0};

    b->by_owner = ctl_option(ctl, "by-owner") != NULL;
    if (b->by_owner && ctl_option(ctl, "depth") != NULL)
        return err_set(err, EXIT_USAGE, "--by-owner and --depth cannot be combined");
    if (snapshot != NULL && snap_check_name(span_str(snapshot), err) < 0)
        return EXIT_USAGE;
    if (rc == EXIT_OK)
        rc = ctl_option_number(ctl, "limit", LIMIT_MAX, &b->limit, err);
    if (rc == EXIT_OK && age != NULL)
        rc = operand_age("--older-than", age, age_s, err);
    if (rc == EXIT_OK && ctl->n_operands > 0)
        rc = path_resolve(ctl, ctl->operands[0], PATH_DIRECTORY, PATH_LOOKS, &dir, err);
    return rc == EXIT_OK ? buf_set(&b->prefix, dir) : rc;
}

static int run(struct ctl *ctl, struct err *err)
{
    struct breakdown b = {.depth = 1, .limit = LIMIT_DEFAULT, .before_ns = INT64_MAX};
    const char *snapshot = ctl_option(ctl, "snapshot");
    bool may_be_file = ctl->n_operands > 0 && !key_is_marker(span_str(ctl->operands[0]));
    int64_t age_s = -1;
    int rc = read_options(ctl, &b, &age_s, err);

    if (rc == EXIT_OK)
        rc = ctl_connect(ctl, err);
    if (rc == EXIT_OK && age_s >= 0)
        b.before_ns = ((int64_t)cluster_now(ctl->cluster).now_us - age_s * 1000000) * 1000;
    if (rc == EXIT_OK)
        rc = snapshot != NULL ? retained_take(ctl, snapshot, &b, may_be_file, err)
                              : census_take(ctl, &b, may_be_file, err);
    if (rc == EXIT_OK)
        rc = ctl->json ? print_json(&b) : print_table(&b);
    breakdown_fini(&b);
    return rc;
}

const struct command du_command = {
    .name = "du",
    .operands = "[PATH]",
    .summary = "Show what takes the space.",
    .details = "Sizes exclude replication and holes, and a file with hard links counts once. The "
               "row `(other)` has the directory's own key, unfinished uploads, and the rows that "
               "are left out.",
    .example = "team/ --depth 2",
    .manual = "../guide/quotas.md",
    .notes = "It shows bytes and keys, and lists the largest directories and files first.",
    .n_operands_max = 1,
    .options = {{.name = "depth", .value = "N", .fallback = "`1`", .help = "Show N levels."},
                {.name = "limit",
                 .value = "N",
                 .fallback = "`1000`",
                 .help = "Show the N largest directories, and as many files."},
                {.name = "by-owner", .help = "Show a row for each owner instead."},
                {.name = "older-than",
                 .value = "AGE",
                 .help = "Count only files that were last modified before then, such as `90d`."},
                {.name = "snapshot",
                 .value = "NAME",
                 .help = "Count this snapshot's files that were deleted or changed since."}},
    .run = run,
};
