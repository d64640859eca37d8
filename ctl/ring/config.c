/* config.c - kvctl config: cluster.json with the nodes and ring that the cluster has now. */
#include "ctl/base/new_file.h"
#include "ctl/base/output.h"
#include "ctl/status/survey.h"

static int run(struct ctl *ctl, struct err *err)
{
    bool write = ctl_option(ctl, "write") != NULL;
    struct new_file file = {0};
    struct survey s = {0};
    int rc = survey_require(ctl, &s, err);

    if (rc == 0 && s.layout->epoch > 0 && !layout_descends_from(s.layout, ctl->cfg->layout))
        output_warn("most addresses in %s are not the cluster's own, which replace them. If these "
                    "nodes are a copy, see --separate in kvnode(1)",
                    ctl->cfg->path);
    if (rc == 0) {
        config_current_json(ctl->cfg, s.layout, s.cluster, &file.text);
        rc = file.text.err;
    }
    if (rc == 0 && write)
        rc = new_file_init(&file, NULL, ctl->config_path, "", err);
    if (rc == 0 && write)
        rc = new_files_replace(&file, 1, err);
    if (rc == 0 && write && !ctl->json)
        output_line("Wrote %s", file.path);
    else if (rc == 0)
        fwrite(file.text.data, 1, file.text.len, stdout);
    new_files_fini(&file, 1);
    survey_fini(&s);
    return rc;
}

const struct command config_command = {
    .name = "config",
    .only_inspects = true,
    .summary = "Print an up-to-date cluster.json.",
    .details = "The nodes and ring settings come from the cluster, and all other settings are "
               "kept. At least one node in the existing file must be running.",
    .example = "--write",
    .options = {{.name = "write", .help = "Replace the file instead of printing it."}},
    .run = run,
};
