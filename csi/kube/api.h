/* api.h - one thread's HTTPS connection to the Kubernetes API server. */
#ifndef KVFS_CSI_KUBE_API_H
#define KVFS_CSI_KUBE_API_H

#include "csi/kube/object.h"

struct kube;

struct kube_opts {
    const char *server; /* https://HOST:PORT */
    const char *ca_file;
    const char *token_file; /* read for each request, so it can be replaced */
    int stop_fd;            /* once it is readable, requests end with -EINTR */
    /* All connections share it, at first as 0. No request starts before this clock_now_us(). */
    _Atomic uint64_t *resume_us;
};

/* Borrows the pointers, and checks the files. Needs transport_http_setup(). 0 or -errno. */
int kube_new(const struct kube_opts *opts, struct kube **out, struct err *why);
void kube_free(struct kube *k); /* accepts NULL */

struct kube_request {
    const char *method;
    struct span target; /* the encoded path and query */
    const json_t *body; /* may be NULL; with PATCH, it is a merge patch */
    unsigned timeout_s; /* 0: a default */
    /* If set, it gets a successful response in pieces. Its error ends the request. */
    int (*stream)(void *arg, struct span piece, struct err *why);
    void *arg;
};

/*
 * Blocks, also for as long as an overloaded server has asked with Retry-After. The caller owns
 * *out; out may be NULL, and must be with a stream. Returns 0, or:
 *   -ENOENT  Kubernetes itself, and not a proxy, says that the object does not exist
 *   -EEXIST  the object exists already
 *   -ESTALE  the object has changed, or the version of a list is too old
 *   -EINTR, -ENOMEM, or another error, after which a change may still take effect
 */
int kube_request(struct kube *k, const struct kube_request *request, json_t **out, struct err *why);

#endif
