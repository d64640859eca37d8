/* nearest.h - how alike two names are, so that a message can suggest a known one for an unknown. */
#ifndef KVFS_COMMON_BASE_NEAREST_H
#define KVFS_COMMON_BASE_NEAREST_H

#include <stddef.h>

#define NEAREST_LEN_MAX 64u /* letters of a name that are compared */

/* Returns how many letters to add, drop or replace to turn a into b (Levenshtein 1966). */
size_t nearest_distance(const char *a, const char *b);

#endif
