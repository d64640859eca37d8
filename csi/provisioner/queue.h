/* queue.h - the names of objects that need work, each once. Any thread may call. */
#ifndef KVFS_CSI_PROVISIONER_QUEUE_H
#define KVFS_CSI_PROVISIONER_QUEUE_H

#include "csi/kube/resource.h"

#define QUEUE_WAIT_MS 1000U

struct queue;

int queue_new(struct queue **out); /* 0 or -ENOMEM */
void queue_free(struct queue *q);  /* accepts NULL */
/* Copies the name, and makes it due now, even if it is being worked on. 0 or -ENOMEM. */
int queue_add(struct queue *q, struct kube_name name);

enum work_result {
    WORK_DONE,
    WORK_UNFINISHED, /* continues after the others have had a turn */
    WORK_WAITING,    /* continues after QUEUE_WAIT_MS, with the same memory */
    WORK_FAILED,     /* is retried after a delay, which grows with each failure */
};

/* memory belongs to the name. It is empty unless the last result was WORK_WAITING. */
typedef enum work_result work_fn(void *arg, struct kube_name name, struct buf *memory);
/*
 * Calls work() for each name that is due, without a lock. Blocks until queue_stop(). If several
 * threads run this, one more call starts only while all running ones are slow, and never for the
 * same name. So calls seldom compete for the table of quotas, and a slow one delays no other.
 */
void queue_run(struct queue *q, work_fn *work, void *arg);
void queue_stop(struct queue *q);

#endif
