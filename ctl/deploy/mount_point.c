/* mount_point.c - plans an immutable directory, its line in fstab, and its start. */
#include "ctl/deploy/mount_point.h"

#include <ctype.h>
#include <dirent.h>
#include <linux/fs.h>
#include <mntent.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "common/base/text.h"
#include "ctl/base/connection.h"
#include "ctl/deploy/bundle_format.h"
#include "ctl/deploy/mount_check.h"
#include "ctl/deploy/paths.h"

#define FSTAB "/etc/fstab"
#define UPDATEDB_CONF "/etc/updatedb.conf"
#define DATA_DIR "/var/lib/kvfs"
#define SOURCE INSTALL_DIR "/cluster.json"
#define TYPE "fuse.kvfs"
#define OPTIONS "_netdev,nofail,nosuid,nodev,allow_other,hard,restart"

/* True if one path is the other, or lies below it. The root is "". */
static bool overlap(const char *a, const char *b)
{
    while (*a != '\0' && *a == *b) {
        a++;
        b++;
    }
    return (*a == '\0' || *a == '/') && (*b == '\0' || *b == '/');
}

int mount_point_parse(const char *text, char out[PATH_MAX], struct err *err)
{
    struct span rest = span_str(text);
    size_t len = 0;

    if (text[0] != '/' || rest.len >= PATH_MAX)
        return err_set(err, -EINVAL, "expected an absolute path");
    for (const char *p = text; *p != '\0'; p++)
        if (iscntrl((unsigned char)*p) || strchr("\\*?[", *p) != NULL) /* patterns to systemctl */
            return err_set(err, -EINVAL, "the path has a control character or one of \\*?[");
    while (rest.len > 0) {
        struct span name = text_until(&rest, '/');

        if (text_is(name, ".") || text_is(name, ".."))
            return err_set(err, -EINVAL, "the path has a component . or ..");
        if (name.len == 0)
            continue;
        out[len++] = '/';
        memcpy(out + len, name.data, name.len);
        len += name.len;
    }
    out[len] = '\0';
    if (overlap(out, INSTALL_DIR) || overlap(out, DATA_DIR))
        return err_set(err, -EINVAL, "the path overlaps " INSTALL_DIR " or " DATA_DIR);
    return 0;
}

enum entry_type { ENTRY_NONE, ENTRY_AUTOMOUNT, ENTRY_KVFS };

/* Sets *found if the table has kvfs on the path, and refuses any other file system there. */
static int find_mount(const char *table, const char *path, enum entry_type *found, struct err *err)
{
    FILE *file = setmntent(table, "r");
    const struct mntent *entry;
    char dir[PATH_MAX];
    int rc = 0;

    if (file == NULL)
        return path_error(table, err);
    while (rc == 0 && (entry = getmntent(file)) != NULL) {
        if (mount_point_parse(entry->mnt_dir, dir, NULL) < 0 || strcmp(dir, path) != 0)
            continue;
        if (strcmp(entry->mnt_type, TYPE) == 0)
            *found = ENTRY_KVFS;
        else if (strcmp(entry->mnt_type, "autofs") == 0)
            *found = ENTRY_AUTOMOUNT;
        else
            rc = err_set(err, -EBUSY, "%s has another file system on %s: %s", table, path,
                         entry->mnt_type);
    }
    endmntent(file);
    return rc;
}

static bool is_empty(DIR *dir)
{
    const struct dirent *entry;

    while ((entry = readdir(dir)) != NULL)
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
            return false;
    return true;
}

static int plan_directory(struct setup *s, const char *path, struct err *err)
{
    int fd = path_open_directory(path, MISSING_FAILS, err), flags = 0, rc = 0;
    DIR *dir;

    if (fd == -ENOENT)
        return setup_add(s, SETUP_MKDIR, path) < 0 ? -ENOMEM : setup_add(s, SETUP_PROTECT, path);
    if (fd < 0)
        return fd;
    dir = fdopendir(fd);
    if (dir == NULL) {
        close(fd);
        return -ENOMEM;
    }
    if (!is_empty(dir))
        rc = err_set(err, -ENOTEMPTY, "%s is not empty, and a mount would hide its files", path);
    else if (ioctl(fd, FS_IOC_GETFLAGS, &flags) < 0 || !(flags & FS_IMMUTABLE_FL))
        rc = setup_add(s, SETUP_PROTECT, path);
    closedir(dir);
    return rc;
}

static void add_fstab_line(struct buf *text, const char *path)
{
    if (text->len > 0 && text->data[text->len - 1] != '\n')
        buf_u8(text, '\n');
    buf_add_str(text, SOURCE " ");
    for (const char *p = path; *p != '\0'; p++)
        buf_add_span(text, *p == ' ' ? span_str("\\040") : span_of(p, 1));
    buf_add_str(text, " " TYPE " " OPTIONS ",token_file=" INSTALL_DIR "/" MOUNT_TOKEN_FILE);
    buf_add_str(text, " 0 0\n");
}

/* Keeps a line that is there, because it may have the user's options, and then sets *line. */
static int plan_fstab(struct setup *s, const char *path, enum entry_type *line, struct err *err)
{
    struct buf text = {0};
    struct stat st;
    int rc = path_read(FSTAB, &text, &st, err);

    if (rc == 0)
        rc = find_mount(FSTAB, path, line, err);
    if (rc == -ENOENT || (rc == 0 && *line == ENTRY_NONE)) {
        add_fstab_line(&text, path);
        rc = setup_add_file(s, FSTAB, &text, 0, 0, err);
    }
    buf_fini(&text);
    return rc;
}

/* Keeps updatedb from crawling the cluster every night. */
static int plan_updatedb(struct setup *s, struct err *err)
{
    struct buf old = {0}, text = {0};
    struct stat st;
    int rc = path_read(UPDATEDB_CONF, &old, &st, err);

    for (struct span rest = buf_span(&old); rest.len > 0;) {
        struct span line = text_until(&rest, '\n');

        if (span_has_prefix(line, span_str("PRUNEFS")) &&
            memchr(line.data, '"', line.len) != NULL &&
            memmem(line.data, line.len, TYPE, strlen(TYPE)) == NULL) {
            buf_add_span(&text, text_until(&line, '"'));
            buf_add_str(&text, "\"" TYPE " ");
        }
        buf_add_span(&text, line);
        buf_u8(&text, '\n');
    }
    if (rc == 0)
        rc = setup_add_file(s, UPDATEDB_CONF, &text, 0, 0, err);
    buf_fini(&text);
    buf_fini(&old);
    return rc == -ENOENT ? 0 : rc;
}

int mount_point_plan(struct setup *s, const char *path, struct err *err)
{
    enum entry_type mounted = ENTRY_NONE, line = ENTRY_NONE;
    int rc = find_mount("/proc/self/mounts", path, &mounted, err);

    if (rc == 0 && mounted == ENTRY_NONE) /* opening a mount may hang in an outage */
        rc = plan_directory(s, path, err);
    if (rc == 0)
        rc = plan_updatedb(s, err);
    if (rc == 0)
        rc = plan_fstab(s, path, &line, err);
    if (rc == 0 && (mounted == ENTRY_NONE || line == ENTRY_NONE))
        rc = setup_add(s, SETUP_RELOAD, "systemd");
    if (rc == 0 && mounted == ENTRY_KVFS && mount_check_is_dead(path))
        return setup_add(s, SETUP_RESTART, path);
    return rc == 0 && mounted == ENTRY_NONE ? setup_add(s, SETUP_START, path) : rc;
}

int mount_point_plan_directory(struct setup *s, const char *path, struct err *err)
{
    static const char *const tables[] = {"/proc/self/mounts", FSTAB};

    for (size_t i = 0; i < sizeof(tables) / sizeof(tables[0]); i++) {
        enum entry_type found = ENTRY_NONE;
        int rc = find_mount(tables[i], path, &found, err);

        if (rc < 0 && rc != -ENOENT)
            return rc;
        if (found != ENTRY_NONE)
            return err_set(err, -EBUSY, "%s has another mount on %s", tables[i], path);
    }
    return plan_directory(s, path, err);
}
