/* binding.c - binds a socket to each address of a host name. */
#include "common/io/binding.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static int bind_address(const struct binding *b, const struct addrinfo *a)
{
    int fd = socket(a->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    int one = 1, err;

    if (fd < 0)
        return -errno;
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
    if (a->ai_family == AF_INET6 && !b->dual_stack)
        (void)setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &one, sizeof(one));
    if (bind(fd, a->ai_addr, a->ai_addrlen) == 0)
        return b->take(b->arg, fd);
    err = -errno;
    close(fd);
    return err;
}

/* A name on several lines of /etc/hosts yields the same address again. */
static bool is_duplicate(const struct addrinfo *list, const struct addrinfo *a)
{
    for (; list != a; list = list->ai_next)
        if (list->ai_addrlen == a->ai_addrlen &&
            memcmp(list->ai_addr, a->ai_addr, a->ai_addrlen) == 0)
            return true;
    return false;
}

static int bind_addresses(const struct binding *b, const struct addrinfo *list)
{
    int result = -EADDRNOTAVAIL;

    for (const struct addrinfo *a = list; a != NULL; a = a->ai_next) {
        int err = is_duplicate(list, a) ? result : bind_address(b, a);

        if (err < 0 && err != -EADDRNOTAVAIL && err != -EAFNOSUPPORT)
            return err;
        if (result < 0)
            result = err;
    }
    return result;
}

int binding_open(const struct binding *b, struct err *err)
{
    struct addrinfo hints = {.ai_flags = AI_PASSIVE, .ai_socktype = SOCK_STREAM}, *list;
    char service[sizeof("65535")];
    const char *reason;
    int ret;

    (void)snprintf(service, sizeof(service), "%u", b->port);
    ret = getaddrinfo(b->host, service, &hints, &list);
    if (ret != 0) {
        reason = gai_strerror(ret);
        ret = -EADDRNOTAVAIL;
    } else {
        ret = bind_addresses(b, list);
        reason = strerror(-ret);
        freeaddrinfo(list);
    }
    if (ret < 0)
        return err_set(err, ret, "cannot listen on %.300s:%u: %s", b->host, b->port, reason);
    return 0;
}
