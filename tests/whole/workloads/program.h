/*
 * program.h - a client that runs the steps of workloads: a process on a mount, or an HTTP client.
 *
 * Its calls take keys, whatever directory the mount shows. Each is traced, and its error is vetted:
 * one that a fault explains becomes EXCUSED (errors.h). A workload handles the errors that it
 * expects, and passes the result to succeeded().
 */
#ifndef KVFS_TESTS_WHOLE_WORKLOADS_PROGRAM_H
#define KVFS_TESTS_WHOLE_WORKLOADS_PROGRAM_H

#include <errno.h>
#include <fcntl.h>

#include "tests/whole/checks/errors.h"
#include "tests/whole/checks/history.h"

#define KEY_CAP 128U
#define OLD_PATH_US (2 * VT_S) /* limits.md: a mount forgets an old path "within two seconds" */

struct key {
    char text[KEY_CAP];
};

struct program;

/* A snapshot or a backup, which a program reads instead of the live keys. */
struct copy {
    enum guarantee guarantee;
    uint64_t begun_us, ended_us;
    /* Appends the value. 0, -ENOENT or EXCUSED. */
    int (*read)(struct program *p, const char *key, struct buf *out);
    void *arg;
};

struct program {
    struct task task;
    struct session *session; /* NULL: an HTTP client */
    const struct copy *copy; /* NULL: it reads the live keys */
    struct list link;        /* among the running programs */
    uint64_t step_us;        /* when its present step began */
    unsigned n_pieces;       /* of the file that it has read last; see struct view */
    char call[5 * KEY_CAP];  /* the latest */
    struct key key;          /* of that call's file, ... */
    uint64_t named_us;       /* ... which had it at this time */
    bool has_stored_nothing; /* its last request has failed, and cannot take effect */
    bool reads_from_memory;  /* its mount has all of that file */
    bool has_failed_unlock;  /* for lack of room, so its mount may still keep that lock */
    uint64_t locked_us;      /* see struct attempt */
    uint64_t visited_us;     /* when its last successful open in the moving directory began */
};

/* A program that the calling thread drives itself. Never freed. */
struct program *program_new(struct session *session);
/* Starts one that runs random steps, until its session or the faults have ended. */
void program_spawn(struct session *session);
/* Returns a program that is still running, or NULL. */
const struct program *program_find_running(void);
struct file_ref program_file(const struct program *p); /* of its latest call */

struct key key_of(const char *fmt, ...) __attribute__((format(printf, 1, 2)));
/* Traces and vets the result of a system call that p->call and p->key already name. */
int program_vet(struct program *p, enum effect effect, int err);
/* False for EXCUSED. Any other error fails the run. */
bool succeeded(const struct program *p, int err);
/* Begins a read. It may be a second behind if the mount has nocto. */
struct view view_begin(const struct program *p, const char *key);
/* True if the latest call, in a container, may get this error since the key's path has changed. */
bool may_be_misled(const struct program *p, const char *key, int err);

/* --- on a mount; see kernel.h --- */

struct descriptor {
    struct program *program;
    struct open_file *file;
    struct key key;
    bool is_writable;
    uint64_t opened_us;
};

int do_open(struct program *p, const char *key, int flags, struct descriptor *out);
int do_read(struct descriptor *d, size_t len, struct buf *out);
int do_write(struct descriptor *d, struct span data);
int do_writev(struct descriptor *d, const struct span *parts, unsigned n_parts);
int do_fsync(struct descriptor *d);
int do_lock(struct descriptor *d, enum lock_kind kind, unsigned type, bool waits);
int do_close(struct descriptor *d);
int do_close_and_release(struct descriptor *d); /* waits until the mount has dropped the handle */
int do_stat(struct program *p, const char *key, struct file_info *out);
int do_mkdir(struct program *p, const char *key);
int do_remove(struct program *p, const char *key); /* a directory, if the key ends in '/' */
int do_link(struct program *p, const char *from, const char *to);
int do_rename(struct program *p, const char *from, const char *to, unsigned flags);
int do_list(struct program *p, const char *dir, struct buf *names);
int do_sync_directory(struct program *p, const char *dir);

/* Writes the change, in pieces if it may be split. */
int write_change(struct descriptor *d, const struct change *c, bool may_split);
/* Closes the file, perhaps after fsync. If `err` is 0, acknowledges the change by their result. */
int close_with_change(struct descriptor *d, struct change *c, int err);
/* Creates a file with these contents. flags: besides O_WRONLY and O_CREAT. */
int create_file(struct program *p, const char *key, int flags, struct span contents);

/* --- over HTTP --- */

struct http_call {
    const char *method, *key;
    const char *query;   /* with its '?'; may be NULL */
    const char *headers; /* may be NULL */
    struct span body;
};

/* Asks a random node. 0 for any success, and -ENOENT for 404, -EEXIST for 412, and so on. */
int do_http(struct program *p, struct http_call call, struct net_response *out);
/* The same on the S3 port. The caller signs it, if the world has tokens. */
int do_s3(struct program *p, struct http_call call, struct net_response *out);
/* Stores the change by PUT, or by POST with "?append", and acknowledges it. */
int http_store(struct program *p, const char *key, struct change *c, bool is_append);

/* --- either way, or from the copy --- */

/* Reads the whole file as cat does, though sometimes slowly. */
int read_file(struct program *p, const char *key, struct buf *out);

#endif
