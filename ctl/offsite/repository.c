/* repository.c - secrets reach restic in its environment, which other users cannot read. */
#include "ctl/offsite/repository.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/text.h"
#include "common/ring/config.h"
#include "ctl/base/output.h"
#include "ctl/base/stop.h"
#include "ctl/deploy/paths.h"

#define LOCATION_LEN_MAX 1024U
#define PASSWORD_LEN_MAX 4096U
#define N_OPTIONS_MAX 24U
#define LOCK_PAUSE_MS 10000U
#define LOCK_TRIES 360U /* restic gives up the lock of a dead machine after half an hour */
/* Of restic's own variables: those for reaching and opening a repository, and for speed. */
#define KEPT_VARIABLES                                                                             \
    "RESTIC_REPOSITORY,RESTIC_PASSWORD*,RESTIC_KEY_HINT,RESTIC_CACERT,RESTIC_TLS_*,RESTIC_REST_*," \
    "RESTIC_AWS_*,RESTIC_FEATURES,RESTIC_CACHE_DIR,RESTIC_COMPRESSION,RESTIC_PACK_SIZE,"           \
    "RESTIC_READ_CONCURRENCY"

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

bool repository_has_password(void)
{
    return getenv("RESTIC_PASSWORD_FILE") != NULL || getenv("RESTIC_PASSWORD") != NULL ||
           getenv("RESTIC_PASSWORD_COMMAND") != NULL;
}

/* Each start of restic reads the password anew, and the first would empty a pipe. */
static int keep_piped_password(const char *file, struct err *err)
{
    char text[PASSWORD_LEN_MAX + 1], path[32];
    FILE *in = fopen(file, "re");
    size_t len = in != NULL ? fread(text, 1, sizeof(text), in) : 0;
    int fd = in != NULL && !ferror(in) ? memfd_create("password", 0) : -1, rc = 0;

    snprintf(path, sizeof(path), "/dev/fd/%d", fd); /* restic inherits it */
    if (fd < 0 || write(fd, text, len) != (ssize_t)len ||
        setenv("RESTIC_PASSWORD_FILE", path, 1) < 0)
        rc = path_error(file, err);
    else if (len > PASSWORD_LEN_MAX)
        rc = err_set(err, -EFBIG, "%s has over %u bytes", file, PASSWORD_LEN_MAX);
    explicit_bzero(text, len);
    if (in != NULL)
        (void)fclose(in);
    return rc;
}

static int set_password(struct repository *r, const char *file, struct err *err)
{
    struct stat st;
    char *path;
    int rc = 0;

    if (file == NULL)
        file = getenv("RESTIC_PASSWORD_FILE");
    if (file == NULL && !repository_has_password())
        return err_set(err, EXIT_USAGE, "pass the repository's password with --password-file");
    if (file == NULL)
        return 0;
    path = config_resolve_path(NULL, file);
    r->has_piped_password = stat(file, &st) == 0 && !S_ISREG(st.st_mode);
    if (r->has_piped_password)
        rc = keep_piped_password(file, err);
    else if (path == NULL || access(path, R_OK) < 0 || setenv("RESTIC_PASSWORD_FILE", path, 1) < 0)
        rc = path_error(file, err);
    (void)unsetenv("RESTIC_PASSWORD_COMMAND");
    free(path);
    return rc < 0 ? err_wrap(err, rc, "cannot read the password") : 0;
}

/* Others, such as RESTIC_HOST, change what restic selects or records, and releases add more. */
static int drop_variables(void)
{
    for (char **at = environ; *at != NULL;) {
        size_t len = strcspn(*at, "=");
        char *name = strndup(*at, len);

        if (name == NULL)
            return -ENOMEM;
        if ((*at)[len] == '=' && text_lists("RESTIC_*", ',', name) &&
            !text_lists(KEPT_VARIABLES, ',', name) && unsetenv(name) == 0)
            at = environ;
        else
            at++;
        free(name);
    }
    return 0;
}

int repository_set_access(struct repository *r, const char *password_file, const char *options,
                          struct err *err)
{
    if (drop_variables() < 0 || (options != NULL && (r->options = strdup(options)) == NULL))
        return -ENOMEM;
    command_line_add(&r->restic, "restic", NULL);
    for (char *rest = r->options, *word; (word = strsep(&rest, " ")) != NULL;) {
        if (r->restic.n > N_OPTIONS_MAX)
            return err_set(err, EXIT_USAGE, "--restic-options has over %u words", N_OPTIONS_MAX);
        if (word[0] != '\0')
            command_line_add(&r->restic, word, NULL);
    }
    return set_password(r, password_file, err);
}

int repository_configure(struct repository *r, const struct ctl *ctl, struct err *err)
{
    int rc = repository_locate(r, ctl, err);

    return rc != 0 ? rc
                   : repository_set_access(r, ctl_option(ctl, "password-file"),
                                           ctl_option(ctl, "restic-options"), err);
}

void repository_fini(struct repository *r)
{
    free(r->location);
    free(r->options);
    *r = (struct repository){0};
}

/* --- running --- */

static int ignore_error(void *ctx, struct span line)
{
    (void)ctx, (void)line;
    return 0;
}

int repository_await_lock(const struct repository *r, int (*attempt)(void *ctx, struct err *err),
                          void *ctx, struct err *err)
{
    struct command_line unlock = r->restic;
    int rc = attempt(ctx, err);

    command_line_add(&unlock, "unlock", NULL); /* only the locks of dead programs */
    for (unsigned n = 0; rc == RESTIC_LOCKED && n < LOCK_TRIES; n++) {
        if (n == 1)
            output_warn("waiting for up to an hour: %s", err->msg);
        *err = (struct err){0};
        rc = stop_wait(n > 0 ? LOCK_PAUSE_MS : 0, err);
        if (rc == 0)
            rc = restic_run(&unlock, (struct restic_listener){.on_error = ignore_error}, err);
        if (rc == 0)
            rc = attempt(ctx, err);
    }
    return rc;
}

struct restic_call {
    const struct command_line *command;
    struct restic_listener listener;
};

static int attempt_call(void *restic_call, struct err *err)
{
    const struct restic_call *call = restic_call;

    return restic_run(call->command, call->listener, err);
}

int repository_run(const struct repository *r, const struct command_line *c,
                   struct restic_listener l, struct err *err)
{
    return repository_await_lock(r, attempt_call, &(struct restic_call){c, l}, err);
}

int repository_open(struct repository *r, struct err *err)
{
    struct command_line c = r->restic;
    struct json_member id = {.name = "id"};
    struct buf config = {0};
    int rc;

    command_line_add(&c, "--no-lock", "--quiet", "cat", "config", NULL);
    rc = restic_run(&c, (struct restic_listener){.on_output = restic_collect, .ctx = &config}, err);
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

    if (rc != RESTIC_NO_REPOSITORY)
        return rc;
    *err = (struct err){0};
    command_line_add(&c, "init", NULL);
    rc = restic_run(&c, (struct restic_listener){0}, err);
    return rc != 0 ? rc : repository_open(r, err);
}
