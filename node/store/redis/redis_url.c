/* redis_url.c - which Redis a node keeps its data in, and the password. */
#include "node/store/redis/redis_url.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/un.h>

#include "common/base/text.h"
#include "common/proto/keypath.h"
#include "common/text/saved.h"

#define SCHEME "redis://"
#define UNIX_SCHEME "redis+unix://"
#define FORMS "it is " SCHEME "HOST:PORT/DB, or " UNIX_SCHEME "/PATH?db=DB"
#define SOCKET_PATH_LEN_MAX (sizeof((struct sockaddr_un){0}.sun_path) - 1)
#define PASSWORD_LEN_MAX 4096u

/* HOST, HOST:PORT, [::1] or [::1]:PORT. */
static int take_host(char *text, struct redis_url *u)
{
    char *host = text, *rest;
    uint64_t port = REDIS_PORT_DEFAULT;

    if (text[0] == '[') {
        host = text + 1;
        rest = strchr(host, ']');
        if (rest == NULL)
            return -EINVAL;
        *rest++ = '\0';
        if (rest[0] != '\0' && rest[0] != ':')
            return -EINVAL;
    } else {
        rest = text + strcspn(text, ":");
    }
    if (rest[0] == ':') {
        *rest++ = '\0';
        if (!text_number(span_str(rest), UINT16_MAX, &port) || port == 0)
            return -EINVAL;
    }
    if (host[0] == '\0')
        return -EINVAL;
    u->port = (uint16_t)port;
    u->host = strdup(host);
    return u->host == NULL ? -ENOMEM : 0;
}

static int take_user(char *text, struct redis_url *u, struct err *err)
{
    struct buf user = {0};
    int ret;

    if (strchr(text, ':') != NULL)
        return err_set(err, -EINVAL,
                       "a password in the address would show in the list of processes: it "
                       "belongs into a file (--redis-password-file) or into the environment "
                       "(" REDIS_PASSWORD_ENV ")");
    if (text[0] == '\0')
        return err_set(err, -EINVAL, "there is no name of a user before the @");
    ret = url_decode(&user, span_of(text, strlen(text)), SIZE_MAX);
    if (ret == 0)
        u->user = strndup((const char *)user.data, user.len);
    buf_fini(&user);
    if (ret == -EINVAL)
        return err_set(
            err, -EINVAL,
            "in the name of its user a percent sign, and each of /:@, is written as %%25 "
            "and the like");
    return u->user == NULL ? err_set(err, -ENOMEM, "no memory") : 0;
}

/* text: empty for the first database. */
static int take_db(const char *text, struct redis_url *u, struct err *err)
{
    uint64_t db = 0;

    if (text[0] != '\0' && !text_number(span_str(text), REDIS_DB_MAX, &db))
        return err_set(err, -EINVAL, "\"%s\" is no number of a Redis database", text);
    u->db = (unsigned)db;
    return 0;
}

/* This and the next parse what stands behind the user, and write into it. */
static int take_tcp(char *text, struct redis_url *u, struct err *err)
{
    char *host = strsep(&text, "/");
    int ret = take_db(text != NULL ? text : "", u, err);

    if (ret < 0)
        return ret;
    ret = take_host(host, u);
    if (ret < 0)
        return err_set(err, ret, ret == -ENOMEM ? "no memory" : FORMS);
    (void)snprintf(u->shown, sizeof(u->shown),
                   strchr(u->host, ':') != NULL ? SCHEME "[%s]:%u/%u" : SCHEME "%s:%u/%u", u->host,
                   (unsigned)u->port, u->db);
    return 0;
}

static int take_socket(char *text, struct redis_url *u, struct err *err)
{
    const char *path = strsep(&text, "?");

    if (path[0] != '/' || (text != NULL && strncmp(text, "db=", strlen("db=")) != 0))
        return err_set(err, -EINVAL, FORMS);
    if (strlen(path) > SOCKET_PATH_LEN_MAX)
        return err_set(err, -EINVAL, "a socket's path has at most %zu bytes", SOCKET_PATH_LEN_MAX);
    if (take_db(text != NULL ? text + strlen("db=") : "", u, err) < 0)
        return -EINVAL;
    u->path = strdup(path);
    (void)snprintf(u->shown, sizeof(u->shown), UNIX_SCHEME "%s?db=%u", path, u->db);
    return u->path == NULL ? err_set(err, -ENOMEM, "no memory") : 0;
}

/* Returns the @ that ends the user, or NULL. A socket's path may have others. */
static char *end_of_user(char *text, bool is_socket)
{
    if (!is_socket)
        return strrchr(text, '@');
    return text[0] != '/' ? strchr(text, '@') : NULL;
}

int redis_url_parse(const char *text, struct redis_url *out, struct err *err)
{
    bool is_socket = strncmp(text, UNIX_SCHEME, strlen(UNIX_SCHEME)) == 0;
    struct redis_url u = {0};
    char *copy, *rest, *at;
    int ret = 0;

    if (strncmp(text, "rediss://", 9) == 0)
        return err_set(err, -EINVAL, "Redis over TLS is not supported: put it on this machine");
    if (!is_socket && strncmp(text, SCHEME, strlen(SCHEME)) != 0)
        return err_set(err, -EINVAL, FORMS);
    rest = copy = strdup(text + strlen(is_socket ? UNIX_SCHEME : SCHEME));
    if (copy == NULL)
        return err_set(err, -ENOMEM, "no memory");
    at = end_of_user(copy, is_socket);
    if (at != NULL) {
        *at = '\0';
        rest = at + 1;
        ret = take_user(copy, &u, err);
    }
    if (ret == 0)
        ret = is_socket ? take_socket(rest, &u, err) : take_tcp(rest, &u, err);
    free(copy);
    if (ret < 0)
        redis_url_fini(&u);
    else
        *out = u;
    return ret;
}

static int read_line(const char *path, char *line, size_t len, struct err *err)
{
    FILE *f = fopen(path, "re");
    struct span password;
    struct stat st;
    int ret = 0;

    if (f == NULL)
        return err_set(err, -errno, "%s: %s", path, strerror(errno));
    if (fstat(fileno(f), &st) < 0)
        ret = err_set(err, -errno, "%s: %s", path, strerror(errno));
    else if (S_ISREG(st.st_mode) && (st.st_mode & S_IROTH))
        ret = err_set(err, -EACCES, "%s can be read by everybody: chmod 600 it", path);
    else if (fgets(line, (int)len, f) == NULL && ferror(f))
        ret = err_set(err, -EIO, "%s cannot be read", path);
    fclose(f);
    if (ret == 0 && saved_check_encoding(span_str(line), err) < 0)
        ret = err_wrap(err, -EINVAL, "%s", path);
    password = saved_trim(span_of(line, strcspn(line, "\r\n")));
    memmove(line, password.data, password.len);
    line[password.len] = '\0';
    if (ret == 0 && line[0] == '\0')
        ret = err_set(err, -EINVAL, "%s has no password in its first line", path);
    return ret;
}

int redis_url_password(struct redis_url *u, const char *file, struct err *err)
{
    char line[PASSWORD_LEN_MAX] = "";
    const char *env = getenv(REDIS_PASSWORD_ENV);
    int ret = 0;

    if (file != NULL)
        ret = read_line(file, line, sizeof(line), err);
    else if (env != NULL)
        (void)snprintf(line, sizeof(line), "%s", env);
    if (ret == 0 && line[0] != '\0') {
        u->password = strdup(line);
        if (u->password == NULL)
            ret = err_set(err, -ENOMEM, "no memory");
    }
    explicit_bzero(line, sizeof(line));
    if (ret == 0 && u->user != NULL && u->password == NULL)
        ret = err_set(err, -EINVAL, "the user \"%s\" needs a password", u->user);
    return ret;
}

void redis_url_fini(struct redis_url *u)
{
    if (u->password != NULL)
        explicit_bzero(u->password, strlen(u->password));
    free(u->password);
    free(u->user);
    free(u->host);
    free(u->path);
    *u = (struct redis_url){0};
}
