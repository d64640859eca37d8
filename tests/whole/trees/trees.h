/* trees.h - the general workload, which tree.h describes. */
#ifndef KVFS_TESTS_WHOLE_TREES_TREES_H
#define KVFS_TESTS_WHOLE_TREES_TREES_H

#include "fs/base/losses.h"
#include "tests/whole/world.h"

/* True if the model has deleted or replaced that file. Otherwise its tree is retired. */
bool trees_note_discard(const struct session *s, const struct loss *loss);
/* True if the mount has a writer of a file that another client has deleted or replaced. */
bool trees_have_orphan(const struct session *s);
/* Others may miss what the mount has deferred, see lapses.h. */
void trees_note_lapse(const struct session *s);

#endif
