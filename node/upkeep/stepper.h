/* stepper.h - a thread that calls a blocking function, at the pace that the function asks for. */
#ifndef KVFS_NODE_UPKEEP_STEPPER_H
#define KVFS_NODE_UPKEEP_STEPPER_H

#include <stdint.h>

struct stepper;

typedef uint64_t step_fn(void *arg); /* returns the microseconds until the next step */

int stepper_start(const char *name, step_fn *step, void *arg, struct stepper **out); /* or -errno */
/* These accept NULL. */
void stepper_wake(struct stepper *s); /* ends a pause; any thread, until stepper_free() */
void stepper_stop(struct stepper *s); /* joins the thread */
void stepper_free(struct stepper *s);

#endif
