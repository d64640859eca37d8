/* api.c - requests through libcurl. A multi handle lets the stop signal end a waiting one. */
#include "csi/kube/api.h"

#include <ctype.h>
#include <curl/curl.h>
#include <errno.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/minmax.h"
#include "common/proto/version.h"
#include "common/text/saved.h"
#include "common/transport/resolver.h"

#define TIMEOUT_S 30L
#define CONNECT_TIMEOUT_S 10L
#define KEEPALIVE_S 5L
#define POLL_MS 60000
#define RETRY_AFTER_MAX_S 300U
#define RESPONSE_MIB_MAX 256U
#define BEARER_LEN_MAX 16384U

struct kube {
    struct kube_opts opts;
    CURLM *multi; /* keeps the connection between requests */
};

struct exchange {
    const struct kube_request *request;
    CURL *easy;
    struct curl_slist *headers, *addresses;
    char *body;
    struct buf response;
    int err; /* of receive() */
    struct err *why;
    char curl_error[CURL_ERROR_SIZE];
};

/* A service account's token is longer than token_file_read() allows. */
static int read_bearer(const char *path, char out[BEARER_LEN_MAX + 1], struct err *why)
{
    FILE *file = fopen(path, "re");
    size_t len = file != NULL ? fread(out, 1, BEARER_LEN_MAX + 1, file) : 0;
    int code = file == NULL || ferror(file) ? errno : 0;
    bool is_valid = len <= BEARER_LEN_MAX;
    struct span token;

    if (file != NULL)
        (void)fclose(file);
    if (code != 0) /* not -ENOENT, which would say that an object is gone */
        return err_set(why, -EIO, "token file %s: %s", path, strerror(code));
    token = saved_trim(span_of(out, len));
    len = token.len;
    memmove(out, token.data, len);
    for (size_t i = 0; i < len; i++)
        is_valid = is_valid && isgraph((unsigned char)out[i]);
    if (!is_valid || len == 0)
        return err_set(why, -EINVAL, "token file %s: expected one token of at most %u characters",
                       path, BEARER_LEN_MAX);
    out[len] = '\0';
    return 0;
}

int kube_new(const struct kube_opts *opts, struct kube **out, struct err *why)
{
    char bearer[BEARER_LEN_MAX + 1];
    int err = read_bearer(opts->token_file, bearer, why);
    struct kube *k;

    if (err < 0)
        return err;
    if (access(opts->ca_file, R_OK) < 0)
        return err_set(why, -EIO, "CA file %s: %s", opts->ca_file, strerror(errno));
    k = malloc(sizeof(*k));
    if (k == NULL)
        return -ENOMEM;
    *k = (struct kube){*opts, curl_multi_init()};
    if (k->multi == NULL) {
        free(k);
        return -ENOMEM;
    }
    *out = k;
    return 0;
}

void kube_free(struct kube *k)
{
    if (k != NULL)
        curl_multi_cleanup(k->multi);
    free(k);
}

static long status_of(const struct exchange *x)
{
    long status = 0;

    (void)curl_easy_getinfo(x->easy, CURLINFO_RESPONSE_CODE, &status);
    return status;
}

static size_t receive(char *data, size_t size, size_t n, void *arg)
{
    struct exchange *x = arg;
    struct span piece = span_of(data, size * n);

    if (x->request->stream != NULL && status_of(x) / 100 == 2) {
        x->err = x->request->stream(x->request->arg, piece, x->why);
    } else if (x->response.len + piece.len > RESPONSE_MIB_MAX << 20) {
        x->err = err_set(x->why, -EMSGSIZE, "the response exceeds %u MiB", RESPONSE_MIB_MAX);
    } else {
        buf_add_span(&x->response, piece);
        x->err = x->response.err;
    }
    return x->err < 0 ? 0 : piece.len;
}

/*
 * A lookup that outlasts the connect timeout fails one request, but the resolver finishes it for
 * the next. Without cached addresses, curl looks the name up itself.
 */
static void set_addresses(struct exchange *x, const char *server)
{
    char *name = NULL, *port = NULL, *entry;
    struct host_addresses found;
    struct host *host = NULL;
    CURLU *url = curl_url();

    if (url != NULL && curl_url_set(url, CURLUPART_URL, server, 0) == CURLUE_OK &&
        curl_url_get(url, CURLUPART_HOST, &name, 0) == CURLUE_OK &&
        curl_url_get(url, CURLUPART_PORT, &port, CURLU_DEFAULT_PORT) == CURLUE_OK)
        (void)resolver_host(name, &host);
    /* The + lets the entry expire in curl's own cache. */
    if (host != NULL && resolver_poll(host, 0, 0, &found) && found.text[0] != '\0' &&
        asprintf(&entry, "+%s:%s:%s", name, port, found.text) >= 0) {
        x->addresses = curl_slist_append(NULL, entry);
        (void)curl_easy_setopt(x->easy, CURLOPT_RESOLVE, x->addresses);
        free(entry);
    }
    curl_free(name);
    curl_free(port);
    curl_url_cleanup(url);
}

static int set_url(struct exchange *x, const char *server)
{
    struct buf url = {0};
    int err;

    buf_add_str(&url, server);
    while (url.len > 0 && url.data[url.len - 1] == '/')
        url.len--;
    buf_add_span(&url, x->request->target);
    buf_u8(&url, 0);
    err = url.err < 0 || curl_easy_setopt(x->easy, CURLOPT_URL, url.data) ? -ENOMEM : 0;
    buf_fini(&url);
    return err;
}

static int set_body(struct exchange *x)
{
    bool is_patch = strcmp(x->request->method, "PATCH") == 0;

    x->body = json_dumps(x->request->body, JSON_COMPACT);
    x->headers = curl_slist_append(NULL, is_patch ? "Content-Type: application/merge-patch+json"
                                                  : "Content-Type: application/json");
    if (x->body == NULL || x->headers == NULL ||
        curl_easy_setopt(x->easy, CURLOPT_HTTPHEADER, x->headers) ||
        curl_easy_setopt(x->easy, CURLOPT_POSTFIELDS, x->body))
        return -ENOMEM;
    return 0;
}

/* The token goes only to a server that the given CA has signed: no proxy, redirect or other CA. */
static int prepare(const struct kube *k, struct exchange *x)
{
    long timeout_s = x->request->timeout_s != 0 ? (long)x->request->timeout_s : TIMEOUT_S;
    char bearer[BEARER_LEN_MAX + 1];
    int err = read_bearer(k->opts.token_file, bearer, x->why);
    CURL *e = x->easy;

    if (err < 0)
        return err;
    (void)curl_easy_setopt(e, CURLOPT_CAPATH, NULL); /* some TLS libraries have none */
    if (curl_easy_setopt(e, CURLOPT_CAINFO, k->opts.ca_file) ||
        curl_easy_setopt(e, CURLOPT_PROTOCOLS_STR, "https") ||
        curl_easy_setopt(e, CURLOPT_PROXY, "") || curl_easy_setopt(e, CURLOPT_PATH_AS_IS, 1L) ||
        curl_easy_setopt(e, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1) ||
        curl_easy_setopt(e, CURLOPT_HTTPAUTH, CURLAUTH_BEARER) ||
        curl_easy_setopt(e, CURLOPT_XOAUTH2_BEARER, bearer) ||
        curl_easy_setopt(e, CURLOPT_USERAGENT, "kvfs-csi-provisioner/" KVFS_VERSION) ||
        curl_easy_setopt(e, CURLOPT_CUSTOMREQUEST, x->request->method) ||
        curl_easy_setopt(e, CURLOPT_NOSIGNAL, 1L) ||
        curl_easy_setopt(e, CURLOPT_TIMEOUT, timeout_s) ||
        curl_easy_setopt(e, CURLOPT_CONNECTTIMEOUT, CONNECT_TIMEOUT_S) ||
        curl_easy_setopt(e, CURLOPT_TCP_KEEPALIVE, 1L) ||
        curl_easy_setopt(e, CURLOPT_TCP_KEEPIDLE, KEEPALIVE_S) ||
        curl_easy_setopt(e, CURLOPT_TCP_KEEPINTVL, KEEPALIVE_S) ||
        curl_easy_setopt(e, CURLOPT_ERRORBUFFER, x->curl_error) ||
        curl_easy_setopt(e, CURLOPT_WRITEFUNCTION, receive) ||
        curl_easy_setopt(e, CURLOPT_WRITEDATA, x))
        return err_set(x->why, -EIO, "libcurl refuses an option");
    set_addresses(x, k->opts.server);
    err = set_url(x, k->opts.server);
    return err == 0 && x->request->body != NULL ? set_body(x) : err;
}

static int await_response(struct kube *k, struct exchange *x)
{
    struct curl_waitfd stop = {.fd = k->opts.stop_fd, .events = CURL_WAIT_POLLIN};
    const CURLMsg *done = NULL;
    int n;

    while (done == NULL) {
        CURLMcode code = curl_multi_poll(k->multi, &stop, 1, POLL_MS, NULL);

        if (stop.revents != 0)
            return -EINTR;
        if (code == CURLM_OK)
            code = curl_multi_perform(k->multi, &n);
        if (code != CURLM_OK)
            return err_set(x->why, -EIO, "%s", curl_multi_strerror(code));
        done = curl_multi_info_read(k->multi, &n);
    }
    if (x->err < 0 || done->data.result == CURLE_OK)
        return x->err;
    return err_set(x->why, -ENOTCONN, "%s",
                   x->curl_error[0] != '\0' ? x->curl_error
                                            : curl_easy_strerror(done->data.result));
}

/* With other statuses, Retry-After concerns one object, and must not delay the others. */
static void note_overload(const struct kube *k, const struct exchange *x)
{
    uint64_t known_us = *k->opts.resume_us, resume_us;
    curl_off_t seconds = 0;

    (void)curl_easy_getinfo(x->easy, CURLINFO_RETRY_AFTER, &seconds);
    if (seconds <= 0 || (status_of(x) != 429 && status_of(x) != 503))
        return;
    resume_us = clock_now_us() + min_u64((uint64_t)seconds, RETRY_AFTER_MAX_S) * 1000000;
    while (known_us < resume_us &&
           !atomic_compare_exchange_weak(k->opts.resume_us, &known_us, resume_us))
        continue;
}

static int await_resumption(const struct kube *k)
{
    struct pollfd stop = {.fd = k->opts.stop_fd, .events = POLLIN};

    for (uint64_t now_us; (now_us = clock_now_us()) < *k->opts.resume_us;) {
        if (poll(&stop, 1, (int)((*k->opts.resume_us - now_us) / 1000) + 1) > 0)
            return -EINTR;
    }
    return 0;
}

static int explain_refusal(struct exchange *x)
{
    long status = status_of(x);
    json_t *body = NULL;
    int err = -EREMOTEIO;

    (void)kube_parse(x->response.data, x->response.len, &body, NULL);
    /* A path that the server does not serve is also "NotFound", but names no object. */
    if (status == 404 && kube_is(body, "reason", "NotFound") && !kube_is(body, "details.name", ""))
        err = -ENOENT;
    else if (status == 409 || status == 410)
        err = kube_is(body, "reason", "AlreadyExists") ? -EEXIST : -ESTALE;
    err_set(x->why, err, "status %ld%s%s", status, body != NULL ? ": " : "",
            kube_text(body, "message"));
    json_decref(body);
    return err;
}

int kube_request(struct kube *k, const struct kube_request *request, json_t **out, struct err *why)
{
    struct err cause = {{0}};
    struct exchange x = {.request = request, .easy = curl_easy_init(), .why = &cause};
    int err = x.easy != NULL ? await_resumption(k) : -ENOMEM;

    if (err == 0)
        err = prepare(k, &x);
    if (err == 0) {
        err = curl_multi_add_handle(k->multi, x.easy) == CURLM_OK ? await_response(k, &x) : -ENOMEM;
        (void)curl_multi_remove_handle(k->multi, x.easy);
    }
    if (err == 0 && status_of(&x) / 100 != 2) {
        note_overload(k, &x);
        err = explain_refusal(&x);
    }
    if (err == 0 && out != NULL)
        err = kube_parse(x.response.data, x.response.len, out, &cause);
    if (err < 0)
        err_set(why, err, "Kubernetes API: %s", cause.msg[0] != '\0' ? cause.msg : strerror(-err));
    curl_easy_cleanup(x.easy);
    curl_slist_free_all(x.headers);
    curl_slist_free_all(x.addresses);
    free(x.body);
    buf_fini(&x.response);
    return err;
}
