/*
 * timer.c - writes and reads a job's units, and its variables, which only root may read.
 *
 * systemd repeats a run that has failed, and catches up on one that the machine has missed. But it
 * forgets at a reboot that a run has failed or was under way. So a file marks that, and a second
 * timer starts the service after a boot if the file exists.
 */
#include "ctl/offsite/job/timer.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/base/text.h"
#include "ctl/base/new_file.h"
#include "ctl/deploy/paths.h"
#include "ctl/offsite/job/unit_text.h"

#define UNIT_DIRECTORY "/etc/systemd/system"
#define SECRET_DIRECTORY "/etc/kvfs"
#define STATE_DIRECTORY "kvfs-offsite" /* in /var/lib */
#define EVERY_DAY "*-*-* "
#define HEADER "# Written by 'kvctl offsite enable'. Repeat that command to change the job.\n"
/* What restic, its back ends and kvctl read. */
#define SAVED_VARIABLES                                                                            \
    "RESTIC_*,AWS_*,AZURE_*,B2_*,GOOGLE_*,OS_*,ST_*,RCLONE_*,SSL_CERT_*,HTTP_PROXY,HTTPS_PROXY,"   \
    "NO_PROXY,GOGC,GOMAXPROCS,PATH"

enum { VARIABLES, SERVICE, RETRY_TIMER, TIMER, N_FILES };

static int name_files(struct new_file files[N_FILES], const struct offsite_job *job,
                      struct err *err)
{
    static const char *const suffixes[N_FILES] = {".env", ".service", "-retry.timer", ".timer"};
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

static const char *unit_name(const struct new_file *file)
{
    return strrchr(file->path, '/') + 1;
}

/* file: the unit's, or NULL. */
static int tell_systemd(const char *verb, const struct new_file *file, struct err *err)
{
    return systemctl(verb, file != NULL ? unit_name(file) : NULL)
               ? 0
               : err_set(err, -EIO, "'systemctl %s' has failed", verb);
}

struct pending_mark {
    char path[96];
};

static struct pending_mark pending_mark(const struct offsite_job *job)
{
    struct pending_mark mark;

    snprintf(mark.path, sizeof(mark.path), "/var/lib/" STATE_DIRECTORY "/%s.pending",
             offsite_name(job).text);
    return mark;
}

/* --- texts --- */

static void write_variables(struct buf *out)
{
    buf_add_str(out, HEADER);
    for (char **variable = environ; *variable != NULL; variable++) {
        struct span value = span_str(*variable), name = text_until(&value, '=');
        char text[NAME_MAX];

        snprintf(text, sizeof(text), "%.*s", (int)name.len, name.data);
        if (text_lists(SAVED_VARIABLES, ',', text))
            unit_add_variable(out, name, value);
    }
}

static void add_option(struct buf *out, const char *name, const char *value)
{
    if (value == NULL)
        return;
    buf_addf(out, " --%s=", name);
    unit_add_escaped(out, span_str(value));
}

static void add_path_option(struct buf *out, const char *name, const char *path)
{
    char *absolute = path != NULL ? config_resolve_path(NULL, path) : NULL;

    if (path != NULL && absolute == NULL)
        out->err = -ENOMEM;
    add_option(out, name, absolute);
    free(absolute);
}

static int write_command(struct buf *out, const struct ctl *ctl, struct span prefix,
                         const char *restic_options, struct err *err)
{
    char kvctl[PATH_MAX];

    if (realpath("/proc/self/exe", kvctl) == NULL)
        return path_error("/proc/self/exe", err);
    buf_add_str(out, "ExecStart=");
    unit_add_escaped(out, span_str(kvctl));
    buf_add_str(out, " offsite run --" SCHEDULED_OPTION);
    add_path_option(out, "config", ctl->cfg->path);
    add_path_option(out, "token-file", ctl->token_file);
    add_option(out, "prefix", prefix.len > 0 ? (const char *)prefix.data : NULL); /* see path.h */
    add_option(out, "restic-options", restic_options);
    buf_u8(out, '\n');
    return 0;
}

static void write_service(struct buf *out, const char *variables, const char *mark)
{
    buf_addf(out,
             HEADER "[Unit]\n"
                    "Description=Off-site backup of kvfs\n"
                    "Documentation=man:kvctl(1)\n"
                    "Wants=network-online.target\n"
                    "After=network-online.target kvnode.target\n"
                    "\n[Service]\n"
                    "Type=exec\n"
                    "EnvironmentFile=%s\n"
                    "# This sets HOME, for restic's cache and for ssh.\n"
                    "User=root\n"
                    "PrivateMounts=yes\n"
                    "KillMode=mixed\n"
                    "Nice=10\n"
                    "# A run is repeated until it has saved a backup, also after a reboot.\n"
                    "Restart=on-failure\n"
                    "RestartSec=10min\n"
                    "RestartPreventExitStatus=%d %d\n"
                    "StateDirectory=" STATE_DIRECTORY "\n"
                    "ExecStartPre=-/bin/touch %s\n"
                    "ExecStopPost=-/bin/sh -c 'case $$EXIT_STATUS in %d|%d) rm -f %s; esac'\n",
             variables, EXIT_USAGE, EXIT_ATTENTION, mark, EXIT_OK, EXIT_ATTENTION, mark);
}

static void write_timers(struct new_file files[N_FILES], unsigned minute, const char *mark)
{
    buf_addf(&files[TIMER].text,
             HEADER "[Unit]\n"
                    "Description=Nightly off-site backup of kvfs\n"
                    "\n[Timer]\n"
                    "OnCalendar=" EVERY_DAY "%02u:%02u\n"
                    "Persistent=true\n"
                    "\n[Install]\n"
                    "WantedBy=timers.target\n"
                    "Also=%s\n",
             minute / 60, minute % 60, unit_name(&files[RETRY_TIMER]));
    buf_addf(&files[RETRY_TIMER].text,
             HEADER "[Unit]\n"
                    "Description=Repetition of an unfinished off-site backup of kvfs\n"
                    "RequiresMountsFor=/var/lib\n"
                    "ConditionPathExists=%s\n"
                    "\n[Timer]\n"
                    "OnActiveSec=1min\n"
                    "Unit=%s\n"
                    "\n[Install]\n"
                    "WantedBy=timers.target\n",
             mark, unit_name(&files[SERVICE]));
}

/* --- installing --- */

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

/* `systemctl start` would wait for the pause after a failed run to end. */
static int start_run(const struct new_file *service, const char *mark, struct err *err)
{
    if (access(mark, F_OK) == 0 && !systemctl("is-active", unit_name(service)))
        return tell_systemd("restart", service, err);
    return tell_systemd("start", service, err);
}

int offsite_timer_install(const struct offsite_job *job, const struct ctl *ctl, unsigned minute,
                          const char *restic_options, struct err *err)
{
    struct pending_mark mark = pending_mark(job);
    struct new_file files[N_FILES] = {0};
    int rc = name_files(files, job, err);

    if (rc == 0 && mkdir(SECRET_DIRECTORY, 0755) < 0 && errno != EEXIST)
        rc = path_error(SECRET_DIRECTORY, err);
    if (rc == 0) {
        write_variables(&files[VARIABLES].text);
        write_timers(files, minute, mark.path);
        write_service(&files[SERVICE].text, files[VARIABLES].path, mark.path);
        rc = write_command(&files[SERVICE].text, ctl, job->prefix, restic_options, err);
    }
    if (rc == 0)
        rc = new_files_replace(files, N_FILES, err);
    if (rc == 0) /* this also reloads the units */
        rc = tell_systemd("enable", &files[TIMER], err);
    if (rc == 0)
        rc = tell_systemd("restart", &files[TIMER], err);
    if (rc == 0)
        rc = start_run(&files[SERVICE], mark.path, err);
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
        rc = access(files[i].path, F_OK) == 0 ? tell_systemd("stop", &files[i], err) : 0;
    if (rc == 0)
        (void)unlink(pending_mark(job).path);
    for (unsigned i = 0; rc == 0 && i < N_FILES; i++)
        rc = unlink(files[i].path) < 0 && errno != ENOENT ? path_error(files[i].path, err) : 0;
    if (rc == 0)
        rc = tell_systemd("daemon-reload", NULL, err);
    new_files_fini(files, N_FILES);
    return rc;
}

/* --- reading --- */

int offsite_timer_read(const struct offsite_job *job, struct installed_timer *out, struct err *err)
{
    struct new_file files[N_FILES] = {0};
    int rc = name_files(files, job, err);
    struct span calendar;

    for (unsigned i = 0; rc == 0 && i < N_FILES; i++)
        (void)text_file_read(files[i].path, 0, &files[i].text, NULL);
    unit_split_words(&out->words, unit_setting(buf_span(&files[SERVICE].text), "ExecStart"));
    unit_split_variables(&out->variables, buf_span(&files[VARIABLES].text));
    calendar = unit_setting(buf_span(&files[TIMER].text), "OnCalendar");
    if (span_has_prefix(calendar, span_str(EVERY_DAY)))
        (void)schedule_parse(text_from(calendar, strlen(EVERY_DAY)), &out->schedule);
    new_files_fini(files, N_FILES);
    return rc == 0 && (out->words.err < 0 || out->variables.err < 0) ? -ENOMEM : rc;
}

void installed_timer_fini(struct installed_timer *t)
{
    buf_fini(&t->words);
    buf_fini(&t->variables);
}

const char *installed_timer_option(const struct installed_timer *t, const char *name)
{
    for (struct span rest = buf_span(&t->words); rest.len > 0;) {
        struct span word = text_until(&rest, '\0'), value = word, option = text_until(&value, '=');

        if (span_has_prefix(option, span_str("--")) && text_is(text_from(option, 2), name))
            return (const char *)word.data + word.len - value.len;
    }
    return NULL;
}
