/* trees.h - the general workload, which tree.h describes. */
#ifndef KVFS_TESTS_WHOLE_TREES_TREES_H
#define KVFS_TESTS_WHOLE_TREES_TREES_H

#include "fs/base/losses.h"
#include "tests/whole/world.h"

/* Retires the file's tree, unless the model has replaced that file. Never blocks. */
void trees_note_discard(const struct session *s, const struct loss *loss);

#endif
