/* inspect.c - replaces fs/base/inspect.c: answers for simulated tasks what /proc would. */
#include "fs/base/inspect.h"

#include <assert.h>
#include <errno.h>

#include "common/base/clock.h"
#include "tests/whole/kernel/internal.h"

#define TASKS_MAX 4096U
#define PID_FIRST 10000

static struct task *tasks[TASKS_MAX];
static unsigned n_tasks;

void task_register(struct task *t)
{
    assert(n_tasks < TASKS_MAX);
    list_init(&t->files);
    tasks[n_tasks++] = t;
}

void task_init(struct task *t)
{
    t->pid = PID_FIRST + (pid_t)n_tasks;
    t->umask = 022;
    t->started_us = vt_now();
    task_register(t);
}

/* NULL: the mount cannot see it. */
static const struct task *task_of(pid_t thread)
{
    if (thread >= PID_FIRST && thread < PID_FIRST + (pid_t)n_tasks)
        return tasks[thread - PID_FIRST];
    for (unsigned i = 0; thread > PID_FIRST && i < n_tasks; i++)
        if (tasks[i]->pid == thread)
            return tasks[i];
    return NULL;
}

bool inspect_may_trace(pid_t thread)
{
    return task_of(thread) != NULL;
}

int inspect_holds_open(pid_t thread, dev_t device, uint64_t st_ino)
{
    const struct task *t = task_of(thread);

    (void)device;
    if (t == NULL)
        return -ESRCH;
    for (struct list *at = t->files.next; at != &t->files; at = at->next) {
        const struct open_file *f = container_of(at, struct open_file, link);

        if (f->inode->info.ino == st_ino && kfile_writes(f))
            return 1;
    }
    return 0;
}

int inspect_has_mapped(pid_t thread, dev_t device, uint64_t st_ino)
{
    (void)device, (void)st_ino;
    return task_of(thread) != NULL ? 0 : -ESRCH;
}

uint64_t inspect_n_faults(pid_t process)
{
    return task_of(process) != NULL;
}

void inspect_parentage(pid_t thread, pid_t *process, pid_t *parent)
{
    if (task_of(thread) != NULL) {
        *process = thread;
        *parent = 1;
    }
}

uid_t inspect_fsuid(pid_t thread)
{
    return task_of(thread) != NULL ? task_of(thread)->uid : (uid_t)-1;
}

int inspect_capability(pid_t thread, unsigned capability)
{
    (void)capability;
    return task_of(thread) != NULL ? task_of(thread)->uid == 0 : -ESRCH;
}

bool inspect_is_in_user_namespace(pid_t thread)
{
    (void)thread;
    return false;
}

bool inspect_is_in_group(pid_t thread, gid_t group)
{
    (void)thread, (void)group;
    return false;
}

/* Simulated programs have no supplementary groups. */
bool inspect_groups(pid_t thread, uid_t uid, gid_t gid, struct buf *)
{
    const struct task *t = task_of(thread);

    return t != NULL && t->uid == uid && t->gid == gid;
}

/* Simulated programs have no names. */
bool inspect_command(pid_t thread, char out[INSPECT_COMMAND_SIZE])
{
    (void)thread;
    out[0] = '\0';
    return false;
}

int inspect_open_command(pid_t thread)
{
    (void)thread;
    return -1;
}

bool inspect_is_program(pid_t thread, const char *name)
{
    (void)thread, (void)name;
    return false;
}

uint64_t inspect_signals(pid_t thread, uint64_t *caught)
{
    const struct task *t = task_of(thread);

    *caught = UINT64_C(1) << (SIGALRM - 1);
    return t != NULL && t->alarm_us != 0 && t->alarm_us <= vt_now() ? *caught : 0;
}

uint64_t inspect_write_call(pid_t thread)
{
    return inspect_syscall(thread) == SYSCALL_WRITE ? task_of(thread)->n_writes + 1 : 0;
}

size_t inspect_write_buffers(pid_t thread)
{
    return inspect_syscall(thread) == SYSCALL_WRITE ? task_of(thread)->n_buffers : 0;
}

bool inspect_write_has_returned(pid_t thread, uint64_t number)
{
    return task_of(thread) != NULL && task_of(thread)->n_writes >= number;
}

enum syscall_class inspect_syscall(pid_t thread)
{
    return task_of(thread) != NULL ? task_of(thread)->call : SYSCALL_UNKNOWN;
}

bool inspect_needs_free_name(pid_t thread)
{
    const struct task *t = task_of(thread);

    return t != NULL &&
           (t->call == SYSCALL_MAKE || t->call == SYSCALL_RENAME || t->opens_exclusively);
}

/* since_us is by the mount's own clock. */
bool inspect_may_walk_since(pid_t thread, uint64_t since_us)
{
    return syscall_walks(inspect_syscall(thread)) &&
           vt_now() - task_of(thread)->started_us >= clock_now_us() - since_us;
}

uint64_t inspect_open_call(pid_t thread)
{
    return task_of(thread) != NULL ? task_of(thread)->open_call : 0;
}
