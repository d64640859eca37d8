/* restores.c - a record does not show whether its restore still runs, so the note covers both. */
#include "ctl/status/restores.h"

#include <string.h>

#include "common/base/date.h"
#include "common/base/minmax.h"
#include "common/cluster/peers.h"
#include "ctl/base/connection.h"
#include "ctl/base/output.h"
#include "ctl/base/restore_record.h"

#define SHORT_ID_LEN 8U

static int add_record(void *restores, const struct restore_record *record)
{
    struct restores *r = restores;
    struct buf bytes = {0};

    restore_record_encode(&bytes, record);
    buf_bytes32(&r->records, buf_span(&bytes));
    buf_fini(&bytes);
    return r->records.err;
}

void restores_fetch(struct restores *r, struct ctl *ctl)
{
    struct err why = {0};

    if (ctl_connect(ctl, &why) == 0)
        (void)restore_records_visit(ctl->cluster, add_record, r, &why);
}

void restores_fini(struct restores *r)
{
    buf_fini(&r->records);
}

static bool next_record(struct cursor *c, struct restore_record *out)
{
    return cursor_left(c) > 0 && restore_record_decode(cursor_bytes32(c), out) == 0;
}

static void add_option(struct buf *out, const char *name, struct span value)
{
    if (value.len > 0)
        buf_addf(out, " --%s '%.*s'", name, (int)value.len, value.data);
}

void restores_print(const struct restores *r)
{
    struct restore_record x;

    for (struct cursor c = cursor_of(buf_span(&r->records)); next_record(&c, &x);) {
        struct buf command = {0};
        char date[LIST_DATE_LEN];

        buf_add_str(&command, "kvctl offsite restore");
        add_option(&command, "path", x.path);
        add_option(&command, "into", x.into);
        list_date((int64_t)(x.started_us * 1000), date);
        output_line("Unfinished restore of the backup %.*s in %.*s, begun on %.*s on %.10s at "
                    "%.5s UTC: %.*s",
                    (int)min_u64(x.backup_id.len, SHORT_ID_LEN), x.backup_id.data,
                    (int)x.location.len, x.location.data, (int)x.host.len, x.host.data, date,
                    date + strlen("YYYY-MM-DDT"), (int)command.len, command.data);
        buf_fini(&command);
    }
    if (r->records.len > 0)
        output_line("Its backup is kept. If it no longer runs, repeat it, or add --give-up.");
}

void restores_json(const struct restores *r, struct json *j)
{
    struct restore_record x;

    if (r->records.len == 0)
        return;
    field_begin(j, "unfinished_restores", '[');
    for (struct cursor c = cursor_of(buf_span(&r->records)); next_record(&c, &x);) {
        json_begin(j, '{');
        json_field_key(j, "path", x.path);
        json_field_key(j, "into", x.into);
        json_field_key(j, "backup", x.backup_id);
        json_field_key(j, "repository", x.location);
        json_field_key(j, "host", x.host);
        peers_json_wall(j, "started", x.started_us);
        json_end(j, '}');
    }
    json_end(j, ']');
}
