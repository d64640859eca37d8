/* progress.c - draws the progress bar. */
#include "ctl/base/progress.h"

#include <inttypes.h>

#include "common/base/clock.h"
#include "common/base/minmax.h"
#include "common/base/quantity.h"
#include "ctl/base/output.h"

#define REDRAW_US 100000u
#define FULL_BAR "########################"

static double elapsed_s(const struct progress *p)
{
    return (double)(clock_awake_us() - p->started_us + 1) / 1e6;
}

void progress_start(struct progress *p)
{
    *p = (struct progress){.visible = output_is_interactive(), .started_us = clock_awake_us()};
}

void progress_update(struct progress *p)
{
    char bar[48] = "", line[128];

    if (!p->visible || clock_awake_us() - p->drawn_us < REDRAW_US)
        return;
    p->drawn_us = clock_awake_us();
    if (p->total > 0) {
        double part = (double)min_u64(p->done, p->total) / (double)p->total;
        int width = sizeof(FULL_BAR) - 1;

        snprintf(bar, sizeof(bar), "[%-*.*s] %3d%%  ", width, (int)(part * width), FULL_BAR,
                 (int)(part * 100));
    }
    snprintf(line, sizeof(line), "%s%" PRIu64 " keys  %s  %s/s", bar, p->n_keys,
             quantity_size(p->n_bytes).text,
             quantity_size((uint64_t)((double)p->n_bytes / elapsed_s(p))).text);
    output_redraw(line);
}

void progress_end(struct progress *p)
{
    if (p->visible)
        output_redraw("");
}

void progress_print(const struct progress *p, FILE *to, const char *verb)
{
    fprintf(to, "%s %" PRIu64 " key%s, %s, in %.1f s.\n", verb, p->n_keys,
            p->n_keys == 1 ? "" : "s", quantity_size(p->n_bytes).text, elapsed_s(p));
}

void progress_print_of(const struct progress *p, const char *verb, struct span key)
{
    output_line("%s %.*s%s%" PRIu64 " key%s, %s, in %.1f s.", verb, (int)key.len,
                key.len > 0 ? (const char *)key.data : "", key.len > 0 ? ": " : "", p->n_keys,
                p->n_keys == 1 ? "" : "s", quantity_size(p->n_bytes).text, elapsed_s(p));
}

void progress_json(const struct progress *p, struct json *j)
{
    field_number(j, "keys", p->n_keys);
    field_number(j, "bytes", p->n_bytes);
    field_double(j, "seconds", elapsed_s(p));
}
