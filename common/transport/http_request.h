/* http_request.h - one blocking request to a node's HTTP API, for command-line tools. */
#ifndef KVFS_COMMON_TRANSPORT_HTTP_REQUEST_H
#define KVFS_COMMON_TRANSPORT_HTTP_REQUEST_H

#include "common/transport/credentials.h"

struct http_request {
    const char *method;
    const char *target; /* path and query, already escaped */
    struct span json;   /* the body; may be empty */
    uint32_t timeout_ms;
    int *tls_error; /* if not NULL, set to why TLS failed, as for transport_strerror(); or to 0 */
    const char *authorization; /* a header line in place of that of the credentials, or NULL */
};

/*
 * Appends the response body to *body and returns the HTTP status. Without a response it returns
 * -EHOSTDOWN or -ENOMEM, with the reason in err. Any thread, after transport_http_setup().
 * It first waits for resolver_first_lookup() of the host, which timeout_ms does not include.
 */
int http_request(const char *addr, const struct credentials *credentials,
                 const struct http_request *request, struct buf *body, struct err *err);

#endif
