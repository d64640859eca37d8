/* roll_call.c - lists files and tombstones twice, and compares. */
#include "ctl/backup/roll_call.h"

#include <stdlib.h>

#include "common/base/hash.h"

/* Returns false to end the listing with -ESTALE. */
typedef bool visit_fn(struct roll_call *r, uint64_t mark, bool is_file);

/* Writing a file does not change its mark. */
static uint64_t mark_of(const struct entry *e)
{
    uint64_t state = e->flags & RECORD_TOMBSTONE ? ~e->version.counter : e->rdev;

    return hash_xxh3(e->key) ^ hash_fmix64(state);
}

static int each_key(struct roll_call *r, struct salvage *nodes, struct span prefix, visit_fn *visit,
                    struct err *err)
{
    struct list_result page = {.more = true};
    int rc = 0;

    while (rc == 0 && page.more) {
        struct list_result previous = page;
        struct list_args args = {
            .prefix = prefix, .start_after = buf_span(&previous.next), .limit = LIST_LIMIT_DEFAULT};
        struct cursor c;
        struct entry e;

        page = (struct list_result){0};
        rc = salvage_list(nodes, &args, &page);
        list_result_fini(&previous);
        if (rc < 0)
            err_set(err, rc, "cannot list the keys: %s", page.why.msg);
        for (c = cursor_of(buf_span(&page.entries)); rc == 0 && entry_next(&c, &e) == 1;)
            rc = visit(r, mark_of(&e), !(e.flags & RECORD_TOMBSTONE)) ? 0 : -ESTALE;
    }
    list_result_fini(&page);
    return rc;
}

static int compare_marks(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

    return (x > y) - (x < y);
}

static bool note(struct roll_call *r, uint64_t mark, bool is_file)
{
    buf_add(&r->marks, &mark, sizeof(mark));
    r->n_files += is_file;
    return true;
}

int roll_call_take(struct roll_call *r, struct salvage *nodes, struct span prefix, struct err *err)
{
    int rc = each_key(r, nodes, prefix, note, err);

    if (r->marks.len > 0)
        qsort(r->marks.data, r->marks.len / sizeof(uint64_t), sizeof(uint64_t), compare_marks);
    return rc < 0 ? rc : r->marks.err;
}

static bool tick_off(struct roll_call *r, uint64_t mark, bool is_file)
{
    bool known = r->marks.len > 0 && bsearch(&mark, r->marks.data, r->marks.len / sizeof(mark),
                                             sizeof(mark), compare_marks) != NULL;

    r->n_files -= known && is_file;
    return known || is_file;
}

int roll_call_check(struct roll_call *r, struct salvage *nodes, struct span prefix, struct err *err)
{
    int rc = each_key(r, nodes, prefix, tick_off, err);

    if (rc == -ESTALE || (rc == 0 && r->n_files > 0))
        return err_set(err, -ESTALE,
                       "files were renamed or deleted during the backup, so it might lack some; "
                       "update the nodes, or back up while no names change");
    return rc;
}

void roll_call_fini(struct roll_call *r)
{
    buf_fini(&r->marks);
}
