/* paths.h - the plugin's own files, and the only places where it mounts or unmounts. */
#ifndef KVFS_CSI_PLUGIN_PATHS_H
#define KVFS_CSI_PLUGIN_PATHS_H

#include "csi/plugin/options.h"

#define PATH_CAP 1024u

/* All are absolute, and need no quoting in a unit or in a list of mount options. */
struct paths {
    char self[PATH_CAP], kvfs[PATH_CAP], config[PATH_CAP], run_dir[PATH_CAP];
    char token_file[PATH_CAP];   /* empty: none */
    char kubelet_dir[PATH_CAP];  /* as it was given */
    char kubelet_real[PATH_CAP]; /* without symlinks, as in the mount table */
};

enum path_kind {
    PATH_STAGING, /* a volume's mount */
    PATH_TARGET,  /* its bind mount for one pod */
    PATH_SUBPATH, /* the kubelet's bind mount for one container's subPath */
};

/* Creates the two directories if they are missing. 0, or -errno with *why. */
int paths_init(struct paths *p, const struct plugin_options *o, struct err *why);

/* These three only look at the text. path_parse() writes the mount table's form, or is -EINVAL. */
int path_parse(const struct paths *p, enum path_kind kind, const char *text, char out[PATH_CAP],
               struct err *why);
bool path_is(const struct paths *p, enum path_kind kind, const char *path);
struct span path_pod_uid(const struct paths *p, const char *target); /* borrowed from target */

/* -EINVAL if a part of the path is a symlink. Sends no request to a file system mounted at it. */
int path_check_links(const char *path, struct err *why);

#endif
