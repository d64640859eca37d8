/*
 * fiber.c - makecontext() sets a stack up, and _longjmp() switches to it. swapcontext() would cost
 * a system call for each switch.
 */
#undef _FORTIFY_SOURCE /* its _longjmp() refuses to change stacks */
#include "tests/whole/sched/fiber.h"

#include <assert.h>
#include <sys/mman.h>
#include <ucontext.h>
#include <unistd.h>

#define STACK_LEN ((size_t)1 << 20)

/* NULL without AddressSanitizer. */
void __sanitizer_start_switch_fiber(void **fake_stack, const void *stack, size_t len)
    __attribute__((weak));
void __sanitizer_finish_switch_fiber(void *fake_stack, const void **old_stack, size_t *old_len)
    __attribute__((weak));

/* The switch that is under way. */
static struct fiber *source, *target;
static void (*first_fn)(void);

static void begin_switch(struct fiber *from, struct fiber *to, void **fake_stack)
{
    source = from;
    target = to;
    if (__sanitizer_start_switch_fiber != NULL)
        __sanitizer_start_switch_fiber(fake_stack, to->stack, to->stack_len);
}

/* Also learns the bounds of the real thread's stack. */
static void finish_switch(void *fake_stack)
{
    if (__sanitizer_finish_switch_fiber != NULL)
        __sanitizer_finish_switch_fiber(fake_stack, &source->stack, &source->stack_len);
}

void fiber_switch(struct fiber *from, struct fiber *to)
{
    void *fake_stack = NULL;

    if (_setjmp(from->registers) == 0) {
        begin_switch(from, to, &fake_stack);
        _longjmp(to->registers, 1);
    }
    finish_switch(fake_stack);
}

/* Saves the new fiber's registers by switching back to its creator. */
static void enter(void)
{
    void (*fn)(void) = first_fn;

    finish_switch(NULL);
    fiber_switch(target, source);
    fn();
}

void fiber_init(struct fiber *f, void (*fn)(void))
{
    char *stack = mmap(NULL, STACK_LEN, PROT_READ | PROT_WRITE,
                       MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_STACK, -1, 0);
    static struct fiber creator;
    void *fake_stack = NULL;
    ucontext_t context;

    assert(stack != MAP_FAILED);
    (void)mprotect(stack, (size_t)getpagesize(), PROT_NONE); /* catches an overflow */
    f->stack = stack;
    f->stack_len = STACK_LEN;
    (void)getcontext(&context);
    context.uc_stack = (stack_t){.ss_sp = stack, .ss_size = STACK_LEN};
    context.uc_link = NULL;
    makecontext(&context, enter, 0);
    first_fn = fn;
    if (_setjmp(creator.registers) == 0) {
        begin_switch(&creator, f, &fake_stack);
        (void)setcontext(&context);
    }
    finish_switch(fake_stack);
}
