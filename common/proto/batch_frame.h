/*
 * batch_frame.h - several messages, or their responses, in one HTTP body
 * (docs/internals/formats.md).
 *
 * Response i belongs to message i. An empty response means that the message was not carried out and
 * must be sent alone. Messages beyond the last response were not reached, and may be batched again.
 */
#ifndef KVFS_COMMON_PROTO_BATCH_FRAME_H
#define KVFS_COMMON_PROTO_BATCH_FRAME_H

#include "common/proto/message.h"

#define BATCH_ITEMS_MAX 128u
#define BATCH_REQUEST_LEN_MAX (128u << 10)
#define BATCH_MESSAGE_LEN_MAX (64u << 10)
#define BATCH_ITEM_OVERHEAD 4u

/* Messages of one class wait for the same things at a replica, so only they share a batch. */
enum batch_class {
    BATCH_READS,    /* take no lock */
    BATCH_PREPARES, /* may wait for a key's lock */
    BATCH_ACCEPTS,  /* wait for a sync */
    BATCH_NEVER,    /* may take long, or be large */
};

/* len: of the whole message, with its value. */
enum batch_class batch_class_of(const struct message *m, uint64_t len);

/* True if a body that starts with these bytes is a batch. One byte is enough. */
bool batch_frame_detect(struct span start);
void batch_frame_begin(struct buf *out);
/* Starts an item. The caller appends its len bytes. */
void batch_frame_item(struct buf *out, size_t len);
/* Returns the number of items, at least 1, or -EBADMSG. The items borrow from frame. */
int batch_frame_decode(struct span frame, struct span items[BATCH_ITEMS_MAX]);

#endif
