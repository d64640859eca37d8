/* repository.c - secrets reach restic in its environment, which other users cannot read. */
#include "ctl/offsite/repository.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/text.h"
#include "common/ring/config.h"
#include "ctl/base/output.h"
#include "ctl/deploy/paths.h"
#include "ctl/base/stop.h"

#define LOCATION_LEN_MAX 1024U
#define N_OPTIONS_MAX 24U
#define LOCK_PAUSE_MS 10000U
#define LOCK_TRIES 360U /* restic gives up the lock of a dead machine after half an hour */

/* --- arguments --- */

static bool is_local(const char *location)
{
    return location[strcspn(location, ":/")] != ':';
}

/* Turns rest:https://user:password@host/ into rest:https://user@host. */
static void shorten(char *location)
{
    char *authority = strstr(location, "://"), *end = strrchr(location, '@');
    char *password = authority != NULL ? strchr(authority + 1, ':') : NULL;

    if (password != NULL && end != NULL && password < end)
        memmove(password, end, strlen(end) + 1);
    for (size_t len = strlen(location); len > 1 && location[len - 1] == '/'; len--)
        location[len - 1] = '\0';
}

int repository_locate(struct repository *r, const struct ctl *ctl, struct err *err)
{
    const char *given = ctl->n_operands > 0 ? ctl->operands[0] : getenv("RESTIC_REPOSITORY");

    if (given == NULL || given[0] == '\0')
        return err_set(err, EXIT_USAGE, "name a restic repository, or set RESTIC_REPOSITORY");
    if (span_has_prefix(span_str(given), span_str("local:")))
        r->location = config_resolve_path(NULL, given + strlen("local:"));
    else
        r->location = is_local(given) ? config_resolve_path(NULL, given) : strdup(given);
    if (r->location == NULL || setenv("RESTIC_REPOSITORY", r->location, 1) < 0)
        return path_error("the repository", err);
    (void)unsetenv("RESTIC_REPOSITORY_FILE");
    shorten(r->location);
    if (strlen(r->location) > LOCATION_LEN_MAX)
        return err_set(err, EXIT_USAGE, "the repository's name has over %u bytes",
                       LOCATION_LEN_MAX);
    return 0;
}

static int set_password(const char *file, struct err *err)
{
    char *path;
    int rc = 0;

    if (file == NULL)
        file = getenv("RESTIC_PASSWORD_FILE");
    if (file == NULL && getenv("RESTIC_PASSWORD") == NULL &&
        getenv("RESTIC_PASSWORD_COMMAND") == NULL)
        return err_set(err, EXIT_USAGE, "pass the repository's password with --password-file");
    if (file == NULL)
        return 0;
    path = config_resolve_path(NULL, file);
    if (path == NULL || access(path, R_OK) < 0 || setenv("RESTIC_PASSWORD_FILE", path, 1) < 0)
        rc = err_wrap(err, path_error(file, err), "cannot read the password");
    (void)unsetenv("RESTIC_PASSWORD_COMMAND");
    free(path);
    return rc;
}

int repository_configure(struct repository *r, const struct ctl *ctl, struct err *err)
{
    const char *options = ctl_option(ctl, "restic-options");
    int rc = repository_locate(r, ctl, err);

    if (rc != 0)
        return rc;
    if (options != NULL && (r->options = strdup(options)) == NULL)
        return -ENOMEM;
    command_line_add(&r->restic, "restic", NULL);
    for (char *rest = r->options, *word; (word = strsep(&rest, " ")) != NULL;) {
        if (r->restic.n > N_OPTIONS_MAX)
            return err_set(err, EXIT_USAGE, "--restic-options has over %u words", N_OPTIONS_MAX);
        if (word[0] != '\0')
            command_line_add(&r->restic, word, NULL);
    }
    return set_password(ctl_option(ctl, "password-file"), err);
}

void repository_fini(struct repository *r)
{
    free(r->location);
    free(r->options);
    *r = (struct repository){0};
}

/* --- running --- */

enum failure { FAILED, FAILED_MISSING, FAILED_LOCKED, FAILED_FULL, N_FAILURES };

/* Before 0.17, restic has one exit status for all of these. */
static const struct {
    const char *symptom, *remedy;
    int rc;
} failures[N_FAILURES] = {
    [FAILED] = {NULL, "restic failed", -EIO},
    [FAILED_MISSING] = {"Is there a repository at",
                        "no repository was found; check that it can be reached, or create it with "
                        "'kvctl offsite enable'",
                        -ENODATA},
    [FAILED_LOCKED] = {"is already locked",
                       "another program has locked the repository; if none runs, use 'restic "
                       "unlock --remove-all'",
                       -EBUSY},
    [FAILED_FULL] = {"no space left on device",
                     "the repository or restic's cache is full; enlarge it, or remove old backups "
                     "with 'restic forget --prune'",
                     -ENOSPC},
};

struct listener {
    restic_message_fn *on_message;
    void *ctx;
    bool is_quiet;     /* restic's errors are not shown as they come */
    struct buf *plain; /* gets the standard output, unless it is NULL */
    enum failure failure;
    struct err reason; /* its fatal error, or else its first */
};

static bool contains(struct span text, const char *part)
{
    return memmem(text.data, text.len, part, strlen(part)) != NULL;
}

static int on_line(void *ctx, int fd, struct span line)
{
    struct listener *l = ctx;
    bool is_json = line.data[0] == '{' || line.data[0] == '[';

    if (fd == STDOUT_FILENO && l->plain != NULL)
        buf_add_span(l->plain, line);
    if (is_json && l->on_message != NULL && !contains(line, "\"message_type\":\"exit_error\"")) {
        l->on_message(l->ctx, line);
    } else if (fd == STDERR_FILENO) {
        for (enum failure f = FAILED + 1; f < N_FAILURES; f++)
            l->failure = contains(line, failures[f].symptom) ? f : l->failure;
        if (l->reason.msg[0] == '\0' || contains(line, "Fatal: "))
            err_set(&l->reason, 0, "%.*s", (int)line.len, line.data);
        if (!l->is_quiet && l->failure == FAILED && !contains(line, "Fatal: "))
            output_warn("restic: %.*s", (int)line.len, line.data);
    }
    return 0;
}

static int run_once(const struct command_line *c, struct listener l, struct err *err)
{
    int status = program_run(c, &(struct program_listener){on_line, .ctx = &l}, err);

    if (status == -ENOENT)
        return err_set(err, -ENOPKG, "restic is not installed; run 'apt install restic'");
    if (status <= 0)
        return status;
    return err_set(err, status == RESTIC_INCOMPLETE ? status : failures[l.failure].rc, "%s (%s)",
                   failures[l.failure].remedy, l.reason.msg);
}

int repository_run(const struct repository *r, const struct command_line *c,
                   restic_message_fn *on_message, void *ctx, struct err *err)
{
    struct listener l = {.on_message = on_message, .ctx = ctx};
    struct command_line unlock = r->restic;
    int rc = run_once(c, l, err);

    command_line_add(&unlock, "unlock", NULL); /* only the locks of dead programs */
    for (unsigned n = 0; rc == -EBUSY && n < LOCK_TRIES; n++) {
        if (n == 1)
            output_warn("waiting for up to an hour: %s", err->msg);
        *err = (struct err){0};
        rc = stop_wait(n > 0 ? LOCK_PAUSE_MS : 0, err);
        if (rc == 0)
            rc = run_once(&unlock, (struct listener){.is_quiet = true}, err);
        if (rc == 0)
            rc = run_once(c, l, err);
    }
    return rc;
}

int repository_open(struct repository *r, struct err *err)
{
    struct command_line c = r->restic;
    struct json_member id = {.name = "id"};
    struct buf config = {0};
    int rc;

    command_line_add(&c, "--no-lock", "--quiet", "cat", "config", NULL);
    rc = run_once(&c, (struct listener){.plain = &config}, err);
    if (rc >= 0 && (json_read(buf_span(&config), &id, 1) < 0 || !id.given))
        rc = err_set(err, -EBADMSG, "restic has not printed the repository's id");
    r->id = hash_xxh3(buf_span(&id.value));
    json_members_fini(&id, 1);
    buf_fini(&config);
    return rc;
}

int repository_open_or_create(struct repository *r, struct err *err)
{
    struct command_line c = r->restic;
    int rc = repository_open(r, err);

    if (rc != failures[FAILED_MISSING].rc)
        return rc;
    *err = (struct err){0};
    command_line_add(&c, "init", NULL);
    rc = repository_run(r, &c, NULL, NULL, err);
    return rc != 0 ? rc : repository_open(r, err);
}
