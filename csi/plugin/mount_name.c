/* mount_name.c - the suffix has a character that no handle has, but that a unit's name may have. */
#include "csi/plugin/mount_name.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define SECOND_SUFFIX ":2"

struct mount_name mount_name_of(const char *handle, enum mount_rank rank)
{
    struct mount_name name = {.suffix = rank == MOUNT_SECOND ? SECOND_SUFFIX : ""};

    (void)snprintf(name.handle, sizeof(name.handle), "%s", handle);
    (void)snprintf(name.text, sizeof(name.text), "%s%s", handle, name.suffix);
    return name;
}

int mount_name_parse(const char *text, struct mount_name *out, struct err *why)
{
    char handle[VOLUME_HANDLE_LEN_MAX + 2]; /* a truncated one is still too long */
    size_t len = strcspn(text, ":");
    bool is_second = strcmp(text + len, SECOND_SUFFIX) == 0;

    (void)snprintf(handle, sizeof(handle), "%.*s", (int)(is_second ? len : strlen(text)), text);
    if (volume_check_handle(handle, why) < 0)
        return -EINVAL;
    *out = mount_name_of(handle, is_second ? MOUNT_SECOND : MOUNT_FIRST);
    return 0;
}
