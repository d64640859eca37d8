/* deletions.c - folds each folder's removals into runs, and ranks their rows by the last one. */
#include "node/routes/trash/deletions.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/activity/undo_command.h"
#include "common/base/list.h"

/* The removals of one kind in a run. */
struct row {
    uint64_t last_us;
    struct buf json;
};

static struct row *rows_of(const struct deletions *d)
{
    return (void *)d->rows.data;
}

static size_t n_kept(const struct deletions *d)
{
    return d->rows.len / sizeof(struct row);
}

static int newest_first(const void *left, const void *right)
{
    const struct row *a = left, *b = right;

    return (a->last_us < b->last_us) - (a->last_us > b->last_us);
}

static void keep_newest(struct deletions *d, size_t n)
{
    if (n_kept(d) > 1)
        qsort(rows_of(d), n_kept(d), sizeof(struct row), newest_first);
    for (; n_kept(d) > n; d->rows.len -= sizeof(struct row))
        buf_fini(&rows_of(d)[n_kept(d) - 1].json);
}

static int add_row(struct deletions *d, const struct run *run, enum removal_kind kind)
{
    struct row row = {run->parts[kind].last_us, {0}};
    struct buf undo = {0};
    bool has_undo;

    if (n_kept(d) == 2 * (size_t)d->limit)
        keep_newest(d, d->limit);
    buf_add_str(&undo, "kvctl");
    has_undo = undo_command_add(&undo, run, kind, (struct span){0});
    buf_u8(&undo, 0);
    if (undo.err == 0)
        run_json(&(struct json){.out = &row.json}, run, kind,
                 has_undo ? (const char *)undo.data : NULL);
    if (undo.err == 0 && row.json.err == 0)
        buf_add(&d->rows, &row, sizeof(row));
    if (undo.err < 0 || row.json.err < 0 || d->rows.err < 0) {
        buf_fini(&row.json);
        d->rows.err = -ENOMEM;
    }
    buf_fini(&undo);
    d->n_rows++;
    return d->rows.err;
}

/* Leaves *runs empty. */
static int add_rows(struct deletions *d, struct runs *runs)
{
    int err = runs_finish(runs);

    for (size_t i = 0; i < runs->n; i++)
        for (unsigned kind = 0; err == 0 && kind < N_REMOVAL_KINDS; kind++)
            if (runs->all[i].parts[kind].n_keys > 0)
                err = add_row(d, &runs->all[i], (enum removal_kind)kind);
    runs_fini(runs);
    return err;
}

static int visit(struct trash_walk *w, const struct trash_event *e)
{
    struct deletions *d = container_of(w, struct deletions, walk);
    const struct trash_reach *reach = trash_scan_reach(w->scan);
    struct span folder = trash_walk_folder(w, e->name);
    int err = 0;

    if (!removal_is_shown(e, reach)) {
        d->n_unnamed += e->removal.kind == REMOVAL_NONE && e->time_us >= reach->begins_us;
        return WALK_GOES_ON;
    }
    if (folder.len == 0)
        return runs_add(&d->of_level, e);
    if (!span_eq(folder, buf_span(&d->folder)) && (err = add_rows(d, &d->of_folder)) == 0)
        err = buf_set(&d->folder, folder);
    return err < 0 ? err : runs_add(&d->of_folder, e);
}

void deletions_begin(struct deletions *d, struct span prefix, uint32_t limit)
{
    d->walk.query = (struct trash_query){prefix, .accepts_partial = true};
    d->walk.visit = visit;
    d->limit = limit;
}

void deletions_json(struct deletions *d, const struct layout *l, struct json *j)
{
    const struct trash_reach *reach = trash_scan_reach(d->walk.scan);
    struct cursor absent = cursor_of(buf_span(&reach->absent));

    if (add_rows(d, &d->of_folder) < 0 || add_rows(d, &d->of_level) < 0) {
        j->out->err = -ENOMEM;
        return;
    }
    keep_newest(d, d->limit);
    json_begin(j, '{');
    reach_json(j, reach);
    field_begin(j, "absent", '[');
    while (cursor_left(&absent) > 0) {
        uint32_t node = cursor_u32(&absent);

        json_text(j, node < l->n_nodes ? l->nodes[node].id : "?");
    }
    json_end(j, ']');
    field_number(j, "unnamed_keys", d->n_unnamed);
    field_number(j, "older_runs", d->n_rows - n_kept(d));
    field_begin(j, "runs", '[');
    for (size_t i = 0; i < n_kept(d); i++)
        json_embed(j, buf_span(&rows_of(d)[i].json));
    json_end(j, ']');
    json_end(j, '}');
}

void deletions_fini(struct deletions *d)
{
    keep_newest(d, 0);
    buf_fini(&d->rows);
    buf_fini(&d->folder);
    runs_fini(&d->of_level);
    runs_fini(&d->of_folder);
    trash_walk_fini(&d->walk);
}
