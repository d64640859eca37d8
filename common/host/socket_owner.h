/*
 * socket_owner.h - asks the kernel which user has opened the other end of a loopback connection.
 * That needs no privileges (sock_diag(7)). Any thread; nothing waits for another process.
 */
#ifndef KVFS_COMMON_HOST_SOCKET_OWNER_H
#define KVFS_COMMON_HOST_SOCKET_OWNER_H

#include <sys/types.h>

struct sockaddr;
struct socket_owners;

/*
 * 0; -ENOSYS if this kernel or sandbox does not name the owners of sockets; or another -errno if
 * that could not be tried.
 */
int socket_owners_open(struct socket_owners **out);
void socket_owners_close(struct socket_owners *o); /* accepts NULL */
/* Finds who would accept a connection to this loopback address. -ECONNREFUSED: nobody listens. */
int socket_owners_find_listener(struct socket_owners *o, const struct sockaddr *address,
                                uid_t *out);

/*
 * fd is an accepted TCP connection. -EREMOTE: it has not come over loopback. -ENOTCONN: the client
 * has closed it, so nobody owns that end.
 */
int socket_owners_find(struct socket_owners *o, int fd, uid_t *out);

#endif
