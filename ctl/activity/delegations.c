/*
 * delegations.c - every node lists a delegation, and each that a client asks counts its recall. So
 * of equal rows, the one that says most is kept. A count of recalls is then a lower bound.
 */
#include "ctl/activity/delegations.h"

#include <jansson.h>
#include <stdlib.h>
#include <string.h>

#include "common/status/diagnosis.h"
#include "ctl/base/output.h"
#include "ctl/usage/document.h"

#define RECALLERS_SHOWN 10U /* in the table */

struct row {
    const json_t *object;
    uint64_t weight;
};

typedef int order_fn(const void *a, const void *b);

static size_t n_rows(const struct buf *rows)
{
    return rows->len / sizeof(struct row);
}

static const json_t *object_at(const struct buf *rows, size_t i)
{
    return ((const struct row *)(const void *)rows->data)[i].object;
}

/* --- merging --- */

static int by_member(const struct row *a, const struct row *b, const char *name)
{
    return strcmp(sample_text(a->object, name), sample_text(b->object, name));
}

static int by_directory(const void *a, const void *b)
{
    int order = by_member(a, b, "prefix");

    if (order == 0)
        order = by_member(a, b, "prefix_base64");
    return order != 0 ? order : by_member(a, b, "holder");
}

static int by_client(const void *a, const void *b)
{
    uint64_t x = sample_client_id(((const struct row *)a)->object);
    uint64_t y = sample_client_id(((const struct row *)b)->object);

    return x < y ? -1 : x > y;
}

static int by_falling_weight(const void *a, const void *b)
{
    const struct row *x = a, *y = b;

    return x->weight > y->weight ? -1 : x->weight < y->weight ? 1 : by_member(a, b, "client");
}

static void sort(struct buf *rows, order_fn *order)
{
    if (rows->len > 0)
        qsort(rows->data, n_rows(rows), sizeof(struct row), order);
}

/* Sorts the rows, and keeps the heaviest of equal ones. */
static void merge(struct buf *rows, order_fn *order)
{
    struct row *all = (void *)rows->data;
    size_t n = 0;

    sort(rows, order);
    for (size_t i = 0; i < n_rows(rows); i++) {
        if (n == 0 || order(&all[n - 1], &all[i]) != 0)
            all[n++] = all[i];
        else if (all[i].weight > all[n - 1].weight)
            all[n - 1] = all[i];
    }
    rows->len = n * sizeof(*all);
}

static uint64_t progress_of(const json_t *delegation)
{
    const char *state = sample_text(delegation, "state");

    return strcmp(state, "held") == 0 ? 0 : strcmp(state, "recalled") == 0 ? 1 : 2;
}

int delegation_report_gather(const struct sample *s, struct delegation_report *out)
{
    json_t *o;
    size_t i;

    for (unsigned node = 0; node < LAYOUT_NODES_MAX; node++) {
        json_array_foreach(json_object_get(s->documents[node], "delegations"), i, o)
        {
            buf_add(&out->delegations, &(struct row){o, progress_of(o)}, sizeof(struct row));
        }
        json_array_foreach(json_object_get(s->documents[node], "clients"), i, o)
        {
            struct row row = {o, sample_number(o, "recalls")};

            if (row.weight > 0)
                buf_add(&out->recallers, &row, sizeof(row));
        }
    }
    merge(&out->delegations, by_directory);
    merge(&out->recallers, by_client);
    sort(&out->recallers, by_falling_weight);
    return out->delegations.err < 0 ? out->delegations.err : out->recallers.err;
}

void delegation_report_fini(struct delegation_report *r)
{
    buf_fini(&r->delegations);
    buf_fini(&r->recallers);
}

/* --- showing --- */

static int print_delegations(const struct buf *rows)
{
    static const char *const headings[] = {"DELEGATED", "HOLDER", ">AGE", "STATE", NULL};
    struct buf prefix = {0};
    struct table t;
    int err;

    output_line("%s", "");
    table_init(&t, headings);
    for (size_t i = 0; i < n_rows(rows); i++) {
        const json_t *d = object_at(rows, i);
        const char *recaller = json_string_value(json_object_get(d, "recalled_by"));

        (void)buf_set(&prefix, span_str("/"));
        document_prefix(d, &prefix);
        table_cell(&t, "%.*s", (int)prefix.len, (const char *)prefix.data);
        table_cell(&t, "%s", sample_text(d, "holder"));
        table_cell(&t, "%s", diagnosis_duration((double)sample_number(d, "age_s")).text);
        table_cell(&t, "%s%s%s", sample_text(d, "state"), recaller != NULL ? ", wanted by " : "",
                   recaller != NULL ? recaller : "");
    }
    err = table_print(&t);
    err = err < 0 ? err : prefix.err;
    buf_fini(&prefix);
    return err;
}

static int print_recallers(const struct buf *rows)
{
    static const char *const headings[] = {"RECALLED BY", "TOKEN", ">RECALLS", NULL};
    struct table t;

    output_line("%s", "");
    table_init(&t, headings);
    for (size_t i = 0; i < n_rows(rows) && i < RECALLERS_SHOWN; i++) {
        table_cell(&t, "%s", sample_text(object_at(rows, i), "client"));
        table_cell(&t, "%s", sample_text(object_at(rows, i), "token"));
        table_cell(&t, "%llu", (unsigned long long)sample_number(object_at(rows, i), "recalls"));
    }
    return table_print(&t);
}

int delegation_report_print(const struct delegation_report *r)
{
    int err = r->delegations.len > 0 ? print_delegations(&r->delegations) : 0;

    return err == 0 && r->recallers.len > 0 ? print_recallers(&r->recallers) : err;
}

static void copy_text(struct json *j, const json_t *object, const char *name)
{
    field_text_if(j, name, json_is_string(json_object_get(object, name)),
                  sample_text(object, name));
}

void delegation_report_json(const struct delegation_report *r, struct json *j)
{
    field_begin(j, "delegations", '[');
    for (size_t i = 0; i < n_rows(&r->delegations); i++) {
        const json_t *d = object_at(&r->delegations, i);

        json_begin(j, '{');
        copy_text(j, d, json_object_get(d, "prefix") != NULL ? "prefix" : "prefix_base64");
        copy_text(j, d, "holder");
        field_number(j, "age_s", sample_number(d, "age_s"));
        copy_text(j, d, "state");
        copy_text(j, d, "recalled_by");
        json_end(j, '}');
    }
    json_end(j, ']');
    field_begin(j, "recalled_by", '[');
    for (size_t i = 0; i < n_rows(&r->recallers); i++) {
        json_begin(j, '{');
        sample_add_identity(j, object_at(&r->recallers, i));
        field_number(j, "recalls", sample_number(object_at(&r->recallers, i), "recalls"));
        json_end(j, '}');
    }
    json_end(j, ']');
}
