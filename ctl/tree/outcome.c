/* outcome.c - formats the result of a command on a tree. */
#include "ctl/tree/outcome.h"

#include <errno.h>
#include <inttypes.h>

#include "common/base/log.h"
#include "common/base/quantity.h"
#include "ctl/base/output.h"

int outcome_print(const struct ctl *ctl, const struct outcome *o, const struct progress *since)
{
    struct json j = {.out = &(struct buf){0}};
    struct progress whole = *since;

    whole.n_keys = (uint64_t)o->size.keys;
    whole.n_bytes = (uint64_t)o->size.bytes;
    if (!ctl->json && o->applied) {
        progress_print(&whole, stdout, o->verb);
        return 0;
    }
    if (!ctl->json) {
        output_line("%s %" PRIu64 " key%s, %s.", o->verb, whole.n_keys,
                    whole.n_keys == 1 ? "" : "s", quantity_size(whole.n_bytes).text);
        (void)fflush(stdout);
        return 0;
    }
    json_begin(&j, '{');
    progress_json(&whole, &j);
    if (o->n_left > 0)
        field_number(&j, "left", o->n_left);
    field_flag(&j, "applied", o->applied);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

int outcome_no_directory(struct span dir, struct err *err)
{
    return err_set(err, -ENOENT, "there is no directory %s; name it from the cluster's root",
                   log_quote(dir.data, dir.len));
}
