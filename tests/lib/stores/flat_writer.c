/* flat_writer.c - replaces the step of a write that builds a tree. */
#include "tests/lib/stores/flat_writer.h"

bool writes_flat_values;

struct op *__wrap_stage_for_write(struct op *parent, const struct overlay *l, bool stages_all,
                                  struct built_tree *out, op_done_fn *done, void *arg)
{
    return writes_flat_values ? flatten_for_write(parent, done, arg)
                              : __real_stage_for_write(parent, l, stages_all, out, done, arg);
}
