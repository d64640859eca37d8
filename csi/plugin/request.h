/* request.h - decodes and checks the kubelet's requests about a volume. Does no I/O. */
#ifndef KVFS_CSI_PLUGIN_REQUEST_H
#define KVFS_CSI_PLUGIN_REQUEST_H

#include "csi/base/volume.h"
#include "csi/plugin/paths.h"

#define NO_GROUP ((gid_t)-1)

/* How a volume is to be mounted. */
struct mount_spec {
    char staging[PATH_CAP];
    enum sharing sharing;
    char options[VOLUME_OPTIONS_CAP]; /* of volume_finish_options() */
};

enum request_kind {
    REQUEST_STAGE,
    REQUEST_UNSTAGE,
    REQUEST_PUBLISH,
    REQUEST_UNPUBLISH,
    REQUEST_STATS
};

/* A path that a kind of request lacks is empty. A request for statistics has one of the two. */
struct volume_request {
    char handle[VOLUME_HANDLE_LEN_MAX + 1];
    struct mount_spec spec;
    char target[PATH_CAP];
    bool is_read_only, is_for_one_pod;
    gid_t group; /* the pod's fsGroup, or NO_GROUP */
};

/* 0, or with *why the error that CSI prescribes: -EINVAL, -ENOENT or -EBUSY. */
int volume_request_parse(const struct paths *paths, enum request_kind kind, struct span message,
                         struct volume_request *out, struct err *why);

#endif
