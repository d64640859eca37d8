/* path.c - decides between a key and a path, and checks that a mount is of this cluster. */
#include "ctl/base/path.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/text.h"
#include "common/client/round/health.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "ctl/base/connection.h"
#include "ctl/base/mounted.h"

static bool is_dots(struct span name)
{
    return span_eq(name, span_str(".")) || span_eq(name, span_str(".."));
}

bool path_is_of_mount(struct span text)
{
    return span_has_prefix(text, span_str("/")) || is_dots(text_until(&text, '/'));
}

/* A key may have any parts, but "", "." and ".." would not show as they were typed. */
static bool has_plain_names(struct span key)
{
    while (key.len > 0) {
        struct span name = text_until(&key, '/');

        if (name.len == 0 || is_dots(name))
            return false;
    }
    return true;
}

/* It has a connection of its own, since commands open theirs in their own ways. */
static int find_cluster(struct ctl *ctl, struct err *err)
{
    struct ctl probe = {ctl->command, .config_path = ctl->config_path,
                        .token_file = ctl->token_file};
    int rc = ctl_load_config(&probe, err);

    if (rc == 0)
        ctl->cluster_id = probe.cfg->cluster_id;
    if (rc == 0 && ctl->cluster_id == 0) {
        rc = ctl_connect(&probe, err);
        if (probe.cluster != NULL)
            ctl->cluster_id = health_cluster(cluster_health(probe.cluster));
    }
    ctl_close(&probe);
    if (rc < 0 && ctl->cluster_id != 0) /* one node is enough to tell */
        *err = (struct err){0};
    return ctl->cluster_id != 0 ? 0 : rc;
}

static int read_mount_path(struct ctl *ctl, const char *text, struct buf *out, struct err *err)
{
    struct mounted found = {0};
    int rc = mounted_find(text, &found, err);

    *out = found.key;
    if (rc < 0)
        return err_wrap(err, rc, "'%.200s'", text);
    if (rc == 0)
        return err_set(err, EXIT_USAGE,
                       "'%.200s' is on no kvfs mount; give a path on one, or the key, which begins "
                       "with neither '/' nor './'",
                       text);
    rc = ctl->cluster_id == 0 ? find_cluster(ctl, err) : 0;
    if (rc == 0 && found.cluster != ctl->cluster_id)
        return err_set(err, EXIT_USAGE,
                       "'%.200s' is on a mount of another cluster than that of %.200s", text,
                       ctl->config_path);
    return rc;
}

static int check_meaning(struct ctl *ctl, const char *text, struct err *err)
{
    struct mounted found = {0};
    struct err why = {0};
    int rc = mounted_find(text, &found, &why);
    bool is_same = rc == 1 && span_eq(buf_span(&found.key), span_str(text));

    if (is_same && ctl->cluster_id == 0 && (rc = find_cluster(ctl, err)) < 0) {
        buf_fini(&found.key);
        return rc;
    }
    if (is_same && found.cluster == ctl->cluster_id)
        rc = EXIT_OK;
    else if (is_same)
        rc = err_set(err, EXIT_USAGE,
                     "'%.200s' could mean a file in the working directory, which is of another "
                     "cluster; run the command elsewhere",
                     text);
    else if (rc == 1)
        rc = err_set(err, EXIT_USAGE,
                     "'%.100s' is a key, but here it could also mean '%.*s'; write './%.100s' for "
                     "that, or give a full path on the mount",
                     text, (int)(found.key.len < 100 ? found.key.len : 100),
                     found.key.len > 0 ? (const char *)found.key.data : "", text);
    else if (rc < 0)
        rc = err_wrap(&why, EXIT_USAGE, "cannot tell what '%.100s' means in the working directory",
                      text);
    if (why.msg[0] != '\0')
        err_set(err, rc, "%.400s; run the command elsewhere", why.msg);
    buf_fini(&found.key);
    return rc;
}

static int complete(const char *text, enum path_kind kind, struct buf *key, struct err *err)
{
    bool is_of_mount = path_is_of_mount(span_str(text));
    bool is_directory = kind == PATH_PREFIX ? is_of_mount : kind != PATH_ENTRY;

    if (is_directory && key->len > 0 && !key_is_marker(buf_span(key)))
        buf_u8(key, '/');
    if (key->len > KEY_LEN_MAX)
        return err_set(err, EXIT_USAGE, "'%.40s...' is longer than %u bytes", text, KEY_LEN_MAX);
    if (kind == PATH_NEW_DIRECTORY && !is_of_mount && !has_plain_names(buf_span(key)))
        return err_set(err, EXIT_USAGE,
                       "'%.200s' cannot be a new directory: a part of it is empty, '.' or '..'",
                       text);
    buf_u8(key, 0);
    return key->err;
}

int path_resolve(struct ctl *ctl, const char *text, enum path_kind kind, enum path_use use,
                 struct span *out, struct err *err)
{
    struct buf key = {0};
    int rc = EXIT_OK;

    if (!path_is_of_mount(span_str(text))) {
        buf_add_str(&key, text);
        if (use == PATH_CHANGES && key.len > 0)
            rc = check_meaning(ctl, text, err);
    } else if (strcmp(text, "/") != 0) {
        rc = read_mount_path(ctl, text, &key, err);
    }
    if (rc == EXIT_OK)
        rc = complete(text, kind, &key, err);
    if (rc == EXIT_OK)
        buf_add(&ctl->paths, &key, sizeof(key));
    if (rc != EXIT_OK || ctl->paths.err < 0) {
        buf_fini(&key);
        return rc != EXIT_OK ? rc : -ENOMEM;
    }
    *out = span_of(key.data, key.len - 1);
    return EXIT_OK;
}

int path_resolve_option(struct ctl *ctl, const char *name, enum path_kind kind, enum path_use use,
                        struct span *out, struct err *err)
{
    const char *text = ctl_option(ctl, name);
    int rc = path_resolve(ctl, text != NULL ? text : "", kind, use, out, err);

    return rc == EXIT_USAGE ? err_wrap(err, rc, "--%s", name) : rc;
}
