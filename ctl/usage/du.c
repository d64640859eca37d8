/* du.c - kvctl du. */
#include <jansson.h>

#include "common/base/quantity.h"
#include "ctl/base/operand.h"
#include "ctl/usage/document.h"

#define DEPTH_MAX 2048U
#define LIMIT_DEFAULT 1000U
#define LIMIT_MAX 100000U

static void add_row(struct table *t, const json_t *directory)
{
    table_cell(t, "%s", quantity_size((uint64_t)document_number(directory, "bytes")).text);
    table_cell(t, "%s", quantity_grouped(document_number(directory, "keys")).text);
    document_prefix_cell(t, directory);
}

static int print(const json_t *document)
{
    static const char *const headings[] = {">SIZE", ">KEYS", "PREFIX", NULL};
    const json_t *directories = json_object_get(document, "directories");
    struct table t;
    int rc;

    table_init(&t, headings);
    add_row(&t, document);
    for (size_t i = 0; i < json_array_size(directories); i++)
        add_row(&t, json_array_get(directories, i));
    rc = table_print(&t);
    if (json_is_true(json_object_get(document, "more")))
        output_warn("smaller directories are left out; --limit shows more");
    return rc;
}

static int run(struct ctl *ctl, struct err *err)
{
    unsigned depth = 1, limit = LIMIT_DEFAULT;
    struct buf prefix = {0}, target = {0};
    int rc = ctl_option_number(ctl, "depth", DEPTH_MAX, &depth, err);

    if (rc == EXIT_OK)
        rc = ctl_option_number(ctl, "limit", LIMIT_MAX, &limit, err);
    if (rc == EXIT_OK && ctl->n_operands > 0)
        rc = operand_directory(ctl->operands[0], &prefix, err);
    buf_addf(&target, "/usage?depth=%u&limit=%u&prefix=", depth, limit);
    for (size_t i = 0; i < prefix.len; i++)
        buf_addf(&target, "%%%02X", prefix.data[i]);
    buf_u8(&target, 0);
    if (rc == EXIT_OK)
        rc = target.err < 0 ? target.err
                            : document_show(ctl, (char *)target.data,
                                            (struct document_view){.print = print}, err);
    buf_fini(&prefix);
    buf_fini(&target);
    return rc;
}

const struct command du_command = {
    .name = "du",
    .operands = "[PREFIX]",
    .summary = "Show the space used by each directory.",
    .details = "Sizes exclude replication and holes, and a file with hard links counts once. For "
               "the space used by snapshots, see 'kvctl snapshot list'.",
    .example = "team/ --depth 2",
    .manual = "../guide/quotas.md",
    .notes = "It shows bytes and keys, and lists the largest directories first.",
    .n_operands_max = 1,
    .options = {{.name = "depth",
                 .value = "N",
                 .fallback = "`1`",
                 .help = "Show N levels of directories."},
                {.name = "limit",
                 .value = "N",
                 .fallback = "`1000`",
                 .help = "Show the N largest directories."}},
    .run = run,
};
