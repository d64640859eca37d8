/* watch.h - lists the objects of a kind in all namespaces, and follows their changes. */
#ifndef KVFS_CSI_KUBE_WATCH_H
#define KVFS_CSI_KUBE_WATCH_H

#include "csi/kube/resource.h"

/* Set the first three members, and zero the rest. */
struct kube_watch {
    enum kube_kind kind;
    /* Borrows an object that exists or has changed. Its error ends the call. */
    int (*visit)(void *arg, const json_t *object);
    void *arg;

    struct buf version; /* up to which all changes were visited */
    struct buf line;    /* the incomplete end of the stream */
};

void kube_watch_fini(struct kube_watch *w);

/* Visits all objects, page by page. Blocks, and fails as kube_request() does. */
int kube_list(struct kube *k, struct kube_watch *w, struct err *why);
/*
 * Visits later changes, except removals. Blocks until the server ends the watch after some minutes,
 * and can then be called again. After an error, list again; -ESTALE is routine.
 */
int kube_watch(struct kube *k, struct kube_watch *w, struct err *why);
/* The parser of kube_watch(), for the next bytes of a stream. watch: a struct kube_watch. */
int kube_watch_feed(void *watch, struct span piece, struct err *why);

#endif
