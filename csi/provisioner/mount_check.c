/* mount_check.c - builds the options as the plugin would; kvfs checks ranges and conflicts. */
#include "csi/provisioner/mount_check.h"

#include <errno.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "csi/provisioner/rules.h"

#define EXIT_INVALID 1 /* of kvfs */

static enum sharing sharing_of(const json_t *claim)
{
    if (claim_has_mode(claim, "ReadWriteMany"))
        return SHARING_SHARED;
    return claim_has_mode(claim, "ReadOnlyMany") ? SHARING_READ_ONLY : SHARING_EXCLUSIVE;
}

/* Returns the status of waitpid(), or -errno. */
static int run(const char *kvfs, char *options, int output)
{
    char *argv[] = {(char[]){"kvfs"},
                    (char[]){"--check-options"},
                    (char[]){"-o"},
                    options,
                    (char[]){"CONFIG"},
                    (char[]){"MOUNTPOINT"},
                    NULL};
    posix_spawn_file_actions_t actions;
    int status, code = posix_spawn_file_actions_init(&actions);
    pid_t pid;

    if (code != 0)
        return -code;
    code = posix_spawn_file_actions_adddup2(&actions, output, STDERR_FILENO);
    if (code == 0)
        code = posix_spawn(&pid, kvfs, &actions, NULL, argv, environ);
    (void)posix_spawn_file_actions_destroy(&actions);
    if (code != 0)
        return -code;
    return waitpid(pid, &status, 0) < 0 ? -errno : status;
}

static int ask(const char *kvfs, char *options, struct err *why)
{
    int output = memfd_create("output", MFD_CLOEXEC);
    int status = output < 0 ? -errno : run(kvfs, options, output);
    struct err said = {""};

    if (output >= 0) {
        (void)!pread(output, said.msg, sizeof(said.msg) - 1, 0);
        close(output);
    }
    said.msg[strcspn(said.msg, "\n")] = '\0';
    if (status == 0)
        return 0;
    if (status > 0 && WIFEXITED(status) && WEXITSTATUS(status) == EXIT_INVALID)
        return err_set(why, -EINVAL, "%s", said.msg);
    return err_set(why, -EIO, "cannot check the mount options with %s: %s", kvfs,
                   status < 0 ? strerror(-status) : "it has ended abnormally");
}

int mount_check(const char *kvfs, const json_t *claim, const json_t *class, struct err *why)
{
    const json_t *wanted = kube_member(class, "mountOptions");
    char own[VOLUME_OPTIONS_CAP] = "", all[sizeof(VOLUME_BASE_OPTIONS) + sizeof(own)];
    enum sharing sharing = sharing_of(claim);
    int err = 0;

    if (json_array_size(wanted) == 0)
        return 0;
    for (size_t i = 0; err == 0 && i < json_array_size(wanted); i++)
        err = volume_add_option(own, &sharing, kube_string(json_array_get(wanted, i)), why);
    volume_finish_options(own, sharing,
                          !kube_is(class, "parameters." VOLUME_WRITE_BEHIND, "false"));
    (void)snprintf(all, sizeof(all), VOLUME_BASE_OPTIONS "%s", own);
    if (err == 0)
        err = ask(kvfs, all, why);
    return err < 0 ? err_wrap(why, err, "StorageClass %s", claim_class(claim)) : 0;
}
