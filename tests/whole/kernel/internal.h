/* internal.h - the simulated kernel's connection and caches. Private to this folder. */
#ifndef KVFS_TESTS_WHOLE_KERNEL_INTERNAL_H
#define KVFS_TESTS_WHOLE_KERNEL_INTERNAL_H

#include <fcntl.h>
#include <linux/fuse.h>

#include "tests/whole/kernel/kernel.h"
#include "tests/whole/sched/descriptors.h"

#define PAGE_LEN UINT64_C(4096)
#define NAME_CAP 1025U /* FUSE_NAME_MAX and the NUL */
#define NS_PER_S INT64_C(1000000000)
#define FILE_END ((uint64_t)INT64_MAX)
#define ANY_VERSION UINT64_MAX /* as the attr_version of a reply that nothing overtakes */

/* It is granted in the order of arrival, so a waiting writer holds up later readers. */
struct rw_lock {
    int n_holders; /* -1: one, exclusively */
    unsigned n_arrived, n_admitted;
    struct vt_queue waiters;
};

/* The target of a symbolic link, or the entries of a directory as struct fuse_dirent. */
struct cached_text {
    struct buf bytes;
    uint64_t end; /* the offset after the last entry */
    bool is_complete;
};

struct kinode {
    struct list link; /* in the kernel's */
    struct kernel *kernel;
    uint64_t id, n_lookups;
    unsigned n_refs;
    struct rw_lock lock;

    struct file_info info;
    uint64_t attr_version;                  /* of the kernel, when `info` last changed */
    uint64_t attrs_until_us, size_until_us; /* all of `info`, or its size, is valid before then */
    uint64_t rights_until_us;               /* and its mode and owner */
    bool lacks_acl;                         /* i_acl is cached */
    bool is_resizing;                       /* FUSE_I_SIZE_UNSTABLE */
    bool lacks_privileges;                  /* S_NOSEC */
    bool is_linkable;                       /* I_LINKABLE */
    bool is_removed;                        /* S_DEAD */

    struct page **pages; /* sorted by offset */
    size_t n_pages, pages_cap;
    struct vt_queue page_waiters;
    struct cached_text text;
    struct dentry *dentry; /* of a directory, which has at most one; borrowed */
    uint64_t revoked_us;   /* of a directory: a revocation has last got its lock */
};

/* A name. It holds a reference of its parent, and one of its inode. */
struct dentry {
    struct list link, children;
    struct dentry *parent; /* NULL: the root */
    struct kinode *inode;  /* NULL: the name does not exist */
    char *name;
    enum { DENTRY_IN_LOOKUP, DENTRY_HASHED, DENTRY_UNHASHED } state;
    unsigned n_refs; /* a hashed one outlives them */
    uint64_t until_us;
    struct vt_queue lookup_waiters; /* for any of its children */
};

struct kernel {
    struct vt_device device;
    struct kernel_opts opts;
    struct fuse_init_out agreed;
    bool expires_names;
    uint64_t revocation_lag_us; /* at most; as if the thread that revokes names lacked a CPU */
    struct vt_process *process; /* runs what must go on if kvfs is paused or killed */
    struct task own_task;       /* for the requests that no program makes */
    bool is_disconnected;

    struct list unread, unanswered; /* requests */
    struct buf forgets;             /* of struct fuse_forget_one */
    unsigned n_background;
    struct vt_queue readers, background_waiters;
    uint64_t n_requests;

    uint64_t attr_version;
    struct dentry *root;
    struct list inodes;
    struct rw_lock rename_lock; /* for moves between directories */
};

struct open_file {
    struct list link; /* in its task's */
    struct task *task;
    struct dentry *dentry;
    struct kinode *inode; /* of the dentry */
    int flags;
    unsigned n_descriptors;
    uint64_t handle, position;
    uint32_t open_flags; /* FOPEN_* */
    bool has_flock;
    struct {
        uint64_t last_end;  /* of the previous read */
        uint64_t mark, end; /* a reader that reaches the mark starts the next window at `end` */
        unsigned n_running;
    } ahead;
};

#define BYTES_OF(object) span_of(&(object), sizeof(object))
#define REPLY_IN(object) .out = &(object), .out_len = sizeof(object)

static inline bool kfile_reads(const struct open_file *f)
{
    return (f->flags & O_ACCMODE) != O_WRONLY;
}

static inline bool kfile_writes(const struct open_file *f)
{
    return (f->flags & O_ACCMODE) != O_RDONLY;
}

/* --- requests (connection.c) --- */

struct kernel_request {
    uint32_t opcode;
    const struct kinode *inode;
    struct span parts[3];
    void *out; /* gets the first out_len bytes of the reply; may be NULL */
    size_t out_len;
    struct buf *data;   /* or this gets all of it appended */
    bool is_background; /* it counts against max_background, and no signal interrupts it */
};

/* Sends the request, and waits for its reply. */
int kernel_call(struct task *t, struct kernel_request rq);
void kernel_queue_forget(struct kernel *k, uint64_t id, uint64_t n_lookups);
struct span name_bytes(const char *name); /* with the NUL */

/* --- notifications (notify.c) --- */

/* Blocks as Linux does. Takes the body. */
int kernel_notify(struct kernel *k, int code, struct buf body);

/* --- inodes (inodes.c). All that change a size may wait for pages. --- */

void rw_lock(struct rw_lock *l, bool is_exclusive);
bool rw_lock_is_free(const struct rw_lock *l, bool is_exclusive);
void rw_unlock(struct rw_lock *l);
uint64_t expiry_us(uint64_t seconds, uint32_t ns);

struct kinode *kinode_find(const struct kernel *k, uint64_t id); /* borrowed; may be NULL */
/* Counts a lookup, and returns a reference. version: k->attr_version before the request. */
struct kinode *kinode_get(struct kernel *k, const struct fuse_entry_out *e, uint64_t version);
struct kinode *kinode_ref(struct kinode *in);
void kinode_unref(struct kinode *in); /* accepts NULL */
/* Takes the attributes of a reply, whatever has happened since its request. */
void kinode_set_attrs(struct kinode *in, const struct fuse_attr_out *reply);
/* Makes the kernel ignore the attributes in replies that are on their way. */
void kinode_overtake(struct kinode *in);
void kinode_expire(struct kinode *in);
void kinode_expire_ctime(struct kinode *in);
void kinode_note_write(struct kinode *in, uint64_t end);
void kinode_note_new_entries(struct kinode *dir);
/* These send GETATTR unless the answer is cached. */
int kinode_stat(struct task *t, struct kinode *in, struct file_info *out);
int kfile_update_size(struct open_file *f);
int kinode_refresh(struct task *t, struct kinode *in); /* sends it in any case */

/* --- permissions (permissions.c). All but the first may send requests. --- */

bool kernel_checks_permissions(const struct kernel *k);
int kinode_permit(struct task *t, struct kinode *in, unsigned wanted); /* R_OK, W_OK and X_OK */
int kinode_permit_removal(struct task *t, struct kinode *dir, const struct kinode *victim);
int kinode_permit_change(struct task *t, struct kinode *in, const struct fuse_setattr_in *args);

/* --- pages (pages.c). Ranges are in bytes, without their end. All but the last may block. --- */

/* Appends to *out, up to the size that the kernel knows. */
int pages_read(struct open_file *f, uint64_t offset, uint64_t end, struct buf *out);
/* Copies as much as one WRITE takes, and returns how much. Pass *locked to pages_end_write(). */
size_t pages_begin_write(struct kinode *in, uint64_t offset, struct span data,
                         struct page **locked);
void pages_end_write(struct kinode *in, uint64_t offset, uint64_t end, struct page *locked,
                     int err);
void pages_store(struct kinode *in, uint64_t offset, struct span data);
/* Drops each page that the range touches. */
void pages_invalidate(struct kinode *in, uint64_t offset, uint64_t end);
/* Drops the pages within the range, and zeroes its parts of others. */
void pages_truncate(struct kinode *in, uint64_t offset, uint64_t end);
void pages_free(struct kinode *in);
void pages_evict(struct kinode *in, unsigned per_mille);

/* --- names (dentries.c) --- */

/* Both return a reference. The first makes an unhashed, negative name; parent may be NULL. */
struct dentry *dentry_new(struct dentry *parent, const char *name);
struct dentry *dentry_ref(struct dentry *d);
void dentry_unref(struct dentry *d);                                    /* accepts NULL */
struct dentry *dentry_find(const struct dentry *dir, const char *name); /* borrowed, or NULL */
/* Returns a reference of the hashed name, or of a new one for the caller to look up. May block. */
struct dentry *dentry_claim(struct dentry *dir, const char *name);
void dentry_set_timeout(struct dentry *d, const struct fuse_entry_out *e);
/* Hashes *d with the reply's inode, if any. The older name of a directory replaces *d. */
int dentry_splice(struct dentry **d, const struct fuse_entry_out *e, uint64_t version);
void dentry_invalidate(struct dentry *d); /* the caller has a reference */
void dentry_move(struct dentry *d, struct dentry *target, bool exchanges);
bool dentry_contains(const struct dentry *ancestor, const struct dentry *d); /* or is it */
bool dentry_is_dir(const struct dentry *d);
/* Frees that share of the unused names below the directory. */
void dentry_shrink(struct dentry *dir, unsigned per_mille);

/* --- path walks (walk.c). Each *out gets a reference. --- */

/* One try of a system call by path. */
struct walk {
    struct task *task;
    bool revalidates; /* LOOKUP_REVAL: it trusts no cached name */
    bool is_last_try;
    bool is_open; /* do_filp_open() repeats only the whole call, and not also each walk */
};

/* A path's last component, and a reference of its directory. */
struct place {
    struct dentry *dir;
    const char *name;
};

/* The caller has locked the directory. The result may be negative. */
int look_up_locked(struct task *t, struct place at, bool revalidates, struct dentry **out);
int walk_to_parent(struct walk *w, const char *path, struct place *out);
int walk(struct walk *w, const char *path, struct dentry **out);

void call_begin(struct task *t, enum syscall_class call);
/* A system call by path: w = walk_begin(...); do err = ...; while (walk_repeats(&w, err)); */
struct walk walk_begin(struct task *t, enum syscall_class call);
bool walk_repeats(struct walk *w, int err);

/* --- parts of system calls that others share --- */

/* Shows a thread of kvfs in /proc. Its pid is set. (inspect.c) */
void task_register(struct task *t);
/* The owner of this kind of lock, as the mount sees it. (locks.c) */
uint64_t kfile_owner(const struct open_file *f, enum lock_kind kind);
/* Asks for the file's capabilities, as Linux does before it changes one. (attributes.c) */
void kinode_check_privileges(struct task *t, struct kinode *in);
int kfile_truncate_locked(struct open_file *f, uint64_t size);
int kfile_sync(struct open_file *f, bool is_data_only); /* (files.c) */

#endif
