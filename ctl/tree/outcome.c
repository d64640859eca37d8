/* outcome.c - formats the result of a command on a tree. */
#include "ctl/tree/outcome.h"

#include <inttypes.h>

#include "common/base/quantity.h"
#include "ctl/base/output.h"

static int print_text(const struct outcome *o, const struct progress *whole)
{
    struct buf what = {0};
    int rc;

    buf_add_span(&what, o->source);
    buf_add_str(&what, o->source.len > 0 ? " to " : "");
    buf_add_span(&what, o->dir);
    rc = what.err;
    if (rc == 0 && o->applied)
        progress_print_of(whole, o->verb, buf_span(&what));
    else if (rc == 0)
        output_line("%s %.*s: %" PRIu64 " key%s, %s.", o->verb, (int)what.len, what.data,
                    whole->n_keys, whole->n_keys == 1 ? "" : "s",
                    quantity_size(whole->n_bytes).text);
    if (o->n_uploads > 0)
        output_line("That includes %" PRIu64 " unfinished S3 upload%s.", o->n_uploads,
                    o->n_uploads == 1 ? "" : "s");
    if (o->n_linked_bytes > 0)
        output_line("Hard links outside the directory keep another %s.",
                    quantity_size(o->n_linked_bytes).text);
    (void)fflush(stdout);
    buf_fini(&what);
    return rc;
}

static void add_count(struct json *j, const char *name, uint64_t n)
{
    if (n > 0)
        field_number(j, name, n);
}

int outcome_print(const struct ctl *ctl, const struct outcome *o, const struct progress *since)
{
    struct json j = {.out = &(struct buf){0}};
    struct progress whole = *since;

    whole.n_keys = (uint64_t)o->size.keys;
    whole.n_bytes = (uint64_t)o->size.bytes;
    if (!ctl->json)
        return print_text(o, &whole);
    json_begin(&j, '{');
    if (o->source.len > 0)
        json_field_key(&j, "source", o->source);
    json_field_key(&j, "path", o->dir);
    progress_json(&whole, &j);
    add_count(&j, "uploads", o->n_uploads);
    add_count(&j, "linked_bytes", o->n_linked_bytes);
    add_count(&j, "replaced", o->n_replaced);
    add_count(&j, "deleted", o->n_deleted);
    add_count(&j, "left", o->n_left);
    field_flag(&j, "applied", o->applied);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

int outcome_confirm(const struct ctl *ctl, struct err *err)
{
    if (ctl_option(ctl, "yes") == NULL && !ctl_can_confirm(ctl))
        return err_set(err, EXIT_USAGE,
                       "nothing was changed: to delete without a terminal, or with --json, pass "
                       "--yes");
    return ctl_confirm(ctl, err);
}
