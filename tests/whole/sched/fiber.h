/* fiber.h - stacks between which one real thread switches, also under AddressSanitizer. */
#ifndef KVFS_TESTS_WHOLE_SCHED_FIBER_H
#define KVFS_TESTS_WHOLE_SCHED_FIBER_H

#include <setjmp.h>
#include <stddef.h>

/* {0} stands for the real thread's own stack. */
struct fiber {
    jmp_buf registers;
    const void *stack;
    size_t stack_len;
};

/* Gives it a stack, which is never freed. fn begins at the first switch, and must not return. */
void fiber_init(struct fiber *f, void (*fn)(void));
/* Suspends `from`, which is running, and returns once another fiber switches back to it. */
void fiber_switch(struct fiber *from, struct fiber *to);

#endif
