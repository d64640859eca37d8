/* read_children.c - a READ with `peek` whose nodes disagree on the first key below its own. */
#include "common/client/listing/listing.h"
#include "common/client/register/read.h"

static void on_children(void *arg, struct list_result *list)
{
    struct read_op *rd = arg;
    struct cursor c = cursor_of(buf_span(&list->entries));
    struct entry e;
    int err = list->err;

    rd->sub = NULL;
    if (rd->ending != 0) {
        read_finish(rd, rd->ending);
        return;
    }
    rd->res.followed &= list->followed;
    if (err == 0 && list->n > 0) {
        err = entry_next(&c, &e) == 1 ? read_set_child(rd, &e) : -EBADMSG;
    }
    if (err < 0)
        rd->res.why = list->why;
    read_finish(rd, err);
}

void read_children(struct read_op *rd)
{
    struct buf prefix = {0};
    struct list_args args = {.limit = 1, .probes = true, .timeout_ms = op_left_ms(&rd->op)};

    buf_add_span(&prefix, buf_span(&rd->op.key));
    buf_u8(&prefix, '/');
    args.prefix = buf_span(&prefix);
    if (prefix.err == 0)
        rd->sub = client_list(rd->op.c, &args, on_children, rd);
    buf_fini(&prefix);
    if (rd->sub == NULL)
        read_finish(rd, -ENOMEM);
    else
        rd->sub->parent = &rd->op;
}
