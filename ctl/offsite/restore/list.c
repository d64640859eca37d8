/* list.c - kvctl offsite list. */
#include <inttypes.h>

#include "common/base/quantity.h"
#include "common/cluster/peers.h"
#include "ctl/base/output.h"
#include "ctl/offsite/history.h"

static int print_json(const struct history *h)
{
    struct json j = {.out = &(struct buf){0}};

    json_begin(&j, '{');
    field_begin(&j, "backups", '[');
    for (const struct saved_backup *b = h->backups; b < h->backups + h->n; b++) {
        const struct saved_backup *larger = history_shrunk_from(h, b);
        char origin[32];

        if (!backup_is_listed(b))
            continue;
        snprintf(origin, sizeof(origin), "%016" PRIx64, b->origin);
        json_begin(&j, '{');
        field_text(&j, "id", b->id);
        peers_json_wall(&j, "taken", b->taken_us);
        field_text(&j, "origin", origin);
        json_field_key(&j, "prefix", buf_span(&b->prefix));
        field_number(&j, "keys", b->n_keys);
        field_number(&j, "bytes", b->n_bytes);
        if (b->sums.exclusions != 0)
            field_number(&j, "excluded_keys", b->n_excluded);
        field_flag(&j, "complete", b->kind == BACKUP_COMPLETE);
        if (b->n_files != FILES_UNKNOWN)
            field_number(&j, "files", b->n_files);
        if (larger != NULL)
            field_text(&j, "far_fewer_files_than", larger->id);
        json_end(&j, '}');
    }
    json_end(&j, ']');
    json_end(&j, '}');
    return output_json(stdout, &j);
}

static int print_table(const struct history *h)
{
    static const char *const headings[] = {"ID",    "TAKEN", "ORIGIN", "PREFIX",
                                           ">KEYS", ">SIZE", "STATE",  NULL};
    size_t n_listed = 0;
    struct table t;
    int rc;

    for (size_t i = 0; i < h->n; i++)
        n_listed += backup_is_listed(&h->backups[i]);
    if (n_listed == 0) {
        output_line("The repository has no backups of kvfs.");
        return 0;
    }
    table_init(&t, headings);
    for (const struct saved_backup *b = h->backups; b < h->backups + h->n; b++) {
        struct span prefix = b->prefix.len > 0 ? buf_span(&b->prefix) : span_str("-");

        if (!backup_is_listed(b))
            continue;
        table_cell(&t, "%.*s", BACKUP_SHORT_ID_LEN, b->id);
        table_cell(&t, "%s", backup_date(b).text);
        table_cell(&t, "%08" PRIx64, b->origin >> 32);
        table_cell(&t, "%.*s", (int)prefix.len, prefix.data);
        table_cell(&t, "%" PRIu64, b->n_keys);
        table_cell(&t, "%s", quantity_size(b->n_bytes).text);
        table_cell(&t, "%s", b->kind == BACKUP_COMPLETE ? "complete" : "incomplete");
    }
    rc = table_print(&t);
    (void)fflush(stdout);
    for (size_t i = 0; i < h->n; i++) {
        if (backup_is_listed(&h->backups[i]))
            history_warn_if_shrunk(h, &h->backups[i]);
    }
    return rc;
}

static int run_list(struct ctl *ctl, struct err *err)
{
    struct repository repository = {0};
    struct history history = {0};
    int rc = repository_configure(&repository, ctl, err), confirmed = 0;

    if (rc == 0)
        rc = history_load(&history, &repository, err);
    if (rc == 0 && (confirmed = history_confirm(&history, &repository, err)) != -EBADMSG)
        rc = confirmed;
    if (rc == 0)
        rc = ctl->json ? print_json(&history) : print_table(&history);
    if (rc == 0 && confirmed < 0)
        rc = err_wrap(err, EXIT_ATTENTION, "the list may lack backups");
    history_fini(&history);
    repository_fini(&repository);
    return rc;
}

const struct command offsite_list_command = {
    .name = "offsite list",
    .operands = "[REPOSITORY]",
    .summary = "List the backups in a restic repository.",
    .details = "It does not contact the cluster. ORIGIN tells the backups of different clusters "
               "apart.",
    .example = "sftp:vault:/srv/kvfs --password-file backup.password",
    .manual = "backups.md",
    .n_operands_max = 1,
    .options = {REPOSITORY_OPTIONS},
    .run = run_list,
};
