/*
 * streams.h - the streams of transport.h over HTTP: GET requests whose answers stay open. Part of
 * transport_http.c; nothing else uses it.
 */
#ifndef KVFS_COMMON_TRANSPORT_STREAMS_H
#define KVFS_COMMON_TRANSPORT_STREAMS_H

#include "common/transport/curl_loop.h"
#include "common/transport/transport.h"

struct streams {
    struct curl_loop *curl;
    struct list all;   /* stream_transfers */
    struct timer came; /* armed when bytes have come that data() has not seen yet */
};

void streams_init(struct streams *ss, struct curl_loop *curl);
/* 0 or -ENOMEM, as stream_open() of the transport. */
int streams_open(struct streams *ss, struct stream *s, const struct origin *origin);
void streams_close(struct streams *ss, struct stream *s);
/* Ends all streams with -ECANCELED. */
void streams_fini(struct streams *ss);

#endif
