/* program.c - spawns a program with a pipe for its output. */
#include "ctl/deploy/program.h"

#include <errno.h>
#include <fcntl.h>
#include <spawn.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "ctl/base/new_file.h"
#include "ctl/deploy/paths.h"

static int spawn(const char *const *argv, int pipe_fd, int as_fd, pid_t *out)
{
    union {
        const char *const *given;
        char *const *for_exec; /* posix_spawnp() does not change them */
    } words = {argv};
    posix_spawn_file_actions_t files;
    int code = posix_spawn_file_actions_init(&files);

    if (code != 0)
        return -code;
    code = posix_spawn_file_actions_adddup2(&files, pipe_fd, as_fd);
    if (code == 0)
        code = posix_spawnp(out, argv[0], &files, NULL, words.for_exec, environ);
    posix_spawn_file_actions_destroy(&files);
    return -code;
}

int program_run(const char *const *argv, int fd, struct buf *out, struct err *err)
{
    int ends[2], status, rc;
    pid_t pid = 0;

    if (pipe2(ends, O_CLOEXEC) < 0)
        return path_error(argv[0], err);
    rc = spawn(argv, ends[1], fd, &pid);
    close(ends[1]);
    if (rc < 0) {
        close(ends[0]);
        return err_set(err, rc, "cannot run %s: %s", argv[0], strerror(-rc));
    }
    rc = text_file_read_fd(ends[0], argv[0], out, err);
    close(ends[0]);
    if (waitpid(pid, &status, 0) < 0)
        return path_error(argv[0], err);
    if (rc < 0)
        return rc;
    return WIFEXITED(status) ? WEXITSTATUS(status) : err_set(err, -EIO, "%s was killed", argv[0]);
}

bool systemctl(const char *verb, const char *unit)
{
    const char *argv[] = {"systemctl", "--quiet", "--", verb, unit, NULL};
    struct buf ignored = {0};
    int status = program_run(argv, STDOUT_FILENO, &ignored, NULL);

    buf_fini(&ignored);
    return status == 0;
}
