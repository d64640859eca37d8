/* load.c - reports what a restore has done, or would do. */
#include "ctl/backup/load.h"

#include <inttypes.h>
#include <string.h>

#include "common/base/date.h"
#include "ctl/base/output.h"

enum load_mode load_mode_of(const struct ctl *ctl)
{
    if (ctl_option(ctl, "dry-run") == NULL)
        return LOAD_STORE;
    return ctl->json ? LOAD_COUNT : LOAD_LIST;
}

void load_read_options(struct load *load, const struct ctl *ctl)
{
    load->mode = load_mode_of(ctl);
    load->deletes = ctl_option(ctl, "delete") != NULL;
    load->overwrite = load->deletes || ctl_option(ctl, "overwrite") != NULL;
}

int load_prepare(struct load *load)
{
    int rc = tree_writer_new(load->cluster, load->target, load->err, &load->writer);

    if (rc == 0)
        rc = tree_writer_check_key(load->writer, load->target);
    return rc < 0 ? err_wrap(load->err, rc, "nothing was restored") : 0;
}

void load_release(struct load *load)
{
    tree_writer_free(load->writer);
    buf_fini(&load->mixtures.examples);
    buf_fini(&load->hidden);
}

void load_preview(struct load *load, struct span key, uint64_t n_bytes)
{
    load->progress->n_keys++;
    load->progress->n_bytes += n_bytes;
    if (load->mode == LOAD_LIST)
        output_line("%.*s", (int)key.len, key.data);
}

void load_refuse(struct load *load, struct span key, const char *reason)
{
    output_warn("refused '%.*s': %s", (int)key.len, key.data, reason);
    load->n_refused++;
}

static int print_counts(const struct load *load, bool json, const char *verb)
{
    struct json j = {.out = &(struct buf){0}};
    char changed[LIST_DATE_LEN];

    list_date(load->last_change_ns, changed);
    if (!json) {
        progress_print_of(load->progress, verb, load->target);
        if (load->last_change_ns > 0)
            printf("The newest key was changed on %.10s at %.8s UTC.\n", changed,
                   changed + strlen("YYYY-MM-DDT"));
        if (load->n_expired > 0)
            printf("Left out %" PRIu64 " keys that have expired since.\n", load->n_expired);
        if (load->deletes)
            printf("%s %" PRIu64 " key%s that the backup lacks.\n",
                   load->mode == LOAD_STORE ? "Deleted" : "Would delete", load->n_deleted,
                   load->n_deleted == 1 ? "" : "s");
        if (load->applied.n_quotas > 0)
            printf("Restored %zu quota%s.\n", load->applied.n_quotas,
                   load->applied.n_quotas > 1 ? "s" : "");
        if (load->applied.schedule)
            puts("Restored the snapshot schedule.");
        if (load->applied.policy)
            puts("Restored the trash's settings.");
        if (load->applied.rules)
            puts("Restored the expiry rules.");
        return 0;
    }
    json_begin(&j, '{');
    if (load->target.len > 0)
        json_field_key(&j, "path", load->target);
    progress_json(load->progress, &j);
    field_number(&j, "skipped", load->n_existing + load->n_broken_links + load->n_reserved);
    if (load->last_change_ns > 0)
        field_text(&j, "last_change", changed);
    if (load->n_expired > 0)
        field_number(&j, "expired", load->n_expired);
    if (load->deletes)
        field_number(&j, "deleted", load->n_deleted);
    if (load->n_left > 0)
        field_number(&j, "left", load->n_left);
    if (load->n_refused > 0)
        field_number(&j, "refused", load->n_refused);
    if (load->mixtures.n > 0)
        field_number(&j, "mixed_directories", load->mixtures.n);
    if (load->n_damaged > 0)
        field_number(&j, "damaged", load->n_damaged);
    if (load->n_missing > 0)
        field_number(&j, "missing", load->n_missing);
    if (load->n_incomplete > 0)
        field_number(&j, "incomplete", load->n_incomplete);
    if (settings_n_applied(&load->applied) > 0)
        field_number(&j, "settings_restored", settings_n_applied(&load->applied));
    if (load->applied.n_skipped > 0)
        field_number(&j, "settings_skipped", load->applied.n_skipped);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

int load_report(const struct load *load, bool json, const char *verb)
{
    int rc = print_counts(load, json, verb);

    if (rc < 0)
        return rc;
    mixtures_print(&load->mixtures, output_warn);
    if (load->has_unknown_damage)
        return err_set(load->err, EXIT_FAILED, "the backup is damaged; check each restored file");
    if (load->n_damaged > 0)
        return err_set(load->err, EXIT_FAILED, "damaged keys: %" PRIu64, load->n_damaged);
    if (load->n_refused > 0)
        return err_set(load->err, EXIT_FAILED, "members refused: %" PRIu64, load->n_refused);
    if (load->n_reserved > 0)
        return err_set(load->err, EXIT_FAILED,
                       "members skipped for a reserved name: %" PRIu64
                       "; rename them, and import them again",
                       load->n_reserved);
    if (load->n_missing > 0)
        return err_set(load->err, EXIT_ATTENTION,
                       "keys that the archive lacks: at least %" PRIu64
                       "; restore them from an older backup",
                       load->n_missing);
    if (load->n_existing > 0)
        return err_set(load->err, EXIT_ATTENTION,
                       "existing keys skipped: %" PRIu64 "; --overwrite replaces them",
                       load->n_existing);
    if (load->deletes && load->n_left > 0)
        return err_set(load->err, EXIT_ATTENTION, "keys not deleted: %" PRIu64, load->n_left);
    if (load->n_incomplete > 0)
        return err_set(load->err, EXIT_ATTENTION, "keys restored with missing attributes: %" PRIu64,
                       load->n_incomplete);
    return load->n_broken_links > 0 ? EXIT_ATTENTION : EXIT_OK;
}
