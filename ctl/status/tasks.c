/* tasks.c - prints the background tasks that a survey has found. */
#include "ctl/status/tasks.h"

#include <inttypes.h>

#include "ctl/base/output.h"

static void add_row(struct table *t, const char *node, const struct task_report *task)
{
    table_cell(t, "%s", task->name);
    table_cell(t, "%s", node);
    if (task->step_s > 0)
        table_cell(t, "%s (%" PRIu64 " s)", task->state, task->step_s);
    else
        table_cell(t, "%s", task->state);
    table_cell(t, "%" PRIu64 " %s", task->done, task->unit);
    if (task->error.msg[0] != '\0')
        table_cell(t, "%s %s", task->error_at, task->error.msg);
    else
        table_cell(t, "-");
}

int tasks_print(const struct layout *l, const struct node_report *reports, bool all)
{
    static const char *const headings[] = {"TASK", "NODE", "STATE", "DONE", "LAST ERROR", NULL};
    size_t n_idle = 0;
    struct table t;
    int rc = 0;

    table_init(&t, headings);
    for (unsigned i = 0; i < l->n_nodes; i++) {
        for (size_t k = 0; k < reports[i].n_tasks; k++) {
            const struct task_report *task = &reports[i].tasks[k];

            if (all || strcmp(task->state, "idle") != 0 || task->error.msg[0] != '\0')
                add_row(&t, l->nodes[i].id, task);
            else
                n_idle++;
        }
    }
    if (t.n_cells > t.n_columns) {
        rc = table_print(&t);
        putchar('\n');
    } else {
        buf_fini(&t.cells);
    }
    if (n_idle > 0)
        output_line("Idle background tasks: %zu; --tasks lists them.", n_idle);
    return rc;
}

void tasks_put(struct json *j, const struct node_report *r)
{
    field_begin(j, "tasks", '[');
    for (size_t k = 0; k < r->n_tasks; k++) {
        const struct task_report *task = &r->tasks[k];

        json_begin(j, '{');
        field_text(j, "name", task->name);
        field_text(j, "state", task->state);
        field_number(j, "done", task->done);
        field_text(j, "unit", task->unit);
        field_number(j, "step_s", task->step_s);
        if (task->limit_s != 0) {
            field_number(j, "unfinished_s", task->unfinished_s);
            field_number(j, "limit_s", task->limit_s);
        }
        if (task->error.msg[0] != '\0') {
            field_text(j, "last_error", task->error.msg);
            field_text(j, "last_error_at", task->error_at);
        }
        json_end(j, '}');
    }
    json_end(j, ']');
}
