/* inventory.c - reads all descriptions into an array first, and then prints them. */
#include "csi/volumes/inventory.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/date.h"
#include "common/base/log.h"
#include "csi/provisioner/description.h"
#include "csi/provisioner/manifest.h"

struct row {
    struct directory dir;
    json_t *description; /* owned */
    int64_t recorded_ns;
};

struct inventory {
    struct ledger ledger;
    bool is_selection; /* the user has named the volumes, so none may be skipped */
    struct buf rows;
    struct err *why;
};

static size_t n_rows(const struct inventory *v)
{
    return v->rows.len / sizeof(struct row);
}

static const struct row *row_at(const struct inventory *v, size_t i)
{
    return (const struct row *)(const void *)v->rows.data + i;
}

static void inventory_fini(struct inventory *v)
{
    for (size_t i = 0; i < n_rows(v); i++)
        json_decref(row_at(v, i)->description);
    buf_fini(&v->rows);
}

/* One damaged record must not keep the other volumes from being recovered. */
static int skip_malformed(const struct inventory *v, const char *handle)
{
    if (v->is_selection)
        return err_set(v->why, -EBADMSG, "the record of %s is malformed", handle);
    fprintf(stderr, VOLUMES_PROGRAM ": skipping %s, whose record is malformed\n", handle);
    return 0;
}

static int add_row(void *arg, struct ledger_key key, struct ledger_entry *entry)
{
    struct inventory *v = arg;
    struct row row = {.recorded_ns = entry->mtime_ns};
    struct directory_state seen = {0};
    int err = directory_init(&row.dir, v->ledger.cluster, v->ledger.prefix, key.handle, v->why);

    if (err == 0)
        err = directory_inspect(&row.dir, &seen, v->why);
    if (err < 0)
        return err;
    if (seen.owner == DIRECTORY_ABSENT)
        return v->is_selection ? err_set(v->why, -ENOENT, "%s does not exist", row.dir.key) : 0;
    err = description_decode(&entry->text, &row.description);
    if (err < 0)
        return err == -EBADMSG ? skip_malformed(v, key.handle) : err;
    buf_add(&v->rows, &row, sizeof(row));
    if (v->rows.err < 0)
        json_decref(row.description);
    return v->rows.err;
}

static int add_named(struct inventory *v, const char *handle)
{
    struct ledger_key key = {LEDGER_CLAIM, handle, ""};
    struct ledger_entry entry = {0};
    int err = ledger_read(&v->ledger, key, &entry, v->why);

    if (err == 0)
        err = add_row(v, key, &entry);
    else if (err == -ENOENT)
        err_set(v->why, err, "no claim is recorded for %s", handle);
    buf_fini(&entry.text);
    return err;
}

static int inventory_load(struct inventory *v, struct cluster *c, const struct volumes_options *o,
                          struct err *why)
{
    int err = 0;

    *v = (struct inventory){{c, o->prefix, 0}, o->handles[0] != NULL, {0}, why};
    if (!v->is_selection)
        return ledger_visit(&v->ledger, LEDGER_CLAIM, NULL, add_row, v, why);
    for (char *const *handle = o->handles; err == 0 && *handle != NULL; handle++)
        err = add_named(v, *handle);
    return err;
}

static const char *shown(const struct row *row, const char *path)
{
    return log_text(kube_text(row->description, path));
}

int inventory_print_table(struct cluster *c, const struct volumes_options *o, struct err *why)
{
    struct inventory v;
    int err = inventory_load(&v, c, o, why);

    if (err == 0)
        printf("%-40s  %-20s  %6s  %s\n", "VOLUME", "RECORDED", "SIZE", "CLAIM");
    for (size_t i = 0; err == 0 && i < n_rows(&v); i++) {
        const struct row *row = row_at(&v, i);
        char date[LIST_DATE_LEN];

        list_date(row->recorded_ns, date);
        printf("%-40s  %.19sZ  %6s  %s/%s\n", row->dir.handle, date, shown(row, "capacity.storage"),
               shown(row, "claimRef.namespace"), shown(row, "claimRef.name"));
    }
    inventory_fini(&v);
    return err;
}

/* A retained volume keeps its record, and a later claim may have had the same name. */
static int check_unique(const struct inventory *v, size_t i)
{
    const struct row *row = row_at(v, i);

    for (size_t k = 0; k < i; k++) {
        if (json_equal(kube_member(row_at(v, k)->description, "claimRef"),
                       kube_member(row->description, "claimRef")))
            return err_set(v->why, -EEXIST,
                           "%s and %s both had the claim %s/%s; name the volumes that you want",
                           row_at(v, k)->dir.handle, row->dir.handle,
                           shown(row, "claimRef.namespace"), shown(row, "claimRef.name"));
    }
    return 0;
}

static int add_objects(json_t *items, const struct row *row)
{
    if (json_array_append_new(items, manifest_adopted_volume(&row->dir, row->description)) < 0 ||
        json_array_append_new(items, manifest_adopting_claim(&row->dir, row->description)) < 0)
        return -ENOMEM;
    return 0;
}

int inventory_print_objects(struct cluster *c, const struct volumes_options *o, struct err *why)
{
    json_t *list = json_pack("{s:s, s:s, s:[]}", "apiVersion", "v1", "kind", "List", "items");
    struct inventory v;
    int err = inventory_load(&v, c, o, why);

    if (err == 0 && n_rows(&v) == 0)
        err = err_set(why, -ENOENT, "no volume is recorded in %s", o->prefix);
    for (size_t i = 0; err == 0 && i < n_rows(&v); i++) {
        err = check_unique(&v, i);
        if (err == 0)
            err = add_objects(kube_member(list, "items"), row_at(&v, i));
    }
    if (err == 0 && (json_dumpf(list, stdout, JSON_INDENT(2)) < 0 || putchar('\n') == EOF))
        err = err_set(why, -EIO, "cannot write to standard output");
    json_decref(list);
    inventory_fini(&v);
    return err;
}
