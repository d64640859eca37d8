/* paths.c - a path from the kubelet must have the exact shape that the kubelet generates. */
#include "csi/plugin/paths.h"

#include <errno.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/log.h"
#include "csi/base/kvfs_path.h"
#include "csi/base/volume.h"

#define PUNCTUATION "/._-~+@"
#define NAME "[!.]*"

static const struct {
    const char *pattern, *shown;
} shapes[] = {
    [PATH_STAGING] = {"/plugins/kubernetes.io/csi/" CSI_DRIVER_NAME "/" NAME "/globalmount",
                      "a staging directory"},
    [PATH_TARGET] = {"/pods/" NAME "/volumes/kubernetes.io~csi/" NAME "/mount", "a pod's volume"},
    [PATH_SUBPATH] = {"/pods/" NAME "/volume-subpaths/" NAME "/" NAME "/" NAME, "a subPath"},
};

static bool is_plain(const char *path)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789" PUNCTUATION;

    return path[strspn(path, allowed)] == '\0';
}

/* Symlinks stay, since an upgrade or a new token may change where they lead. */
static int make_absolute(const char *path, char out[PATH_CAP], struct err *why)
{
    char cwd[PATH_CAP] = "";
    int len;

    if (access(path, F_OK) < 0 || (path[0] != '/' && getcwd(cwd, sizeof(cwd)) == NULL))
        return err_set(why, -EIO, "%s: %s", path, strerror(errno));
    len = snprintf(out, PATH_CAP, "%s%s%s", cwd, path[0] != '/' ? "/" : "", path);
    if (len >= (int)PATH_CAP)
        return err_set(why, -EINVAL, "%.200s: the path is too long", path);
    while (len > 1 && out[len - 1] == '/')
        out[--len] = '\0';
    if (!is_plain(out))
        return err_set(why, -EINVAL, "%s: a path may have only letters, digits and " PUNCTUATION,
                       log_text(out));
    return 0;
}

static int make_real(const char *path, char out[PATH_CAP], struct err *why)
{
    char real[PATH_MAX];

    if (realpath(path, real) == NULL)
        return err_set(why, -EIO, "%s: %s", path, strerror(errno));
    return make_absolute(real, out, why);
}

static int make_dir(const char *path, mode_t mode, char out[PATH_CAP], struct err *why)
{
    if (mkdir(path, mode) < 0 && errno != EEXIST)
        return err_set(why, -EIO, "cannot create %s: %s", path, strerror(errno));
    return make_absolute(path, out, why);
}

int paths_init(struct paths *p, const struct plugin_options *o, struct err *why)
{
    const char *token_file = o->token_file;
    char kvfs[PATH_MAX];
    int err = make_real("/proc/self/exe", p->self, why);

    if (err == 0)
        err = kvfs_path_find(o->kvfs, kvfs, why);
    if (err < 0)
        return err;
    if (token_file == NULL && access(PLUGIN_TOKEN_FILE, F_OK) == 0)
        token_file = PLUGIN_TOKEN_FILE;
    p->token_file[0] = '\0';
    err = make_absolute(o->config, p->config, why);
    if (err == 0)
        err = make_absolute(kvfs, p->kvfs, why);
    if (err == 0 && token_file != NULL)
        err = make_absolute(token_file, p->token_file, why);
    if (err == 0)
        err = make_dir(o->run_dir, 0700, p->run_dir, why);
    if (err == 0)
        err = make_dir(o->kubelet_dir, 0755, p->kubelet_dir, why);
    return err < 0 ? err : make_real(o->kubelet_dir, p->kubelet_real, why);
}

static bool has_shape(const char *dir, enum path_kind kind, const char *path)
{
    return strncmp(path, dir, strlen(dir)) == 0 && is_plain(path) &&
           fnmatch(shapes[kind].pattern, path + strlen(dir), FNM_PATHNAME) == 0;
}

bool path_is(const struct paths *p, enum path_kind kind, const char *path)
{
    return has_shape(p->kubelet_real, kind, path);
}

int path_parse(const struct paths *p, enum path_kind kind, const char *text, char out[PATH_CAP],
               struct err *why)
{
    const char *dir = path_is(p, kind, text) ? p->kubelet_real : p->kubelet_dir;

    if (!has_shape(dir, kind, text) ||
        snprintf(out, PATH_CAP, "%s%s", p->kubelet_real, text + strlen(dir)) >= (int)PATH_CAP)
        return err_set(why, -EINVAL, "path %.300s is not %s below --kubelet-dir %s", log_text(text),
                       shapes[kind].shown, p->kubelet_dir);
    return 0;
}

struct span path_pod_uid(const struct paths *p, const char *target)
{
    const char *uid = target + strlen(p->kubelet_real) + strlen("/pods/");

    return span_of(uid, strcspn(uid, "/"));
}

int path_check_links(const char *path, struct err *why)
{
    char part[PATH_CAP], byte;

    (void)snprintf(part, sizeof(part), "%s", path);
    for (char *slash; (slash = strrchr(part, '/')) != NULL; *slash = '\0') {
        if (readlink(part, &byte, 1) >= 0)
            return err_set(why, -EINVAL, "path %s is a symbolic link", part);
    }
    return 0;
}
