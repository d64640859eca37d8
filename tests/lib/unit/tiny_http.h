/*
 * tiny_http.h - a minimal HTTP server, for tests of what sends replica requests. It has one thread
 * per connection, and an answer function that may also misbehave.
 */
#ifndef KVFS_TESTS_LIB_UNIT_TINY_HTTP_H
#define KVFS_TESTS_LIB_UNIT_TINY_HTTP_H

#include <pthread.h>
#include <semaphore.h>

#include "common/base/buf.h"

#define TINY_CONNECTIONS_MAX 512

struct tiny_http;

struct tiny_conn {
    struct tiny_http *srv;
    unsigned i;
    int fd;
    unsigned n_requests; /* including the one to be answered */
    struct buf in;       /* its body, or the target of a GET */
};

/* Answers one request, on the connection's thread. False: closes the connection. */
typedef bool tiny_answer_fn(void *arg, struct tiny_conn *c);

struct tiny_http {
    tiny_answer_fn *answer;
    void *arg;
    int fd;
    uint16_t port;
    pthread_t thread;
    sem_t closed; /* posted for each connection that ended */
    pthread_mutex_t lock;
    unsigned n_connections; /* so far; guarded by lock, like these: */
    pthread_t threads[TINY_CONNECTIONS_MAX];
    int fds[TINY_CONNECTIONS_MAX]; /* -1: closed */
};

/* Listens on 127.0.0.1. port 0: any free one. */
void tiny_http_start(struct tiny_http *srv, uint16_t port, tiny_answer_fn *answer, void *arg);
/* Closes all connections and joins the threads. */
void tiny_http_stop(struct tiny_http *srv);
unsigned tiny_http_connections(struct tiny_http *srv);

bool tiny_send(struct tiny_conn *c, struct span bytes);
bool tiny_send_text(struct tiny_conn *c, const char *text);
/* Sends a whole answer. status: "200 OK", followed by more header lines if needed. */
bool tiny_send_answer(struct tiny_conn *c, const char *status, struct span body);
/* Waits until the client closes it. */
void tiny_await_close(struct tiny_conn *c);

/* Reserves a port until the process ends. Nobody listens on it; a server with SO_REUSEADDR may. */
uint16_t tiny_refusing_port(void);

/* Waits for sem. Fails the test after 20 s. */
void tiny_wait(sem_t *sem);

#endif
