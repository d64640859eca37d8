/* redis_privacy.c - tries Redis as a stranger would, and looks at the modes of its files. */
#include "node/store/redis/redis_privacy.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/text.h"

#define SECURED "this cluster requires tokens, but "

static bool has_mode(const char *path, mode_t bit)
{
    struct stat st;

    return stat(path, &st) == 0 && (st.st_mode & bit);
}

/* True if all users can reach the file, and have this right to it. */
static bool is_open_to_all(const char *file, mode_t right)
{
    char path[PATH_MAX];

    if (realpath(file, path) == NULL || !has_mode(path, right))
        return false;
    for (char *slash; (slash = strrchr(path, '/')) != path;) {
        *slash = '\0';
        if (!has_mode(path, S_IXOTH))
            return false;
    }
    return true;
}

static int check_file(const struct redis_info *info, const char *name, struct err *err)
{
    char path[sizeof(info->dir) + NAME_MAX + 1];

    (void)snprintf(path, sizeof(path), "%s/%s", info->dir, name);
    if (!info->is_local || name[0] == '\0' || !is_open_to_all(path, S_IROTH))
        return 0;
    return err_set(err, -EACCES, SECURED "every user can read this Redis's files: chmod 700 %s",
                   info->dir);
}

/* For a Redis without a password. */
static int check_listeners(const struct redis_url *url, const struct redis_info *info,
                           struct err *err)
{
    if (url->path == NULL)
        return err_set(err, -EACCES,
                       SECURED "this Redis admits anybody: set \"requirepass\" and pass "
                               "--redis-password-file, or use only a Unix socket");
    if (!info->has_no_port)
        return err_set(err, -EACCES, SECURED "this Redis has no password, and %s: set \"port 0\"",
                       info->major != 0 ? "also listens on TCP"
                                        : "does not say whether it listens on TCP (allow INFO)");
    if (is_open_to_all(url->path, S_IWOTH))
        return err_set(err, -EACCES,
                       SECURED "every user can connect to this Redis: set \"unixsocketperm 770\"");
    return 0;
}

int redis_privacy_check(const struct redis_url *url, const struct redis_info *info, struct err *err)
{
    int ret = redis_link_demands_password(url, err);

    if (ret == 0)
        ret = check_listeners(url, info, err);
    if (ret >= 0)
        ret = check_file(info, info->log_name, err);
    return ret < 0 ? ret : check_file(info, info->dump_name, err);
}

/* Takes a line of ACL LIST: "user NAME RULE...". Returns the name if anybody can log in with it. */
static struct span open_user(struct span line)
{
    bool is_on = false, is_open = false;
    struct span name;

    (void)text_until(&line, ' ');
    name = text_until(&line, ' ');
    while (line.len > 0) {
        struct span rule = text_until(&line, ' ');

        is_on |= text_is(rule, "on");
        is_open |= text_is(rule, "nopass");
    }
    return is_on && is_open ? name : (struct span){0};
}

int redis_privacy_check_users(struct redis_link *l, const struct redis_url *url,
                              const struct redis_info *info, struct err *err)
{
    struct redis_reply *users = NULL;
    struct err unused;
    int ret;

    if (check_listeners(url, info, &unused) == 0)
        return 0;
    ret = redis_link_add_text(l, "ACL", "LIST", NULL);
    ret = ret < 0 ? err_set(err, ret, "no memory") : redis_link_next(l, &users, err);
    for (size_t i = 0; ret == 0 && i < redis_reply_len(users); i++) {
        struct span name = open_user(redis_reply_bytes(redis_reply_at(users, i)));

        if (name.data != NULL)
            ret = err_set(err, -EACCES,
                          SECURED "this Redis admits anybody as the user \"%.*s\": give it a "
                                  "password, or turn it off",
                          (int)name.len, (const char *)name.data);
    }
    redis_reply_free(users);
    return ret;
}
