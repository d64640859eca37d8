/* queue.h - the names of objects that need work, each once. Any thread adds; one thread works. */
#ifndef KVFS_CSI_PROVISIONER_QUEUE_H
#define KVFS_CSI_PROVISIONER_QUEUE_H

#include "csi/kube/resource.h"

struct queue;

int queue_new(struct queue **out); /* 0 or -ENOMEM */
void queue_free(struct queue *q);  /* accepts NULL */
/* Copies the name, and makes it due now, even if it is being worked on. 0 or -ENOMEM. */
int queue_add(struct queue *q, struct kube_name name);

enum work_result {
    WORK_DONE,
    WORK_UNFINISHED, /* continues after the others have had a turn */
    WORK_FAILED,     /* is retried after a delay, which grows with each failure */
};

/* Calls work() for each name that is due, without a lock. Blocks until queue_stop(). */
void queue_run(struct queue *q, enum work_result (*work)(void *arg, struct kube_name name),
               void *arg);
void queue_stop(struct queue *q);

#endif
