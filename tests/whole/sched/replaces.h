/* replaces.h - declares a function that the linker puts in the place of another. */
#ifndef KVFS_TESTS_WHOLE_SCHED_REPLACES_H
#define KVFS_TESTS_WHOLE_SCHED_REPLACES_H

/* Callers in other files get __wrap_NAME, and __real_NAME is the original. */
#define REPLACES(name) typeof(name) __real_##name, __wrap_##name

#endif
