/*
 * pattern.h - a pattern of restic's --exclude. kvctl lists a backup's keys before restic runs, so
 * it must match exactly the paths that restic will. Pure.
 *
 * Slashes divide a pattern into names, as in Go's filepath.Match(), and "**" stands for any number
 * of names. A first '/' ties the pattern to the root, and a '!' before that negates it.
 */
#ifndef KVFS_CTL_OFFSITE_PATTERN_H
#define KVFS_CTL_OFFSITE_PATTERN_H

#include "common/base/buf.h"
#include "common/base/err.h"

/* 0, or -EINVAL with the cause in err. The other functions need a pattern that has passed. */
int pattern_check(struct span pattern, struct err *err);
bool pattern_is_negated(struct span pattern);
/*
 * Returns the length of the shortest start of the path that ends with a name and matches, or
 * SIZE_MAX. The path has no slash at its ends. A negation makes no difference.
 */
size_t pattern_match(struct span pattern, struct span path);
/* Appends options for restic, each with a NUL. They apply it only below this absolute path. */
void pattern_add_options(struct buf *out, struct span pattern, struct span root);

#endif
