/*
 * flat_writer.h - makes clients store large values in one piece, as format 1 did. Converted
 * clusters still have such values, but no writer of the product makes them.
 */
#ifndef KVFS_TESTS_LIB_STORES_FLAT_WRITER_H
#define KVFS_TESTS_LIB_STORES_FLAT_WRITER_H

#include "common/client/blocks/blocks_impl.h"
#include "common/client/register/write.h"

/* The switch for programs that link flat_writer.c. Others define the __wrap_ function. */
extern bool writes_flat_values;

typeof(stage_for_write) __real_stage_for_write, __wrap_stage_for_write;

/* Takes the place of stage_for_write(). */
static inline struct op *flatten_for_write(struct op *write, op_done_fn *done, void *arg)
{
    struct new_value *v = &container_of(write, struct write_op, op)->next;
    struct flatten_args args = {.overlay = &v->overlay, .value = &v->flat, .sums = &v->sums};

    return flatten(write, &args, done, arg);
}

#endif
