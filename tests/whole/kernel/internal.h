/* internal.h - the simulated kernel's connection, inodes and names. Private to this folder. */
#ifndef KVFS_TESTS_WHOLE_KERNEL_INTERNAL_H
#define KVFS_TESTS_WHOLE_KERNEL_INTERNAL_H

#include <linux/fuse.h>

#include "tests/whole/kernel/kernel.h"
#include "tests/whole/sched/descriptors.h"

#define PAGE_LEN 4096U
#define NAME_CAP 64U

struct rw_lock {
    int n_holders; /* -1: one, exclusively */
    struct vt_queue waiters;
};

struct kinode {
    struct list link; /* in the kernel's */
    uint64_t id, n_lookups;
    unsigned n_refs;
    struct file_info info;
    uint64_t attr_version; /* of the kernel, when `info` last changed */
    unsigned n_extenders;  /* calls that are changing its size, so replies may be outdated */
    struct rw_lock lock;
    struct list names; /* of a directory */
};

struct kernel {
    struct vt_device device;
    struct kernel_opts opts;
    bool is_disconnected;
    struct list unread, unanswered; /* requests */
    struct vt_queue readers;
    uint64_t n_requests, attr_version;
    struct kinode *root;
    struct list inodes;
    struct rw_lock rename_lock; /* for moves between directories */
};

struct open_file {
    struct list link; /* in its task's */
    struct task *task;
    struct kinode *inode;
    int flags;
    uint64_t handle, position;
    uint32_t open_flags; /* FOPEN_* */
    bool has_flock;
};

#define BYTES_OF(object) span_of(&(object), sizeof(object))

/* --- requests (connection.c) --- */

struct kernel_request {
    uint32_t opcode;
    const struct kinode *inode;
    struct span parts[3];
    void *out; /* gets the first out_len bytes of the reply; may be NULL */
    size_t out_len;
    struct buf *data; /* or this gets all of it appended */
};

/* Sends the request, and waits for its reply. */
int kernel_call(struct task *t, struct kernel_request rq);
void kernel_send(struct kernel *k, uint32_t opcode, uint64_t id, struct span body); /* no waiting */
struct span name_bytes(const char *name); /* with the NUL */

/* --- inodes and names (cache.c) --- */

void rw_lock(struct rw_lock *l, bool is_exclusive);
void rw_unlock(struct rw_lock *l);
struct kinode *kinode_find(const struct kernel *k, uint64_t id); /* borrowed; may be NULL */
/* Counts a lookup, and returns a reference. version: k->attr_version before the request. */
struct kinode *kinode_get(struct kernel *k, const struct fuse_entry_out *e, uint64_t version);
struct kinode *kinode_ref(struct kinode *in);
void kinode_unref(struct kernel *k, struct kinode *in); /* accepts NULL */
void kinode_update(struct kernel *k, struct kinode *in, const struct fuse_attr *attr,
                   uint64_t version);
void kinode_set_size(struct kernel *k, struct kinode *in, uint64_t size);
/* Sends GETATTR. As in Linux, *out gets the reply even if that is overtaken. It may be NULL. */
int kinode_refresh(struct task *t, struct kinode *in, const struct open_file *f,
                   struct file_info *out);

void name_add(struct kernel *k, struct kinode *dir, const char *name, struct kinode *in);
void name_drop(struct kernel *k, struct kinode *dir, const char *name); /* if it is cached */
/* Revalidates a cached name, or else looks it up. *out gets a reference. */
int name_look_up(struct task *t, struct kinode *dir, const char *name, bool is_dir_locked,
                 struct kinode **out);

/* A path's last component, and a reference of its directory. */
struct place {
    struct kinode *dir;
    const char *name;
};
int walk_to_parent(struct task *t, const char *path, struct place *out);
int walk(struct task *t, const char *path, struct kinode **out);

/* A system call by path: call_begin(t, ...); do err = ...; while (call_repeats(t, err, &n)); */
void call_begin(struct task *t, enum syscall_class call);
bool call_repeats(struct task *t, int err, unsigned *n_tries);

#endif
