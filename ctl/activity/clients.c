/* clients.c - kvctl clients. */
#include <errno.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/status/diagnosis.h"
#include "ctl/activity/delegations.h"
#include "ctl/base/output.h"

struct client_line {
    const json_t *client;
    uint64_t id, connected_s, idle_s;
};

static int by_name(const void *a, const void *b)
{
    const struct client_line *x = a, *y = b;
    int order = strcmp(sample_text(x->client, "client"), sample_text(y->client, "client"));

    return order != 0 ? order : x->id < y->id ? -1 : x->id > y->id;
}

/* Fills *lines with one struct client_line for each client, and returns their number. */
static size_t gather(const struct sample *s, struct buf *lines)
{
    struct client_line *all;
    size_t n = 0, i;
    json_t *c;

    for (unsigned node = 0; node < LAYOUT_NODES_MAX; node++) {
        json_array_foreach(json_object_get(s->documents[node], "clients"), i, c)
        {
            struct client_line line = {c, sample_client_id(c), sample_number(c, "connected_s"),
                                       sample_number(c, "idle_s")};

            if (json_is_true(json_object_get(c, "present")) && !sample_is_node(c))
                buf_add(lines, &line, sizeof(line));
        }
    }
    all = (void *)lines->data;
    if (lines->len > 0)
        qsort(all, lines->len / sizeof(*all), sizeof(*all), by_name);
    for (i = 0; i < lines->len / sizeof(*all); i++) {
        if (n == 0 || all[n - 1].id != all[i].id)
            all[n++] = all[i];
        all[n - 1].connected_s = max_u64(all[n - 1].connected_s, all[i].connected_s);
        all[n - 1].idle_s = min_u64(all[n - 1].idle_s, all[i].idle_s);
    }
    return n;
}

static int print_clients(const struct client_line *lines, size_t n)
{
    static const char *const headings[] = {"CLIENT",     "ADDRESS", "TOKEN", "VERSION",
                                           ">CONNECTED", ">IDLE",   NULL};
    struct table t;

    if (n == 0) {
        output_line("No client is connected.");
        return 0;
    }
    table_init(&t, headings);
    for (size_t i = 0; i < n; i++) {
        table_cell(&t, "%s", sample_text(lines[i].client, "client"));
        table_cell(&t, "%s", sample_text(lines[i].client, "address"));
        table_cell(&t, "%s", sample_text(lines[i].client, "token"));
        table_cell(&t, "%s", sample_text(lines[i].client, "version"));
        table_cell(&t, "%s", diagnosis_duration((double)lines[i].connected_s).text);
        table_cell(&t, "%s", diagnosis_duration((double)lines[i].idle_s).text);
    }
    return table_print(&t);
}

static int print_text(const struct client_line *lines, size_t n, const struct delegation_report *r)
{
    int err = print_clients(lines, n);

    return err < 0 ? err : delegation_report_print(r);
}

static int print_json(const struct client_line *lines, size_t n, const struct delegation_report *r)
{
    struct json j = {.out = &(struct buf){0}};

    json_begin(&j, '{');
    field_begin(&j, "clients", '[');
    for (size_t i = 0; i < n; i++) {
        json_begin(&j, '{');
        sample_add_identity(&j, lines[i].client);
        field_number(&j, "connected_s", lines[i].connected_s);
        field_number(&j, "idle_s", lines[i].idle_s);
        json_end(&j, '}');
    }
    json_end(&j, ']');
    delegation_report_json(r, &j);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

static int run(struct ctl *ctl, struct err *err)
{
    struct members members = {0};
    struct delegation_report report = {0};
    struct sample sample = {0};
    struct buf lines = {0};
    int rc = members_find(ctl, &members, err);

    if (rc == 0)
        rc = sample_take(&members, "/activity", &sample, err);
    for (unsigned i = 0; rc == 0 && i < LAYOUT_NODES_MAX; i++) {
        if (json_is_true(json_object_get(sample.documents[i], "full")))
            output_warn("warning: %s has more clients than it can list",
                        members.layout->nodes[i].id);
        if (json_is_true(json_object_get(sample.documents[i], "more_delegations")))
            output_warn("warning: %s has more delegations than it can list",
                        members.layout->nodes[i].id);
    }
    if (rc == 0)
        rc = delegation_report_gather(&sample, &report);
    if (rc == 0) {
        size_t n = gather(&sample, &lines);

        rc = lines.err < 0 ? lines.err
                           : (ctl->json ? print_json : print_text)((void *)lines.data, n, &report);
    }
    delegation_report_fini(&report);
    buf_fini(&lines);
    sample_fini(&sample);
    return members_result(&members, rc);
}

const struct command clients_command = {
    .name = "clients",
    .summary = "List the mounts and other clients, and the delegated directories.",
    .manual = "activity.md",
    .run = run,
};
