/* mount_options.c - finds mistakes now that a standby would otherwise find at its takeover. */
#include "ctl/failover/mount_options.h"

#include <ctype.h>
#include <stdio.h>
#include <unistd.h>

#include "common/base/json.h"
#include "common/base/text.h"
#include "common/proto/keypath.h"
#include "common/text/saved.h"
#include "ctl/base/connection.h"
#include "ctl/deploy/bundle_format.h"
#include "ctl/deploy/paths.h"
#include "ctl/base/program.h"

#define UNIT_OPTIONS "exclusive=wait,allow_other,hard,restart,overwrite=follow"
#define MACHINE_TOKEN INSTALL_DIR "/" MOUNT_TOKEN_FILE
#define ASSIGNMENT "KVFS_OPTIONS="
#define KVFS_EXIT_USAGE 1

/* kvfs checks its options first. It then fails with another status, since /dev/null is empty. */
static int ask_kvfs(const char *list, struct err *err)
{
    const char *argv[] = {"kvfs", "-o", UNIT_OPTIONS, "-o", list, "/dev/null", "/dev/null", NULL};
    struct buf errors = {0};
    int rc = program_capture(argv, STDERR_FILENO, &errors, err);

    if (rc == KVFS_EXIT_USAGE) {
        struct span rest = buf_span(&errors), line = text_until(&rest, '\n');

        rc = err_set(err, -EINVAL, "%.*s", (int)line.len, line.data);
    }
    buf_fini(&errors);
    return rc < 0 ? rc : 0;
}

/* Returns the option's last value, which is the one that counts. Empty if there is none. */
static struct span value_of(const char *list, const char *name)
{
    struct span value = span_str("");

    for (struct span rest = span_str(list); rest.len > 0;) {
        struct span option = text_until(&rest, ',');

        if (text_is(text_until(&option, '='), name))
            value = option;
    }
    return value;
}

int mount_options_parse(const char *list, struct mount_options *out, struct err *err)
{
    struct span subdir = value_of(list, "subdir"), token = value_of(list, "token_file");
    bool adds_token = token.len == 0 && access(MACHINE_TOKEN, F_OK) == 0;

    if (strlen(list) >= PATH_MAX)
        return err_set(err, -EINVAL, "the list is too long");
    if (!json_is_utf8(span_str(list)))
        return err_set(err, -EINVAL, "the list is not UTF-8");
    for (const char *p = list; *p != '\0'; p++)
        if (iscntrl((unsigned char)*p) || *p == '\'')
            return err_set(err, -EINVAL, "the list has a control character or a single quote");
    if (subdir.len == 0)
        return err_set(err, -EINVAL, "subdir=PATH must name the service's tree in the cluster");
    if (token.len > 0 && token.data[0] != '/')
        return err_set(err, -EINVAL, "token_file must be an absolute path");
    if (adds_token)
        token = span_str(MACHINE_TOKEN);
    (void)snprintf(out->list, sizeof(out->list), "%s%s", list,
                   adds_token ? ",token_file=" MACHINE_TOKEN : "");
    (void)snprintf(out->token_file, sizeof(out->token_file), "%.*s", (int)token.len, token.data);
    return ask_kvfs(out->list, err);
}

static int prefix_of(struct span path, struct buf *out)
{
    int rc = 0;

    while (rc == 0 && path.len > 0) {
        struct span name = text_until(&path, '/');
        struct buf longer = {0};

        if (name.len == 0)
            continue;
        rc = key_of_name(&longer, buf_span(out), name, true);
        buf_fini(out);
        *out = longer;
    }
    return rc;
}

static int find_tree(struct cluster *cluster, struct span subdir, struct err *err)
{
    struct list_result listed = {0};
    struct buf prefix = {0};
    int rc = prefix_of(subdir, &prefix);
    struct list_args args = {.prefix = buf_span(&prefix), .limit = 1};

    if (rc == 0)
        rc = cluster_list(cluster, &args, NULL, &listed);
    if (rc == 0 && listed.n == 0 && prefix.len > 0)
        rc = err_set(&listed.why, -ENOENT, "the cluster has no such directory");
    if (rc < 0)
        err_set(err, rc, "subdir=%.*s: %s", (int)subdir.len, subdir.data, listed.why.msg);
    list_result_fini(&listed);
    buf_fini(&prefix);
    return rc;
}

int mount_options_try(const struct mount_options *o, struct ctl *ctl, struct err *err)
{
    int rc;

    ctl->config_path = INSTALL_DIR "/cluster.json";
    ctl->token_file = o->token_file[0] != '\0' ? o->token_file : NULL;
    rc = ctl_connect(ctl, err);
    if (rc == 0 && cluster_is_read_only(ctl->cluster))
        rc = err_set(err, -EACCES, "the mount's token may only read");
    return rc < 0 ? rc : find_tree(ctl->cluster, value_of(o->list, "subdir"), err);
}

int mount_options_plan(struct setup *s, const char *instance, const struct mount_options *o,
                       struct err *err)
{
    struct buf old = {0}, text = {0};
    char path[PATH_MAX];
    struct stat st;
    int rc;

    (void)snprintf(path, sizeof(path), INSTALL_DIR "/%s.env", instance);
    rc = path_read(path, &old, &st, err);
    if (o != NULL)
        buf_addf(&text, ASSIGNMENT "'%s'\n", o->list);
    for (struct span rest = saved_without_bom(buf_span(&old)); rest.len > 0;) {
        struct span line = text_until(&rest, '\n');

        if (!span_has_prefix(saved_trim(line), span_str(ASSIGNMENT)))
            buf_addf(&text, "%.*s\n", (int)line.len, line.data);
    }
    if (text.err < 0)
        rc = text.err;
    else if (text.len > 0 && (rc == 0 || rc == -ENOENT))
        rc = setup_add_file(s, path, &text, 0, 0, err);
    else if (rc == 0)
        rc = setup_add(s, SETUP_REMOVE, path);
    buf_fini(&text);
    buf_fini(&old);
    return rc == -ENOENT ? 0 : rc;
}
