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
#define VOLUME_OPTIONS_CAP ((VOLUME_OPTIONS_MAX + 1) * (VOLUME_OPTION_LEN_MAX + 1))

#define VOLUME_WRITE_BEHIND "writeBehind"
#define VOLUME_BASE_OPTIONS "allow_other,hard,restart,overwrite=follow,nosuid,nodev"

/* The plugin's records store these numbers. */
enum sharing { SHARING_READ_ONLY = 0, SHARING_SHARED = 1, SHARING_EXCLUSIVE = 2 };

/* A handle is one name of letters, digits, '.', '_' and '-' that begins with a letter or a digit.
 * It has no '/', so no volume lies inside another. */
int volume_check_handle(const char *handle, struct err *why);

/* A prefix is one or more such names, each followed by '/'. */
int volume_check_prefix(const char *prefix, struct err *why);

/* Checks one entry of mountOptions, NAME or NAME=VALUE. kvfs checks the range of the value. */
int volume_check_mount_option(const char *option, struct err *why);

/*
 * These two build what a volume adds to VOLUME_BASE_OPTIONS, each option after a comma. Start with
 * "" and the sharing of the access mode, add up to VOLUME_OPTIONS_MAX entries, and then finish.
 */
int volume_add_option(char options[VOLUME_OPTIONS_CAP], enum sharing *sharing, const char *option,
                      struct err *why);
void volume_finish_options(char options[VOLUME_OPTIONS_CAP], enum sharing sharing,
                           bool writes_behind);

/* Checks a parameter of a StorageClass, or an attribute of a volume. */
int volume_check_parameter(const char *name, const char *value, struct err *why);

#endif
