/*
 * transition.h - checked steps of a protocol. Its table says which states may follow each state:
 *
 *   static const unsigned transitions[] = {[OPEN] = TO(DRAINING) | TO(CLOSED), ...};
 *
 * Every state needs a row, and a final one has 0. Staying in a state is always allowed.
 */
#ifndef KVFS_COMMON_BASE_TRANSITION_H
#define KVFS_COMMON_BASE_TRANSITION_H

/*
 * Enables the checks of a state that cost too much for a release. True in a sanitized build, and in
 * a process that starts with KVFS_FATAL_TRANSITIONS in its environment. A test may also set it
 * before it starts any thread.
 */
extern bool checks_invariants;

#define IMPLIES(condition, consequence) (!(condition) || (consequence))
#define TO(state) (1U << (state))

/*
 * Returns `to`. A step that the table lacks is logged. The table may be what is wrong, so that
 * aborts only if the environment has KVFS_FATAL_TRANSITIONS, as it does in the tests.
 */
unsigned transition_check(const unsigned *table, unsigned from, unsigned to, const char *file);

/* Assigns `next` to the variable `state`. */
#define TRANSITION(table, state, next)                                                             \
    ((void)((state) = transition_check(table, state, next, __FILE__)))

#endif
