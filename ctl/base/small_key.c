/* small_key.c - each call is one read or write of a majority. */
#include "ctl/base/small_key.h"

#include <errno.h>
#include <string.h>

static int explain(int rc, const struct err *why, struct err *err)
{
    return rc < 0 ? err_set(err, rc, "%s", why->msg[0] != '\0' ? why->msg : strerror(-rc)) : 0;
}

int small_key_read(struct cluster *cluster, struct span key, struct buf *out, struct err *err)
{
    struct read_args args = {.key = key, .want_value = true, .length = READ_ALL};
    struct read_result res = {0};
    int rc = cluster_read(cluster, &args, NULL, &res);

    rc = explain(rc < 0 ? rc : buf_set(out, value_span(res.value)), &res.why, err);
    read_result_fini(&res);
    return rc;
}

static int edit_value(void *value, const struct record *cur, struct value cur_value,
                      struct draft *next)
{
    (void)cur, (void)cur_value;
    next->replaces = true;
    return value_copy(*(const struct span *)value, &next->value);
}

static int edit_away(void *value, const struct record *cur, struct value cur_value,
                     struct draft *next)
{
    next->rec.flags = RECORD_TOMBSTONE;
    return record_is_live(cur) && span_eq(value_span(cur_value), *(const struct span *)value)
               ? 0
               : -EALREADY;
}

static int write_key(struct cluster *cluster, const struct write_args *args, struct err *err)
{
    struct write_result res = {0};
    int rc = cluster_write(cluster, args, NULL, &res);

    rc = explain(rc == -EALREADY ? 0 : rc, &res.why, err);
    write_result_fini(&res);
    return rc;
}

int small_key_write(struct cluster *cluster, struct span key, struct span value, struct err *err)
{
    return write_key(cluster, &(struct write_args){.key = key, .edit = edit_value, .ctx = &value},
                     err);
}

int small_key_delete(struct cluster *cluster, struct span key, struct span value, struct err *err)
{
    struct write_args args = {.key = key, .edit = edit_away, .ctx = &value, .want_value = true};

    return write_key(cluster, &args, err);
}
