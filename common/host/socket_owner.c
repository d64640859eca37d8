/* socket_owner.c - looks up one socket by its addresses, over a netlink socket that stays open. */
#include "common/host/socket_owner.h"

#include <errno.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/host/loopback.h"

#define LOOPBACK_INTERFACE 1U /* in every network namespace; finds sockets bound to it as well */

struct socket_owners {
    pthread_mutex_t lock; /* keeps each reply with its query */
    int fd;
};

union address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

static void put_address(const union address *a, void *host, __be16 *port)
{
    if (a->any.sa_family == AF_INET) {
        memcpy(host, &a->v4.sin_addr, sizeof(a->v4.sin_addr));
        *port = a->v4.sin_port;
    } else {
        memcpy(host, &a->v6.sin6_addr, sizeof(a->v6.sin6_addr));
        *port = a->v6.sin6_port;
    }
}

/* Finds the socket at `from` that is connected to `to`, or else one that listens at `from`. */
static int query(struct socket_owners *o, const union address *from, const union address *to,
                 struct inet_diag_msg *out)
{
    struct {
        struct nlmsghdr head;
        struct inet_diag_req_v2 body;
    } request = {
        {.nlmsg_len = sizeof(request),
         .nlmsg_type = SOCK_DIAG_BY_FAMILY,
         .nlmsg_flags = NLM_F_REQUEST},
        {.sdiag_family = (uint8_t)from->any.sa_family,
         .sdiag_protocol = IPPROTO_TCP,
         .id = {.idiag_if = LOOPBACK_INTERFACE,
                .idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}}},
    };
    struct {
        struct nlmsghdr head;
        union {
            struct inet_diag_msg found;
            int err;
        } body;
    } reply = {0};
    ssize_t len;
    int err;

    put_address(from, request.body.id.idiag_src, &request.body.id.idiag_sport);
    put_address(to, request.body.id.idiag_dst, &request.body.id.idiag_dport);
    pthread_mutex_lock(&o->lock);
    len = send(o->fd, &request, sizeof(request), 0); /* the kernel replies within this call */
    if (len >= 0)
        len = recv(o->fd, &reply, sizeof(reply), MSG_DONTWAIT);
    err = len < 0 ? -errno : 0;
    pthread_mutex_unlock(&o->lock);
    if (err < 0)
        return err;
    if (reply.head.nlmsg_type == NLMSG_ERROR && reply.body.err < 0)
        return reply.body.err;
    if (reply.head.nlmsg_type != SOCK_DIAG_BY_FAMILY || len != (ssize_t)sizeof(reply))
        return -EPROTO;
    *out = reply.body.found;
    return 0;
}

/* A lack of resources says nothing about the kernel, and must not pass for a sandbox. */
static int unsupported_unless_passing(int err)
{
    return err == -EMFILE || err == -ENFILE || err == -ENOMEM || err == -ENOBUFS ? err : -ENOSYS;
}

/* A kernel without tcp_diag finds no socket at all, which only a known one can reveal. */
static int find_own_socket(struct socket_owners *o)
{
    union address own = {.v4 = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}}};
    const union address nobody = {.v4 = {.sin_family = AF_INET}};
    struct inet_diag_msg found = {0};
    socklen_t len = sizeof(own.v4);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), err;

    if (fd < 0)
        return -errno;
    if (bind(fd, &own.any, len) < 0 || listen(fd, 0) < 0 || getsockname(fd, &own.any, &len) < 0) {
        err = -errno;
    } else {
        err = query(o, &own, &nobody, &found);
        if (err < 0 || found.idiag_inode == 0 || found.idiag_uid != geteuid())
            err = unsupported_unless_passing(err);
    }
    close(fd);
    return err;
}

int socket_owners_open(struct socket_owners **out)
{
    const struct sockaddr_nl kernel = {.nl_family = AF_NETLINK};
    struct socket_owners *o = malloc(sizeof(*o));
    int err;

    if (o == NULL)
        return -ENOMEM;
    pthread_mutex_init(&o->lock, NULL);
    o->fd = socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
    /* Once it is connected, only the kernel can send to it. */
    if (o->fd < 0 || connect(o->fd, (const struct sockaddr *)&kernel, sizeof(kernel)) < 0)
        err = unsupported_unless_passing(-errno);
    else
        err = find_own_socket(o);
    if (err < 0)
        socket_owners_close(o);
    else
        *out = o;
    return err;
}

void socket_owners_close(struct socket_owners *o)
{
    if (o == NULL)
        return;
    if (o->fd >= 0)
        close(o->fd);
    pthread_mutex_destroy(&o->lock);
    free(o);
}

int socket_owners_find_listener(struct socket_owners *o, const struct sockaddr *address, uid_t *out)
{
    union address server = {0}, nobody = {.v6.sin6_family = address->sa_family};
    struct inet_diag_msg found = {0};
    int err;

    memcpy(&server, address, address->sa_family == AF_INET ? sizeof(server.v4) : sizeof(server.v6));
    err = query(o, &server, &nobody, &found);
    if (err == -ENOENT || (err == 0 && found.idiag_inode == 0))
        return -ECONNREFUSED;
    if (err == 0)
        *out = found.idiag_uid;
    return err;
}

/*
 * A closed socket has no inode, and is reported as root's. One that listens, or is still
 * connecting, has only taken over the port of the client.
 */
static bool is_open_client(const struct inet_diag_msg *found)
{
    return found->idiag_inode != 0 &&
           (found->idiag_state == TCP_ESTABLISHED || found->idiag_state == TCP_FIN_WAIT1 ||
            found->idiag_state == TCP_FIN_WAIT2);
}

int socket_owners_find(struct socket_owners *o, int fd, uid_t *out)
{
    union address client = {0}, server = {0};
    struct inet_diag_msg found = {0};
    int err;

    if (getpeername(fd, &client.any, &(socklen_t){sizeof(client)}) < 0 ||
        getsockname(fd, &server.any, &(socklen_t){sizeof(server)}) < 0)
        return -errno;
    if (!socket_address_is_loopback(&client.any))
        return -EREMOTE;
    err = query(o, &client, &server, &found);
    if (err < 0)
        return err == -ENOENT ? -ENOTCONN : err;
    /* If fd has been reset meanwhile, another connection may have had the same addresses. */
    if (!is_open_client(&found) || getpeername(fd, &client.any, &(socklen_t){sizeof(client)}) < 0)
        return -ENOTCONN;
    *out = found.idiag_uid;
    return 0;
}
