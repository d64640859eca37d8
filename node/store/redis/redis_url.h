/*
 * redis_url.h - where a node's Redis is, and its password. The address is
 * redis://[USER@]HOST:PORT/DB, or redis+unix://[USER@]/PATH?db=DB.
 */
#ifndef KVFS_NODE_STORE_REDIS_REDIS_URL_H
#define KVFS_NODE_STORE_REDIS_REDIS_URL_H

#include <stdint.h>

#include "common/base/err.h"

#define REDIS_PORT_DEFAULT 6379u
#define REDIS_DB_MAX 65535u
#define REDIS_SHOWN_LEN 320u
#define REDIS_PASSWORD_ENV "KVFS_REDIS_PASSWORD"

/* Owns its strings; USER is percent-decoded. redis_url_fini() accepts {0}. */
struct redis_url {
    char *host, *path; /* one is NULL; path: of a Unix socket */
    char *user;        /* NULL for Redis's default one */
    char *password;    /* NULL: none */
    uint16_t port;
    unsigned db;
    char shown[REDIS_SHOWN_LEN]; /* for people: without the user, perhaps cut */
};

/*
 * Parses a URL whose user, port and database are optional; DB is then 0. -EINVAL: err says why. A
 * password in it is refused, because all users of a machine can read command lines.
 */
int redis_url_parse(const char *text, struct redis_url *out, struct err *err);
/*
 * Takes the password from the first line of file, or from the environment if file is NULL; there
 * may be none. -EACCES: everybody can read the file, which only its owner should.
 */
int redis_url_password(struct redis_url *u, const char *file, struct err *err);
void redis_url_fini(struct redis_url *u);

#endif
