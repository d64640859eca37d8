/*
 * sockets.h - which events of which connections a loop watches, changed as rarely as possible.
 *
 * The user of a connection says what it waits for and, after every request, that it waits for
 * nothing. The socket then stays in the epoll set, armed for reading, because the next request
 * would only put it back: that saves two system calls per request. If an event comes while nobody
 * waits (the peer has closed the idle connection), the socket is taken out. A closed socket leaves
 * the epoll set by itself.
 *
 * All this relies on being told that a socket closes, before its number is reused. Descriptors that
 * were not announced by sockets_opened() are therefore watched exactly as asked.
 */
#ifndef KVFS_COMMON_IO_SOCKETS_H
#define KVFS_COMMON_IO_SOCKETS_H

#include "common/io/loop.h"

struct socket_state {
    bool announced;
    uint32_t wanted, watched; /* EPOLLIN, EPOLLOUT: what its user waits for; what epoll watches */
    void *owner;              /* for its user; NULL at first */
};

/* {0} with a loop is empty. */
struct sockets {
    struct loop *loop;
    struct socket_state *states; /* by descriptor */
    size_t n;
};

void sockets_fini(struct sockets *s);
/* Announces a new connection. 0 or -ENOMEM. */
int sockets_opened(struct sockets *s, int fd);
/* Call it before closing an announced connection. */
void sockets_closed(struct sockets *s, int fd);
/* events: EPOLLIN, EPOLLOUT, 0 */
void sockets_want(struct sockets *s, int fd, uint32_t events);
/* fd must have been announced. Closing it resets the owner. */
void sockets_set_owner(struct sockets *s, int fd, void *owner);
void *sockets_owner(struct sockets *s, int fd); /* NULL: none */
/* After an event: true if somebody waits for it. */
bool sockets_expected(struct sockets *s, int fd);

#endif
