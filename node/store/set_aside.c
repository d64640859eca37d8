/* set_aside.c - moves a damaged store out of the way, with the reason, and never deletes it. */
#include "node/store/set_aside.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/base/log.h"
#include "node/store/data_dir.h"

#define NOTE_NAME "damaged"
#define MARK_NAME "only-copy" /* "yes" or "no" */
#define REASON_NAME "REASON"
#define NAME_FORMAT "damaged-%Y%m%dT%H%M%SZ"
#define NAME_LEN 32 /* with its NUL, and room to spare */

/* What a store consists of. The lock and the node's id stay. */
static const char *const parts[] = {"db", "values", "in-use", "in-doubt", "high-water", "swept"};

/* Counts the stores that were set aside, and finds when the last one was. */
static int look_back(const char *dir, unsigned *n, time_t *last, struct err *err)
{
    DIR *d = opendir(dir);
    const struct dirent *e;

    if (d == NULL)
        return err_set(err, -errno, "%s: %s", dir, strerror(errno));
    while ((e = readdir(d)) != NULL) {
        struct tm tm = {0};
        const char *end = strptime(e->d_name, NAME_FORMAT, &tm);
        time_t at;

        if (end == NULL || *end != '\0')
            continue;
        at = timegm(&tm);
        *last = at > *last ? at : *last;
        ++*n;
    }
    closedir(d);
    return 0;
}

static atomic_bool forbidden;

void set_aside_forbid(void)
{
    atomic_store(&forbidden, true);
}

/* Returns the first letter of the mark, or 0 if there is none. */
static char read_mark(const char *dir)
{
    int dir_fd = data_dir_fd(dir);
    char mark[2] = "";

    if (dir_fd < 0)
        return 0;
    (void)data_dir_read(dir_fd, MARK_NAME, mark, sizeof(mark));
    close(dir_fd);
    return mark[0];
}

bool set_aside_has_copies(const char *dir)
{
    return read_mark(dir) == 'n';
}

int set_aside_mark(const char *dir, bool only_copy)
{
    const char *text = only_copy ? "yes\n" : "no\n";
    int fd, err;

    if (read_mark(dir) == text[0])
        return 0;
    fd = data_dir_fd(dir);
    if (fd < 0)
        return fd;
    err = data_dir_write(fd, MARK_NAME, text);
    close(fd);
    return err;
}

static int check_limits(const char *dir, const char *why, time_t now, struct err *err)
{
    unsigned n = 0;
    time_t last = 0;
    int ret;
    char mark = read_mark(dir);

    if (mark != 0 ? mark != 'n' : atomic_load(&forbidden))
        return err_set(err, -EBADMSG,
                       "%s is damaged (%s), and no other node has its data: restore it from a "
                       "backup, or move db and values in %s away to begin without it",
                       dir, why, dir);
    ret = look_back(dir, &n, &last, err);
    if (ret < 0)
        return ret;
    if (n >= SET_ASIDE_MAX)
        return err_set(
            err, -EBADMSG,
            "%s is damaged (%s), and %u damaged stores are already quarantined there: check this "
            "machine's memory and disk, move %s/damaged-* away, and start again",
            dir, why, n, dir);
    if (n > 0 && now >= last && now - last < SET_ASIDE_EVERY_S)
        return err_set(err, -EBADMSG,
                       "%s is damaged (%s), as it also was %ld s ago: check this machine's memory "
                       "and disk; a start more than %d s after that, or once %s/damaged-* is moved "
                       "away, begins anew",
                       dir, why, (long)(now - last), SET_ASIDE_EVERY_S, dir);
    return 0;
}

int set_aside_note(const char *dir, const char *why, struct err *err)
{
    time_t now = time(NULL);
    char text[700], name[NAME_LEN];
    struct tm tm;
    int fd, ret = check_limits(dir, why, now, err);

    if (ret < 0)
        return ret;
    fd = data_dir_fd(dir);
    if (fd < 0)
        return err_set(err, fd, "%s: %s", dir, strerror(-fd));
    if (gmtime_r(&now, &tm) == NULL || strftime(name, sizeof(name), NAME_FORMAT, &tm) == 0)
        (void)snprintf(name, sizeof(name), "damaged-19700101T000000Z");
    (void)snprintf(text, sizeof(text), "%s\n%s\n", name, why);
    ret = data_dir_write(fd, NOTE_NAME, text);
    close(fd);
    return ret < 0 ? err_set(err, ret, "%s/" NOTE_NAME ": %s", dir, strerror(-ret)) : 0;
}

/*
 * Reads from the note where the store goes. If that makes no sense, any place will do. -ENOENT:
 * there is no note.
 */
static int read_note(int dir_fd, char name[NAME_LEN])
{
    char text[NAME_LEN] = "";
    struct tm tm = {0};
    int err = data_dir_read(dir_fd, NOTE_NAME, text, sizeof(text));
    const char *end;

    if (err < 0)
        return err;
    text[strcspn(text, "\n")] = '\0';
    end = strptime(text, NAME_FORMAT, &tm);
    (void)snprintf(name, NAME_LEN, "%s",
                   end != NULL && *end == '\0' ? text : "damaged-19700101T000000Z");
    return 0;
}

/*
 * Moves the store. The note is renamed last, when all else is durably in its place, and becomes the
 * reason.
 */
static int move_parts(int dir_fd, const char *name)
{
    int to, err = 0;

    if (mkdirat(dir_fd, name, 0700) < 0 && errno != EEXIST)
        return -errno;
    to = openat(dir_fd, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (to < 0)
        return -errno;
    for (size_t i = 0; err == 0 && i < sizeof(parts) / sizeof(parts[0]); i++)
        if (renameat(dir_fd, parts[i], to, parts[i]) < 0 && errno != ENOENT)
            err = -errno;
    if (err == 0 && (fsync(to) < 0 || fsync(dir_fd) < 0))
        err = -errno;
    if (err == 0 &&
        (renameat(dir_fd, NOTE_NAME, to, REASON_NAME) < 0 || fsync(to) < 0 || fsync(dir_fd) < 0))
        err = -errno;
    close(to);
    return err;
}

bool set_aside_before(const char *dir)
{
    struct err err;
    unsigned n = 0;
    time_t last = 0;

    return look_back(dir, &n, &last, &err) == 0 && n > 0;
}

int set_aside_refuse(const char *dir, struct err *err)
{
    struct buf reason = {0};
    bool has_reason = data_dir_load(dir, REASON_NAME, &reason) == 0;

    buf_fini(&reason);
    if (!has_reason)
        return 0;
    return err_set(err, -EINVAL,
                   "%s is a quarantined store, which must not serve again because deleted keys "
                   "could return; see --salvage",
                   dir);
}

int set_aside_noted(const char *dir, struct err *err)
{
    char name[NAME_LEN];
    int fd = data_dir_fd(dir), ret;

    if (fd < 0)
        return err_set(err, fd, "%s: %s", dir, strerror(-fd));
    ret = read_note(fd, name);
    if (ret == 0) {
        ret = move_parts(fd, name);
        if (ret == 0)
            log_event(EVENT_STORE_SET_ASIDE, "dir=%s to=%s reason=\"see %s in it\"",
                      log_text(dir), name, REASON_NAME);
    } else if (ret == -ENOENT) {
        ret = 0;
    }
    close(fd);
    return ret < 0 ? err_set(err, ret, "%s: cannot quarantine the corrupt files: %s", dir,
                             strerror(-ret))
                   : 0;
}
