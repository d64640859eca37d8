/* restic.c - the texts below are those of restic 0.14 to 0.18, and of its back ends. */
#include "ctl/offsite/restic.h"

#include <string.h>
#include <unistd.h>

#include "common/base/text.h"
#include "ctl/base/output.h"
#include "ctl/base/stop.h"

#define IDLE_LIMIT_S 60U
#define N_SYMPTOMS_MAX 4U

bool restic_says(struct span line, const char *text)
{
    return line.len > 0 && memmem(line.data, line.len, text, strlen(text)) != NULL;
}

static bool says_any(struct span text, const char *const *parts)
{
    while (*parts != NULL && !restic_says(text, *parts))
        parts++;
    return *parts != NULL;
}

bool restic_is_retrying(struct span line)
{
    return restic_says(line, ") returned error, retrying after ");
}

/* --- failures --- */

#define NO_REPOSITORY                                                                              \
    "no repository was found; check that it can be reached, or create it with 'kvctl offsite "     \
    "enable'"
#define NO_SUCH_ID "no matching ID found"
#define ABSENT "no such file or directory", "does not exist", "not found", "Not Found"

static const struct failure {
    int rc;
    bool is_lasting;     /* restic would repeat the request in vain, for up to 15 minutes */
    const char *subject; /* unless NULL, what a line with a symptom begins with */
    const char *symptoms[N_SYMPTOMS_MAX + 1];
    const char *remedy;
} failures[] = {
    {RESTIC_NO_REPOSITORY, .symptoms = {"Is there a repository at"}, .remedy = NO_REPOSITORY},
    /* Each server has its own words for a missing bucket. */
    {RESTIC_NO_REPOSITORY, .is_lasting = true, .subject = "Stat(<config",
     .symptoms = {"bucket", "Bucket"}, .remedy = NO_REPOSITORY},
    {RESTIC_LOCKED, .symptoms = {"is already locked"},
     .remedy = "another program has locked the repository; if none runs, use 'restic unlock "
               "--remove-all'"},
    {RESTIC_FULL, .symptoms = {"no space left on device"},
     .remedy = "the repository or restic's cache is full; enlarge it, or remove old backups with "
               "'restic forget --prune'"},
    /* restic never starts ssh or rclone again. */
    {RESTIC_DISCONNECTED, .is_lasting = true,
     .symptoms = {": connection lost", "ssh command exited", "rclone stdio"},
     .remedy = "the connection to the repository was lost"},
    {RESTIC_APPEND_ONLY, .is_lasting = true, .subject = "Remove(<snapshot/",
     .symptoms = {"Forbidden", "Access Denied", "permission denied"},
     .remedy = "the repository refuses deletions; if it is append-only, enable the job with --keep "
               "all"},
    {RESTIC_NO_BACKUP, .symptoms = {NO_SUCH_ID}, .remedy = "the backup has been removed"},
    {RESTIC_NO_BACKUP, .subject = "Load(<snapshot/", .symptoms = {ABSENT},
     .remedy = "the backup has been removed"},
};

static const struct failure other_failure = {RESTIC_FAILED, .remedy = "restic failed"};

static const struct failure *failure_of(struct span line)
{
    for (size_t i = 0; i < sizeof(failures) / sizeof(*failures); i++) {
        const struct failure *f = &failures[i];

        if ((f->subject == NULL || span_has_prefix(line, span_str(f->subject))) &&
            says_any(line, f->symptoms))
            return f;
    }
    return &other_failure;
}

enum damage restic_damage(struct span message)
{
    static const char *const exact[] = {"ciphertext verification failed",
                                        "wrong data returned",
                                        "decompress",
                                        "Unknown blob",
                                        "permission denied",
                                        ABSENT,
                                        NULL};
    static const char *const partial[] = {"unexpected EOF",     "ReadFull: EOF",  "too short",
                                          "input/output error", "SSH_FX_FAILURE", NULL};

    if (failure_of(message) != &other_failure || restic_says(message, "dial "))
        return DAMAGE_NONE;
    if (says_any(message, exact))
        return DAMAGE_EXACT;
    return says_any(message, partial) ? DAMAGE_PARTIAL : DAMAGE_NONE;
}

enum damage restic_damage_in_line(struct span line)
{
    static const char *const subjects[] = {"<data/", "blob", "cannot dump file",
                                           " not found in repository", NULL};

    return says_any(line, subjects) ? restic_damage(line) : DAMAGE_NONE;
}

/* --- running --- */

struct invocation {
    struct restic_listener listener;
    const struct failure *failure;
    struct err reason; /* the line that shows the failure; else the fatal error, or the first */
    bool was_cut_short;
};

static int on_error(struct invocation *v, struct span line)
{
    const struct failure *f = failure_of(line);
    bool is_fatal = restic_says(line, "Fatal: ");

    if (f != &other_failure)
        v->failure = f;
    v->was_cut_short = f->is_lasting && restic_is_retrying(line);
    if (v->reason.msg[0] == '\0' || is_fatal || v->was_cut_short)
        err_set(&v->reason, 0, "%.*s", (int)line.len, line.data);
    if (v->was_cut_short)
        return f->rc;
    if (v->listener.on_error != NULL)
        return v->listener.on_error(v->listener.ctx, line);
    if (v->failure == &other_failure && !is_fatal)
        output_warn("restic: %.*s", (int)line.len, line.data);
    return 0;
}

static int on_line(void *invocation, int fd, struct span line)
{
    struct invocation *v = invocation;
    bool is_json = line.data[0] == '{' || line.data[0] == '[';

    if (is_json && v->listener.on_message != NULL &&
        !restic_says(line, "\"message_type\":\"exit_error\""))
        return v->listener.on_message(v->listener.ctx, line);
    return fd == STDERR_FILENO ? on_error(v, line) : 0;
}

static int on_output(void *invocation, struct span bytes)
{
    const struct invocation *v = invocation;

    return v->listener.on_output(v->listener.ctx, bytes);
}

int restic_run(const struct command_line *c, struct restic_listener l, struct err *err)
{
    struct invocation v = {.listener = l, .failure = &other_failure};
    struct program_listener listener = {on_line, l.on_output != NULL ? on_output : NULL, &v,
                                        l.idle_limit_s};
    int status = program_run(c, &listener, err);

    if (status == -ENOENT)
        return err_set(err, -ENOPKG, "restic is not installed; run 'apt install restic'");
    if (status == -EINTR || (status < 0 && !v.was_cut_short))
        return status;
    /* restic only warns if `ls` finds no such snapshot, or `forget` cannot delete one. */
    if (status == 0 && v.failure->rc != RESTIC_APPEND_ONLY &&
        !restic_says(span_str(v.reason.msg), NO_SUCH_ID))
        return 0;
    return err_set(err, status == RESTIC_INCOMPLETE ? status : v.failure->rc, "%s (%s)",
                   v.failure->remedy, v.reason.msg);
}

int restic_collect(void *buf, struct span bytes)
{
    buf_add_span(buf, bytes);
    return ((struct buf *)buf)->err;
}

void restic_add_literal(struct buf *out, struct span path)
{
    for (size_t i = 0; i < path.len; i++) {
        if (strchr("\\*?[", path.data[i]) != NULL)
            buf_u8(out, '\\');
        buf_u8(out, path.data[i]);
    }
}

void restic_add_pattern(struct buf *out, const char *option, struct span path, bool is_prefix)
{
    buf_addf(out, "%s=", option);
    restic_add_literal(out, path);
    if (is_prefix)
        buf_u8(out, '*');
    buf_u8(out, 0);
}

/* --- retries --- */

/* No limit fits every link, so it doubles each time it is reached. */
unsigned retries_idle_limit_s(const struct retries *r)
{
    return IDLE_LIMIT_S << r->n_idle;
}

int retries_wait(struct retries *r, int rc, struct err *err)
{
    static const unsigned pauses_s[] = {1, 2, 4, 8, 15, 30, 60};
    bool may_pass = rc == RESTIC_FAILED || rc == RESTIC_NO_REPOSITORY ||
                    rc == RESTIC_DISCONNECTED || rc == -ETIMEDOUT;

    if (!may_pass || r->n == sizeof(pauses_s) / sizeof(*pauses_s))
        return rc;
    output_warn("%s; trying again in %u s", err->msg, pauses_s[r->n]);
    *err = (struct err){0};
    r->n_idle += rc == -ETIMEDOUT;
    return stop_wait(pauses_s[r->n++] * 1000, err);
}
