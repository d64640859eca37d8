/* http_request.c - one blocking request to a node's HTTP API, on a connection of its own. */
#include "common/transport/http_request.h"

#include <poll.h>
#include <stdlib.h>

#include "common/base/clock.h"
#include "common/ring/address.h"
#include "common/transport/curl_loop.h"

#define RESPONSE_LEN_MAX (16u << 20)
#define CONNECT_TIMEOUT_MS 3000L

static size_t on_body(char *data, size_t size, size_t n, void *arg)
{
    struct buf *body = arg;

    buf_add(body, data, size * n);
    return body->err == 0 && body->len <= RESPONSE_LEN_MAX ? size * n : 0;
}

static CURLcode prepare(CURL *easy, const struct http_request *request, struct curl_slist *headers,
                        struct buf *body)
{
    CURLcode code = CURLE_OK;

    code |= curl_easy_setopt(easy, CURLOPT_HTTPHEADER, headers);
    code |= curl_easy_setopt(easy, CURLOPT_NOPROXY, "*");
    code |= curl_easy_setopt(easy, CURLOPT_PATH_AS_IS, 1L);
    code |= curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
    code |= curl_easy_setopt(easy, CURLOPT_QUICK_EXIT, 1L);
    code |= curl_easy_setopt(easy, CURLOPT_CONNECTTIMEOUT_MS, CONNECT_TIMEOUT_MS);
    code |= curl_easy_setopt(easy, CURLOPT_TIMEOUT_MS, (long)request->timeout_ms);
    code |= curl_easy_setopt(easy, CURLOPT_CUSTOMREQUEST, request->method);
    code |= curl_easy_setopt(easy, CURLOPT_WRITEFUNCTION, on_body);
    code |= curl_easy_setopt(easy, CURLOPT_WRITEDATA, body);
    if (request->json.len > 0) {
        code |= curl_easy_setopt(easy, CURLOPT_POSTFIELDSIZE, (long)request->json.len);
        code |= curl_easy_setopt(easy, CURLOPT_POSTFIELDS, (const char *)request->json.data);
    }
    return code;
}

static int perform(CURL *easy, int *tls_error, char reason[CURL_ERROR_SIZE], struct err *err)
{
    long status = 0, os_error = 0;
    CURLcode code;

    curl_easy_setopt(easy, CURLOPT_ERRORBUFFER, reason);
    code = curl_easy_perform(easy);
    curl_easy_getinfo(easy, CURLINFO_OS_ERRNO, &os_error);
    if (tls_error != NULL)
        *tls_error = curl_tls_error(easy, code);
    if (code == CURLE_COULDNT_CONNECT && os_error > 0)
        return err_set(err, -EHOSTDOWN, "%s", strerror((int)os_error));
    if (curl_tls_error(easy, code) < 0)
        return err_set(err, -EHOSTDOWN, "%s", transport_strerror(curl_tls_error(easy, code)));
    if (code != CURLE_OK)
        return err_set(err, -EHOSTDOWN, "%s", reason[0] ? reason : curl_easy_strerror(code));
    curl_easy_getinfo(easy, CURLINFO_RESPONSE_CODE, &status);
    return (int)status;
}

/* Waits for the first lookup of the host, which curl would count towards its timeouts. */
static int locate(const char *addr, struct origin *origin, struct err *err)
{
    char *host;
    uint16_t port;
    int rc = config_split_addr(addr, &host, &port, err);

    if (rc < 0)
        return rc == -EINVAL ? -EHOSTDOWN : rc;
    while (resolver_first_lookup(host).state == NAME_PENDING)
        (void)poll(NULL, 0, RESOLVER_POLL_MS);
    rc = origin_init(origin, &(struct member){.host = host, .port = port});
    free(host);
    return rc < 0 ? err_set(err, rc, "out of memory") : 0;
}

int http_request(const char *addr, const struct credentials *credentials,
                 const struct http_request *request, struct buf *body, struct err *err)
{
    struct curl_slist *headers = curl_slist_append(NULL, "Content-Type: application/json");
    CURL *easy = curl_easy_init();
    const struct credential_set *set = credentials_get(credentials);
    const char *authorization =
        request->authorization != NULL ? request->authorization : set->authorization;
    char reason[CURL_ERROR_SIZE] = "";
    struct transfer transfer = {0};
    struct origin origin = {0};
    int status = locate(addr, &origin, err);

    if (status < 0)
        goto out;
    /* Each request refreshes the cache for later ones, in case the node gets a new address. */
    if (headers == NULL || easy == NULL ||
        curl_loop_resolve(easy, &transfer, &origin, clock_now_us()) != CURLE_OK ||
        (authorization != NULL && curl_slist_append(headers, authorization) == NULL) ||
        (set->label != NULL && curl_slist_append(headers, set->label) == NULL) ||
        curl_set_url(easy, set, addr, request->target) != CURLE_OK ||
        prepare(easy, request, headers, body) != CURLE_OK)
        status = err_set(err, -ENOMEM, "out of memory");
    else
        status = perform(easy, request->tls_error, reason, err);
out:
    curl_easy_cleanup(easy);
    transfer_fini(&transfer);
    origin_fini(&origin);
    curl_slist_free_all(headers);
    return status;
}
