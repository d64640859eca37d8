/* activity.c - calls are counted by thread. Only a reader asks /proc for processes and names. */
#include "fs/vfs/activity.h"

#include <errno.h>
#include <stdlib.h>

#include "common/base/text.h"
#include "common/proto/keypath.h"
#include "fs/base/inspect.h"
#include "fs/vfs/impl.h"

#define PROCESSES_SHOWN_MAX 50U
#define FILES_SHOWN_MAX 1000U

static bool may_see(uid_t viewer, uid_t owner)
{
    return viewer == 0 || (viewer != UID_UNKNOWN && viewer == owner);
}

static pid_t process_of(pid_t thread)
{
    pid_t process = thread, parent;

    inspect_parentage(thread, &process, &parent);
    return process;
}

/* --- processes -------------------------------------------------------------------------------- */

static int by_calls(const void *a, const void *b)
{
    const struct thread_calls *x = a, *y = b;

    return x->n_calls != y->n_calls ? (x->n_calls > y->n_calls ? -1 : 1) : x->pid - y->pid;
}

/* Replaces the threads by the processes that the viewer may see, and returns their number. */
static size_t fold_threads(struct thread_calls *all, size_t n_threads, uid_t viewer, bool is_mapped)
{
    size_t n = 0;

    for (size_t i = 0; i < n_threads; i++) {
        struct thread_calls thread = all[i];
        size_t at = 0;

        if (is_mapped) /* the ids in a call are not the user's then */
            thread.uid = inspect_fsuid(thread.pid);
        if (!may_see(viewer, thread.uid))
            continue;
        thread.pid = process_of(thread.pid);
        while (at < n && (all[at].pid != thread.pid || all[at].uid != thread.uid))
            at++;
        if (at < n)
            all[at].n_calls += thread.n_calls;
        else
            all[n++] = thread;
    }
    return n;
}

static void add_processes(struct json *j, struct callers *callers, uid_t viewer, bool is_mapped)
{
    struct thread_calls *all = calloc(TALLY_SLOTS, sizeof(*all));
    size_t n;

    if (all == NULL) {
        j->out->err = -ENOMEM;
        return;
    }
    n = fold_threads(all, callers_recent(callers, all), viewer, is_mapped);
    qsort(all, n, sizeof(*all), by_calls);
    field_begin(j, "processes", '[');
    for (size_t i = 0; i < n && i < PROCESSES_SHOWN_MAX; i++) {
        char command[INSPECT_COMMAND_SIZE];

        json_begin(j, '{');
        field_number_if(j, "pid", all[i].pid != 0, (uint64_t)all[i].pid);
        field_number_if(j, "uid", all[i].uid != UID_UNKNOWN, all[i].uid);
        field_text_if(j, "command", inspect_command(all[i].pid, command), command);
        field_number(j, "calls", all[i].n_calls);
        json_end(j, '}');
    }
    json_end(j, ']');
    free(all);
}

/* --- open files ------------------------------------------------------------------------------- */

struct open_file {
    uint64_t inode;
    pid_t opener;
    bool writes;
};

static void add_file(struct json *j, struct fs *fs, const struct open_file *f)
{
    struct inode *in = inode_get(fs->inodes, f->inode);
    struct buf key = {0}, path = {0};
    struct span name;

    if (in == NULL)
        return;
    json_begin(j, '{');
    /* A linked file goes by a name that it has had. */
    if (inode_key(fs->inodes, in, &key) == 0 && key_subject(buf_span(&key), &name) &&
        span_has_prefix(name, fs_subdir(fs))) {
        key_to_path(&path, text_from(name, fs_subdir(fs).len));
        json_field_key(j, "path", buf_span(&path));
    }
    field_number_if(j, "pid", f->opener != 0, (uint64_t)process_of(f->opener));
    field_flag(j, "writes", f->writes);
    json_end(j, '}');
    buf_fini(&path);
    buf_fini(&key);
    inode_put(fs->inodes, in);
}

static void add_files(struct json *j, struct fs *fs, uid_t viewer)
{
    struct open_file *files = calloc(FILES_SHOWN_MAX, sizeof(*files));
    size_t n = 0;

    if (files == NULL) {
        j->out->err = -ENOMEM;
        return;
    }
    pthread_mutex_lock(&fs->open_lock);
    for (struct list *l = fs->open_files.next; l != &fs->open_files; l = l->next) {
        const struct handle *h = container_of(l, struct handle, link);

        if (may_see(viewer, h->opener_uid) && n++ < FILES_SHOWN_MAX)
            files[n - 1] = (struct open_file){file_inode(h->file)->id, h->opener, h->mode.write};
    }
    pthread_mutex_unlock(&fs->open_lock);
    field_number(j, "n_open_files", n);
    field_begin(j, "open_files", '[');
    for (size_t i = 0; i < n && i < FILES_SHOWN_MAX; i++)
        add_file(j, fs, &files[i]);
    json_end(j, ']');
    free(files);
}

void report_activity(const struct report_source *src, const struct caller *viewer, struct buf *out)
{
    uid_t uid = caller_host_uid(viewer);
    struct json j = {.out = out};

    json_begin(&j, '{');
    field_number(&j, "seconds", TALLY_SECONDS);
    add_processes(&j, src->callers, uid, viewer->is_mapped);
    add_files(&j, src->fs, uid);
    json_end(&j, '}');
    buf_u8(out, '\n');
}
