/* http_request.c - one blocking request to a node's HTTP API, on a connection of its own. */
#include "common/transport/http_request.h"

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

int http_request(const char *addr, const struct credentials *credentials,
                 const struct http_request *request, struct buf *body, struct err *err)
{
    struct curl_slist *headers = curl_slist_append(NULL, "Content-Type: application/json");
    CURL *easy = curl_easy_init();
    const struct credential_set *set = credentials_get(credentials);
    char reason[CURL_ERROR_SIZE] = "";
    int status;

    if (headers == NULL || easy == NULL ||
        (set->authorization != NULL && curl_slist_append(headers, set->authorization) == NULL) ||
        curl_set_url(easy, set, addr, request->target) != CURLE_OK ||
        prepare(easy, request, headers, body) != CURLE_OK)
        status = err_set(err, -ENOMEM, "out of memory");
    else
        status = perform(easy, request->tls_error, reason, err);
    curl_easy_cleanup(easy);
    curl_slist_free_all(headers);
    return status;
}
