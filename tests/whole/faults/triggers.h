/*
 * triggers.h - aims faults at the moments at which the product changes its state. A fault at a
 * random time would seldom fall between two steps of a rare protocol.
 */
#ifndef KVFS_TESTS_WHOLE_FAULTS_TRIGGERS_H
#define KVFS_TESTS_WHOLE_FAULTS_TRIGGERS_H

#include "tests/whole/sched/vt.h"

/* Reports a step of the calling thread's machine. Name and number are its kind. Never waits. */
void trigger_note(const char *name, unsigned number);
/* Waits for a step, and prefers kinds that have been rare. False: none came in time. */
bool trigger_await(uint64_t until_us);
/* Returns the machine whose step has ended such a wait at this very time, or NULL. */
const struct vt_machine *trigger_machine(void);

#endif
