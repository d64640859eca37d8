/* name_trial.c - two directories may become one, as long as no two of their files do. */
#include "ctl/offsite/restore/name_trial.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ctl/offsite/workspace.h"

void name_trial_begin(struct name_trial *t, const char *directory)
{
    snprintf(t->top, sizeof(t->top), "%s/names", directory);
}

static int create(const char *path, bool is_directory)
{
    struct stat st;
    int fd;

    if (is_directory && stat(path, &st) == 0)
        return S_ISDIR(st.st_mode) ? 0 : -EEXIST;
    if (is_directory)
        return mkdir(path, 0700) == 0 ? 0 : -errno;
    fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0)
        return -errno;
    close(fd);
    return 0;
}

static void create_parents(const struct name_trial *t, char *path)
{
    for (char *slash = path + strlen(t->top); slash != NULL; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        (void)mkdir(path, 0700);
        *slash = '/';
    }
}

bool name_trial_add(struct name_trial *t, const char *path, bool is_directory)
{
    char local[PATH_MAX];
    int rc;

    if (snprintf(local, sizeof(local), "%s%s", t->top, path) >= (int)sizeof(local))
        return false;
    rc = create(local, is_directory);
    if (rc == -ENOENT) {
        create_parents(t, local);
        rc = create(local, is_directory);
    }
    return rc == 0;
}

void name_trial_end(struct name_trial *t)
{
    tree_remove(t->top);
}
