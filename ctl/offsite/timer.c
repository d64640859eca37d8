/* timer.c - writes a service, its timer, and its variables, which only root may read. */
#include "ctl/offsite/timer.h"

#include <ctype.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/base/text.h"
#include "ctl/base/new_file.h"
#include "ctl/deploy/paths.h"
#include "ctl/base/program.h"

#define UNIT_DIRECTORY "/etc/systemd/system"
#define SECRET_DIRECTORY "/etc/kvfs"
#define HEADER "# Written by 'kvctl offsite enable'. Repeat that command to change the job.\n"
/* What restic, its back ends and kvctl read. */
#define SAVED_VARIABLES                                                                            \
    "RESTIC_*,AWS_*,AZURE_*,B2_*,GOOGLE_*,OS_*,ST_*,RCLONE_*,SSL_CERT_*,HTTP_PROXY,HTTPS_PROXY,"   \
    "NO_PROXY,GOGC,GOMAXPROCS,PATH"

enum { VARIABLES, SERVICE, TIMER, N_FILES };

static int name_files(struct new_file files[N_FILES], const struct offsite_job *job,
                      struct err *err)
{
    static const char *const suffixes[N_FILES] = {".env", ".service", ".timer"};
    char path[PATH_MAX];
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < N_FILES; i++) {
        snprintf(path, sizeof(path), "%s/" TIMER_PREFIX "%s",
                 i == VARIABLES ? SECRET_DIRECTORY : UNIT_DIRECTORY, offsite_name(job).text);
        rc = new_file_init(&files[i], NULL, path, suffixes[i], err);
    }
    files[VARIABLES].secret = true;
    return rc;
}

/* file: the unit's, or NULL. */
static int tell_systemd(const char *verb, const struct new_file *file, struct err *err)
{
    const char *unit = file != NULL ? strrchr(file->path, '/') + 1 : NULL;

    return systemctl(verb, unit) ? 0 : err_set(err, -EIO, "'systemctl %s' has failed", verb);
}

/* --- texts --- */

static void write_variables(struct buf *out)
{
    buf_add_str(out, HEADER);
    for (char **variable = environ; *variable != NULL; variable++) {
        struct span value = span_str(*variable), name = text_until(&value, '=');
        char text[NAME_MAX];

        snprintf(text, sizeof(text), "%.*s", (int)name.len, name.data);
        if (!text_lists(SAVED_VARIABLES, ',', text))
            continue;
        buf_addf(out, "%s=\"", text);
        for (size_t i = 0; i < value.len; i++)
            buf_addf(out, "%s%c", strchr("\"\\`$", value.data[i]) != NULL ? "\\" : "",
                     value.data[i]);
        buf_add_str(out, "\"\n");
    }
}

/* systemd undoes escapes before it expands specifiers and variables, so those are doubled. */
static void add_escaped(struct buf *out, const char *text)
{
    for (const uint8_t *c = (const uint8_t *)text; *c != 0; c++) {
        if (*c == '%' || *c == '$')
            buf_addf(out, "%c%c", *c, *c);
        else if (isalnum(*c) || strchr("+,-./:=@_", *c) != NULL)
            buf_u8(out, *c);
        else
            buf_addf(out, "\\x%02x", *c);
    }
}

static void add_option(struct buf *out, const char *name, const char *value)
{
    if (value == NULL)
        return;
    buf_addf(out, " --%s=", name);
    add_escaped(out, value);
}

static void add_path_option(struct buf *out, const char *name, const char *path)
{
    char *absolute = path != NULL ? config_resolve_path(NULL, path) : NULL;

    if (path != NULL && absolute == NULL)
        out->err = -ENOMEM;
    add_option(out, name, absolute);
    free(absolute);
}

static int write_service(struct buf *out, const struct ctl *ctl, const char *variables,
                         struct err *err)
{
    static const char *const options[] = {"prefix", "keep", "restic-options"};
    char kvctl[PATH_MAX];

    if (realpath("/proc/self/exe", kvctl) == NULL)
        return path_error("/proc/self/exe", err);
    buf_add_str(out, HEADER "[Unit]\n"
                            "Description=Off-site backup of kvfs\n"
                            "Documentation=man:kvctl(1)\n"
                            "Wants=network-online.target\n"
                            "After=network-online.target kvnode.target\n"
                            "\n[Service]\n"
                            "Type=exec\n"
                            "ExecStart=");
    add_escaped(out, kvctl);
    buf_add_str(out, " offsite run");
    add_path_option(out, "config", ctl->cfg->path);
    add_path_option(out, "token-file", ctl->token_file);
    for (size_t i = 0; i < sizeof(options) / sizeof(*options); i++)
        add_option(out, options[i], ctl_option(ctl, options[i]));
    buf_addf(out,
             "\nEnvironmentFile=%s\n"
             "# This sets HOME, for restic's cache and for ssh.\n"
             "User=root\n"
             "PrivateMounts=yes\n"
             "KillMode=mixed\n"
             "Nice=10\n"
             "# The cluster has no quorum, as just after a power cut.\n"
             "RestartForceExitStatus=%d\n"
             "RestartSec=10min\n",
             variables, EXIT_UNAVAILABLE);
    return 0;
}

static void write_timer(struct buf *out, unsigned minute)
{
    buf_addf(out,
             HEADER "[Unit]\n"
                    "Description=Nightly off-site backup of kvfs\n"
                    "\n[Timer]\n"
                    "OnCalendar=*-*-* %02u:%02u\n"
                    "Persistent=true\n"
                    "\n[Install]\n"
                    "WantedBy=timers.target\n",
             minute / 60, minute % 60);
}

/* --- the units --- */

int offsite_timer_check(struct err *err)
{
    if (access("/run/systemd/system", F_OK) < 0)
        return err_set(err, -ENOENT,
                       "systemd is not running; pass --no-timer, and start 'kvctl offsite run' "
                       "from cron");
    if (access(UNIT_DIRECTORY, W_OK) < 0)
        return err_set(err, -EACCES, "cannot write to " UNIT_DIRECTORY "; run this as root");
    return 0;
}

int offsite_timer_install(const struct offsite_job *job, const struct ctl *ctl, unsigned minute,
                          struct err *err)
{
    struct new_file files[N_FILES] = {0};
    int rc = name_files(files, job, err);

    if (rc == 0 && mkdir(SECRET_DIRECTORY, 0755) < 0 && errno != EEXIST)
        rc = path_error(SECRET_DIRECTORY, err);
    write_variables(&files[VARIABLES].text);
    write_timer(&files[TIMER].text, minute);
    if (rc == 0)
        rc = write_service(&files[SERVICE].text, ctl, files[VARIABLES].path, err);
    if (rc == 0)
        rc = new_files_replace(files, N_FILES, err);
    if (rc == 0) /* this also reloads the units */
        rc = tell_systemd("enable", &files[TIMER], err);
    if (rc == 0)
        rc = tell_systemd("restart", &files[TIMER], err);
    if (rc == 0)
        rc = tell_systemd("start", &files[SERVICE], err);
    new_files_fini(files, N_FILES);
    return rc;
}

int offsite_timer_remove(const struct offsite_job *job, struct err *err)
{
    struct new_file files[N_FILES] = {0};
    int rc = name_files(files, job, err);

    if (rc == 0 && access(files[TIMER].path, F_OK) < 0)
        rc = -errno;
    if (rc == 0)
        rc = tell_systemd("disable", &files[TIMER], err);
    for (unsigned i = TIMER; rc == 0 && i >= SERVICE; i--)
        rc = tell_systemd("stop", &files[i], err);
    for (unsigned i = 0; rc == 0 && i < N_FILES; i++)
        rc = unlink(files[i].path) < 0 && errno != ENOENT ? path_error(files[i].path, err) : 0;
    if (rc == 0)
        rc = tell_systemd("daemon-reload", NULL, err);
    new_files_fini(files, N_FILES);
    return rc;
}
