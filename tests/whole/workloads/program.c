/* program.c - the life of a program, and its traced and vetted calls. */
#include "tests/whole/workloads/program.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "tests/whole/checks/deletions.h"
#include "tests/whole/machines/nodes.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/report/trace.h"
#include "tests/whole/workloads/workload.h"

#define IO_LEN (128U << 10) /* as cat uses */
/* caching.md, nocto: "up to a second old". limits.md adds the time for a notification to travel. */
#define NOCTO_LAG_US (VT_S + 250 * VT_MS)

static struct list running = {&running, &running};

/* --- life --- */

struct program *program_new(struct session *session)
{
    struct program *p = calloc(1, sizeof(*p));

    assert(p != NULL);
    p->session = session;
    p->task.kernel = session != NULL ? session->kernel : NULL;
    p->step_us = vt_now();
    task_init(&p->task);
    deletions_note_program(p);
    return p;
}

static bool may_go_on(const struct program *p)
{
    return world.phase <= PHASE_FAULTS &&
           (p->session == NULL || p->session->state == SESSION_MOUNTED);
}

static void run_steps(void *arg)
{
    struct program *p = arg;

    while (may_go_on(p) && (p->session == NULL || p->session->process->state != VT_ENDED)) {
        p->step_us = vt_now();
        workloads_step(p);
        if (chance(750))
            world_sleep_to_beat(draw_between(0, 2 * world.think_us));
    }
    list_remove(&p->link);
}

void program_spawn(struct session *session)
{
    struct program *p = program_new(session);

    list_insert(&running, &p->link);
    vt_spawn_in(vt_process_new(session != NULL ? session->seat->machine : world.operator, false),
                "program", run_steps, p);
}

const struct program *program_find_running(void)
{
    return list_empty(&running) ? NULL : container_of(running.next, struct program, link);
}

/* --- results --- */

struct key key_of(const char *fmt, ...)
{
    struct key key;
    va_list ap;

    va_start(ap, fmt);
    (void)vsnprintf(key.text, sizeof(key.text), fmt, ap);
    va_end(ap);
    return key;
}

bool succeeded(const struct program *p, int err)
{
    if (err < 0 && err != EXCUSED)
        violate(err == -ENOENT &&
                        may_have_lacked_quorum(p->session != NULL ? p->session->seat
                                                                  : &world.seats[world.n_seats],
                                               p->step_us)
                    ? AVAILABLE
                    : DOCUMENTED_ERRORS,
                "%s fails with %s", p->call, strerrorname_np(-err));
    return err >= 0;
}

/*
 * limits.md, The old path: "If kvfs cannot inspect the caller, a call may fail with `ESTALE`".
 * limits.md: the two seconds for that count from the end of an outage.
 */
bool may_be_misled(const struct program *p, const char *key, int err)
{
    const struct session *s = p->session;
    uint64_t since_us = earlier_by(p->named_us, OLD_PATH_US);

    if (err != -ESTALE || !s->seat->kernel.hides_callers)
        return false;
    return has_path_changed(span_str(key), s,
                            may_have_lacked_quorum(s->seat, since_us) ? s->started_us : since_us);
}

struct view view_begin(const struct program *p, const char *key)
{
    const struct session *s = p->session;
    struct view v = {key, s, vt_now(), vt_now(), .guarantee = CONSISTENT};

    if (p->copy != NULL)
        return (struct view){key,
                             NULL,
                             p->copy->begun_us,
                             p->copy->begun_us,
                             p->copy->ended_us,
                             .guarantee = p->copy->guarantee};
    if (s != NULL && s->seat->mode == MODE_NOCTO)
        v.horizon_us = max_u64(s->started_us, vt_now() - NOCTO_LAG_US);
    if (world.phase > PHASE_FAULTS)
        v.guarantee = DURABLE;
    return v;
}

static void name_call(struct program *p, const char *call, const char *key, const char *other)
{
    (void)snprintf(p->call, sizeof(p->call), "%s %s%s%s", call, key, other != NULL ? " " : "",
                   other != NULL ? other : "");
    p->key = key_of("%s", key);
    p->named_us = vt_now();
}

struct file_ref program_file(const struct program *p)
{
    return (struct file_ref){span_str(p->key.text), earlier_by(p->named_us, NOCTO_LAG_US)};
}

static int vet(struct program *p, enum effect effect, const struct node *gateway, int err)
{
    struct attempt a = {p->session, gateway,         effect,      p->step_us,
                        p->call,    program_file(p), p->locked_us};

    trace(TRACE_CALLS, "[%d] %s: %s", p->task.pid, p->call, err < 0 ? strerrorname_np(-err) : "ok");
    tally_add(TOPIC_TOTAL, p->session != NULL ? "system calls" : "HTTP requests of clients", 1);
    return vet_error(&a, err);
}

/* --- on a mount --- */

int program_vet(struct program *p, enum effect effect, int err)
{
    return vet(p, effect, NULL, err);
}

/* Names the call, and returns the path of its key. */
static const char *begin(struct program *p, const char *call, const char *key, const char *other)
{
    name_call(p, call, key, other);
    return key + strlen(p->session->seat->subdir);
}

static struct open_file *begin_on(struct descriptor *d, const char *call)
{
    name_call(d->program, call, d->key.text, NULL);
    d->program->named_us = d->opened_us;
    return d->file;
}

/* A descriptor that can write may have to flush in any call. */
static int vet_on(struct descriptor *d, int err)
{
    return vet(d->program, d->is_writable ? STORES : READS, NULL, err);
}

int do_open(struct program *p, const char *key, int flags, struct descriptor *out)
{
    const char *call = flags & O_CREAT    ? "create"
                       : flags & O_TRUNC  ? "open to overwrite"
                       : flags & O_APPEND ? "open to append"
                                          : "open";

    *out =
        (struct descriptor){p, .key = key_of("%s", key), (flags & O_ACCMODE) != O_RDONLY, vt_now()};
    return vet_on(out, sys_open(&p->task, begin(p, call, key, NULL), flags, &out->file));
}

int do_read(struct descriptor *d, size_t len, struct buf *out)
{
    return vet_on(d, sys_read(begin_on(d, "read"), len, out));
}

int do_write(struct descriptor *d, struct span data)
{
    return vet_on(d, sys_write(begin_on(d, "write"), data));
}

int do_writev(struct descriptor *d, const struct span *parts, unsigned n_parts)
{
    return vet_on(d, sys_writev(begin_on(d, "writev"), parts, n_parts));
}

/* With write-behind, any fsync is a barrier. */
static int note_barrier(const struct program *p, uint64_t begun_us, int err)
{
    if (err == 0 && mode_is_write_behind(p->session->seat->mode))
        history_note_flush(p->session, begun_us);
    return err;
}

int do_fsync(struct descriptor *d)
{
    uint64_t begun_us = vt_now();

    return note_barrier(d->program, begun_us, vet_on(d, sys_fsync(begin_on(d, "fsync"))));
}

int do_sync_directory(struct program *p, const char *dir)
{
    uint64_t begun_us = vt_now();
    int err = sys_sync_directory(&p->task, begin(p, "fsync", dir, NULL));

    return note_barrier(p, begun_us, vet(p, STORES, NULL, err));
}

int do_lock(struct descriptor *d, enum lock_kind kind, unsigned type, bool waits)
{
    int err = sys_lock(begin_on(d, type == F_UNLCK ? "unlock" : "lock"), kind, type, waits);

    d->program->session->has_locked = true;
    if (d->program->locked_us == 0)
        d->program->locked_us = d->program->step_us;
    if (type == F_UNLCK && err == -ENOSPC)
        d->program->has_failed_unlock = true;
    else if (type != F_UNLCK && err == 0)
        d->program->has_failed_unlock = false;
    /* Taking a lock needs no room. But mount.md, Locks: "the mount keeps the lock until it has
     * flushed the changes" of the previous holder. */
    if (type == F_UNLCK || d->program->has_failed_unlock ||
        d->program->session->n_failed_closes > 0)
        return vet_on(d, err);
    return vet(d->program, READS, NULL, err);
}

int do_close(struct descriptor *d)
{
    return vet_on(d, sys_close(begin_on(d, "close"), false));
}

int do_close_and_release(struct descriptor *d)
{
    return vet_on(d, sys_close(begin_on(d, "close"), true));
}

int do_stat(struct program *p, const char *key, struct file_info *out)
{
    return vet(p, LOOKS_UP, NULL, sys_stat(&p->task, begin(p, "stat", key, NULL), out));
}

int do_mkdir(struct program *p, const char *key)
{
    return vet(p, STORES, NULL, sys_mkdir(&p->task, begin(p, "mkdir", key, NULL)));
}

int do_remove(struct program *p, const char *key)
{
    struct key path = key_of("%s", begin(p, "remove", key, NULL));
    char *last = path.text + strlen(path.text) - 1;

    if (*last != '/')
        return vet(p, DELETES, NULL, sys_unlink(&p->task, path.text));
    *last = '\0';
    return vet(p, DELETES, NULL, sys_rmdir(&p->task, path.text));
}

int do_link(struct program *p, const char *from, const char *to)
{
    const char *path = begin(p, "link", from, to);

    return vet(p, STORES, NULL, sys_link(&p->task, path, to + (path - from)));
}

int do_rename(struct program *p, const char *from, const char *to, unsigned flags)
{
    const char *path = begin(p, "rename", from, to);

    return vet(p, STORES, NULL, sys_rename(&p->task, path, to + (path - from), flags));
}

int do_list(struct program *p, const char *dir, struct buf *names)
{
    return vet(p, LOOKS_UP, NULL, sys_list(&p->task, begin(p, "list", dir, NULL), names));
}

/* --- whole files --- */

static int write_in_pieces(struct descriptor *d, struct span bytes, size_t piece_len)
{
    int err = 0;

    for (size_t done = 0; err == 0 && done < bytes.len; done += piece_len)
        err = do_write(d, span_of(bytes.data + done, min_u64(bytes.len - done, piece_len)));
    return err;
}

int write_change(struct descriptor *d, const struct change *c, bool may_split)
{
    struct buf bytes = {0};
    int err;

    trace(TRACE_CALLS, "[%d] change %u has %zu bytes", d->program->task.pid, c->id, c->len);
    change_encode(c, &bytes);
    err = write_in_pieces(d, buf_span(&bytes), may_split ? IO_LEN : c->len);
    buf_fini(&bytes);
    return err;
}

int close_with_change(struct descriptor *d, struct change *c, int err)
{
    /* writebehind.md, Conflicts: a descriptor continues in the copy. */
    bool is_in_place = d->program->session->upset_us < d->opened_us;
    int closed;

    if (err == 0 && chance(300) && succeeded(d->program, err = do_fsync(d)) && is_in_place)
        change_note_fsync(c);
    closed = do_close_and_release(d);
    if (succeeded(d->program, closed) && err == 0 && is_in_place)
        change_acknowledge(c);
    return err < 0 ? err : closed;
}

int create_file(struct program *p, const char *key, int flags, struct span contents)
{
    struct descriptor d;
    int err = do_open(p, key, O_WRONLY | O_CREAT | flags, &d), closed;

    if (err < 0)
        return err;
    err = write_in_pieces(&d, contents, IO_LEN);
    closed = do_close(&d);
    return err < 0 ? err : closed;
}

static int read_on_mount(struct program *p, const char *key, struct buf *out)
{
    bool is_slow = world.phase == PHASE_FAULTS && chance(100);
    struct descriptor d;
    int n = do_open(p, key, O_RDONLY, &d);

    if (n < 0)
        return n;
    do {
        if (is_slow)
            world_sleep(draw_scale(VT_MS, VT_S));
        n = do_read(&d, IO_LEN, out);
        p->n_pieces += n > 0;
    } while (n > 0);
    if (n < 0 && n != -EISDIR)
        (void)succeeded(p, n);
    (void)succeeded(p, do_close(&d));
    return n;
}

int read_file(struct program *p, const char *key, struct buf *out)
{
    struct net_response r;
    int err;

    p->n_pieces = 0;
    if (p->copy != NULL)
        return p->copy->read(p, key, out);
    if (p->session != NULL)
        return read_on_mount(p, key, out);
    err = do_http(p, (struct http_call){"GET", .key = key}, &r);
    buf_add_span(out, buf_span(&r.body));
    net_response_fini(&r);
    return err;
}

/* --- over HTTP --- */

static bool says(const struct net_response *r, const char *text)
{
    return r->body.len > 0 && memmem(r->body.data, r->body.len, text, strlen(text)) != NULL;
}

static int errno_of(int status, const struct net_response *r)
{
    switch (status) {
    case 404:
        return -ENOENT;
    case 412:
        return -EEXIST;
    case 416:
        return -ERANGE;
    case 500:
        return -EIO;
    case 503:
        return -EHOSTDOWN;
    case 507:
        return says(r, "quota") ? -EDQUOT : -ENOSPC;
    default:
        return status < 0 ? -EHOSTDOWN : status < 300 ? 0 : -EPROTO;
    }
}

/* A slow copy or completion of S3 reports its failure in the body of a 200. */
static int late_status(const struct net_response *r)
{
    static const struct {
        const char *code;
        int status;
    } errors[] = {{"<Code>NoSuch", 404},
                  {"<Code>PreconditionFailed", 412},
                  {"<Code>InternalError", 500},
                  {"<Code>InsufficientStorage", 507},
                  {"<Code>", 503}};

    for (size_t i = 0; i < sizeof(errors) / sizeof(errors[0]); i++)
        if (says(r, errors[i].code))
            return errors[i].status;
    return 200;
}

static int request(struct program *p, bool is_s3, struct http_call call, struct net_response *out)
{
    const struct node *n = node_draw_member();
    struct key s3_addr = key_of("%s:%u", n->machine->name, S3_PORT);
    enum effect effect = call.method[0] == 'P' ? STORES : call.method[0] == 'D' ? DELETES : READS;
    char target[4 * KEY_CAP];
    int status;

    (void)snprintf(target, sizeof(target), "%s%s%s",
                   is_s3                ? "/"
                   : call.key[0] == '/' ? ""
                                        : "/kv/",
                   call.key, call.query != NULL ? call.query : "");
    name_call(p, call.method, n->machine->name, target);
    p->key = key_of("%s", call.key);
    status = node_fetch(n,
                        (struct net_request){is_s3 ? s3_addr.text : NULL, call.method, target,
                                             call.headers, call.body},
                        out);
    p->has_stored_nothing =
        status == -ECONNREFUSED || (status >= 500 && says(out, "nothing was stored"));
    if (is_s3 && effect == STORES && status == 200)
        status = late_status(out);
    if (status < 0 || status >= 500 || errno_of(status, out) == -EPROTO)
        trace(TRACE_CALLS, "[%d] %d %.*s", p->task.pid, status, (int)min_u64(out->body.len, 300),
              (const char *)out->body.data);
    /* http.md, Limits: a download "can break off if its replicas fail", or free its version. */
    if (status == -ECONNRESET && effect == READS && vet(p, effect, n, -ESTALE) == EXCUSED)
        return EXCUSED;
    return vet(p, effect, n, errno_of(status, out));
}

int do_http(struct program *p, struct http_call call, struct net_response *out)
{
    return request(p, false, call, out);
}

int do_s3(struct program *p, struct http_call call, struct net_response *out)
{
    return request(p, true, call, out);
}

int http_store(struct program *p, const char *key, struct change *c, bool is_append)
{
    struct http_call call = {is_append ? "POST" : "PUT", key,
                             .query = is_append ? "?append" : NULL};
    struct buf bytes = {0};
    struct net_response r;
    int err;

    trace(TRACE_CALLS, "[%d] change %u has %zu bytes", p->task.pid, c->id, c->len);
    change_encode(c, &bytes);
    call.body = buf_span(&bytes);
    err = do_http(p, call, &r);
    if (err == 0)
        change_acknowledge(c);
    c->is_refused = err < 0 && were_disks_known_full(c->begun_us);
    net_response_fini(&r);
    buf_fini(&bytes);
    return err;
}
