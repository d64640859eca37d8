/* parity_summary.c - prints the setting, the savings, and what waits. */
#include "ctl/status/parity_summary.h"

#include "common/base/quantity.h"
#include "common/status/diagnosis.h"
#include "ctl/base/output.h"

void parity_summary_print(const struct shards *shards)
{
    if (shards->setting.is_on)
        output_line("Parity is on, for data older than %s. It saves %s.",
                    diagnosis_duration(shards->setting.after_s).text,
                    quantity_size(shards->saved_bytes).text);
    else if (shards->shard_bytes > 0)
        output_line("Parity is off. %s of shards are yet to become whole copies.",
                    quantity_size(shards->shard_bytes).text);
    else
        output_line("Parity is off.");
    if (shards->retired_bytes > 0)
        output_line("%s of deleted or moved data wait for other nodes before they can be freed.",
                    quantity_size(shards->retired_bytes).text);
}

void parity_summary_json(const struct shards *shards, struct json *j)
{
    json_begin(j, '{');
    field_text(j, "state", shards->setting.is_on ? "on" : "off");
    if (shards->setting.is_on)
        field_number(j, "after_s", shards->setting.after_s);
    field_number(j, "shard_bytes", shards->shard_bytes);
    field_number(j, "saved_bytes", shards->saved_bytes);
    field_number(j, "retired_bytes", shards->retired_bytes);
    field_flag(j, "unprotected", shards->is_unprotected);
    field_flag(j, "held_up", shards->is_held_up);
    json_end(j, '}');
}
