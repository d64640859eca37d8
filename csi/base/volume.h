/*
 * volume.h - checks of a volume's description. Claims, volumes and storage classes are untrusted,
 * so the provisioner and the node plugin both check them here.
 *
 * A volume is the directory PREFIX + handle + "/". Each check returns 0, or -EINVAL with a reason
 * that names the input. None blocks or allocates.
 */
#ifndef KVFS_CSI_BASE_VOLUME_H
#define KVFS_CSI_BASE_VOLUME_H

#include "common/base/err.h"

#define CSI_DRIVER_NAME "kvfs"

#define VOLUME_PREFIX_DEFAULT "volumes/"
#define VOLUME_PREFIX_LEN_MAX 256u
#define VOLUME_HANDLE_LEN_MAX 128u
#define VOLUME_OPTION_LEN_MAX 64u
#define VOLUME_OPTIONS_MAX 32u

#define VOLUME_WRITE_BEHIND "writeBehind"

/* A handle is one name of letters, digits, '.', '_' and '-' that begins with a letter or a digit.
 * It has no '/', so no volume lies inside another. */
int volume_check_handle(const char *handle, struct err *why);

/* A prefix is one or more such names, each followed by '/'. */
int volume_check_prefix(const char *prefix, struct err *why);

/* Checks one entry of mountOptions, NAME or NAME=VALUE. kvfs checks the range of the value. */
int volume_check_mount_option(const char *option, struct err *why);

/* Checks a parameter of a StorageClass, or an attribute of a volume. */
int volume_check_parameter(const char *name, const char *value, struct err *why);

#endif
