/* job_options.c - what the caller names or has in its environment comes before what is recorded. */
#include "ctl/offsite/job/job_options.h"

#include <fcntl.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/text.h"
#include "common/text/saved.h"
#include "ctl/base/new_file.h"
#include "ctl/deploy/paths.h"

enum { PASSWORD_FILE, RESTIC_OPTIONS, N_MEMBERS };
static const char *const member_names[N_MEMBERS] = {"password_file", "restic_options"};

static int name_file(struct new_file *file, const struct offsite_job *job, const struct ctl *ctl,
                     struct err *err)
{
    file->secret = true;
    return new_file_init(file, ctl->config_path, offsite_name(job).text, ".json", err);
}

/* Sets *out unless it is set, or the text is absent. */
static int fill(char **out, struct span text)
{
    if (*out != NULL || text.data == NULL)
        return 0;
    *out = strndup((const char *)text.data, text.len);
    return *out != NULL ? 0 : -ENOMEM;
}

static int fill_from_text(char **out, const char *text)
{
    return text != NULL ? fill(out, span_str(text)) : 0;
}

static int check_json(struct span text, struct err *err)
{
    json_t *top, *value;
    const char *name;
    int rc = saved_json(text, &top, err);

    if (rc == 0 && !json_is_object(top))
        rc = err_set(err, -EINVAL, "it is not a JSON object");
    json_object_foreach(top, name, value)
    {
        if (!json_is_string(value) && !json_is_null(value))
            rc = err_set(err, -EINVAL, "%s needs a string", name);
    }
    json_decref(top);
    return rc;
}

static int parse_file(struct job_options *o, const struct new_file *file, struct err *err)
{
    struct json_member members[N_MEMBERS] = {{member_names[PASSWORD_FILE], .coded = true},
                                             {member_names[RESTIC_OPTIONS], .coded = true}};
    struct span text = saved_without_bom(buf_span(&file->text));
    struct err why = {"a field is given twice, or is not Base64"};
    int rc = json_read(text, members, N_MEMBERS);

    if (rc < 0) {
        (void)check_json(text, &why);
        err_set(err, rc,
                "%s is malformed: %s; correct it, or delete it and repeat 'kvctl offsite enable'",
                file->path, why.msg);
    }
    if (rc == 0)
        rc = fill(&o->password_file, buf_span(&members[PASSWORD_FILE].value));
    if (rc == 0)
        rc = fill(&o->restic_options, buf_span(&members[RESTIC_OPTIONS].value));
    json_members_fini(members, N_MEMBERS);
    return rc;
}

/* Another user's file is ignored, since it could make this one run any program. */
static int read_file(struct job_options *o, const struct offsite_job *job, const struct ctl *ctl,
                     struct err *err)
{
    struct new_file file = {0};
    int rc = name_file(&file, job, ctl, err);
    int fd = rc == 0 ? open(file.path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC) : -1;
    struct stat st;

    if (fd >= 0 && fstat(fd, &st) == 0 && st.st_uid == geteuid() &&
        (st.st_mode & (S_IWGRP | S_IWOTH)) == 0 &&
        (rc = text_file_read_fd(fd, file.path, &file.text, err)) == 0)
        rc = parse_file(o, &file, err);
    if (fd >= 0)
        close(fd);
    new_files_fini(&file, 1);
    return rc;
}

int job_options_write_file(const struct job_options *o, const struct offsite_job *job,
                           const struct ctl *ctl, struct err *err)
{
    const char *values[N_MEMBERS] = {o->password_file, o->restic_options};
    struct new_file file = {0};
    struct json j = {.out = &file.text};
    int rc = name_file(&file, job, ctl, err);
    bool is_empty = true;

    json_begin(&j, '{');
    for (unsigned i = 0; i < N_MEMBERS; i++) {
        if (values[i] != NULL && values[i][0] != '\0') {
            json_field_key(&j, member_names[i], span_str(values[i]));
            is_empty = false;
        }
    }
    json_end(&j, '}');
    buf_u8(&file.text, '\n');
    if (rc == 0 && !is_empty)
        rc = new_files_replace(&file, 1, err);
    else if (rc == 0 && access(file.path, F_OK) == 0 && unlink(file.path) < 0)
        rc = path_error(file.path, err);
    new_files_fini(&file, 1);
    return rc;
}

static int import_variables(const struct installed_timer *timer, bool has_password)
{
    for (struct span rest = buf_span(&timer->variables); rest.len > 0;) {
        struct span name = text_until(&rest, '\0'), value = text_until(&rest, '\0');

        if (!(has_password && span_has_prefix(name, span_str("RESTIC_PASSWORD"))) &&
            setenv((const char *)name.data, (const char *)value.data, 0) < 0)
            return -errno;
    }
    return 0;
}

static int read_recorded(struct job_options *o, const struct offsite_job *job,
                         const struct ctl *ctl, struct err *err)
{
    int rc = offsite_timer_read(job, &o->timer, err);

    if (rc < 0 || o->timer.words.len == 0)
        return rc < 0 ? rc : read_file(o, job, ctl, err);
    rc = import_variables(&o->timer, o->password_file != NULL || repository_has_password());
    return rc < 0 ? rc
                  : fill_from_text(&o->restic_options,
                                   installed_timer_option(&o->timer, "restic-options"));
}

int job_options_read(struct job_options *o, struct offsite_job *job, struct ctl *ctl,
                     struct err *err)
{
    const char *password_file = ctl_option(ctl, "password-file");
    int rc = policy_parse_options(&o->given, ctl, err);

    if (rc == 0 && ctl->token_file != NULL && strpbrk(ctl->token_file, ",\"") != NULL)
        rc = err_set(err, EXIT_USAGE,
                     "--token-file: a mount cannot use a path with a comma or a quote");
    if (rc == 0)
        rc = offsite_locate(job, ctl, err);
    if (rc == 0 && password_file != NULL &&
        (o->password_file = config_resolve_path(NULL, password_file)) == NULL)
        rc = -ENOMEM;
    if (rc == 0)
        rc = fill_from_text(&o->restic_options, ctl_option(ctl, "restic-options"));
    if (rc == 0)
        rc = read_recorded(o, job, ctl, err);
    if (password_file == NULL && !repository_has_password())
        password_file = o->password_file;
    return rc != 0 ? rc
                   : repository_set_access(&job->repository, password_file, o->restic_options, err);
}

void job_options_fini(struct job_options *o)
{
    installed_timer_fini(&o->timer);
    free(o->password_file);
    free(o->restic_options);
}
