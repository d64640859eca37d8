/*
 * kvbench: PUT or GET of 100-byte values at a kvnode, at etcd's JSON gateway, or in the S3 bucket
 * "bench", on loopback. At a kvnode also DELETE, and EXPIRE: a PUT with a ttl of a second.
 *
 * Each thread has one persistent connection. It uses a plain socket because the client shares its
 * processors with the servers. A value holds its key's number, which GET checks.
 * With $KVBENCH_TOKEN it speaks TLS, trusting any certificate, and sends that token.
 * With $KVBENCH_RECONNECT, each request gets a new connection.
 * With $KVBENCH_DIRECTORIES, PUT and GET at a kvnode spread the keys over so many directories.
 */
#include <arpa/inet.h>
#include <err.h>
#include <gnutls/gnutls.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "bench/load.h"
#include "bench/sign.h"

enum { TEXT_CAP = 256, MESSAGE_CAP = 4096 };

static uint16_t port;
static long n_keys, n_directories;
static bool writing, reconnects;
static char (*signatures)[SIGN_HEADERS_CAP]; /* by key; NULL unless it speaks S3 */
static char authorization[TEXT_CAP];         /* a header line, or empty */
static thread_local int connection;
static thread_local gnutls_session_t tls; /* NULL without a token */

static void start_tls(void)
{
    static thread_local gnutls_certificate_credentials_t credentials;

    if ((credentials == NULL && gnutls_certificate_allocate_credentials(&credentials) < 0) ||
        gnutls_init(&tls, GNUTLS_CLIENT | GNUTLS_NO_TICKETS) < 0 ||
        gnutls_set_default_priority(tls) < 0 ||
        gnutls_credentials_set(tls, GNUTLS_CRD_CERTIFICATE, credentials) < 0)
        errx(1, "cannot set up TLS");
    gnutls_transport_set_int(tls, connection);
    if (gnutls_handshake(tls) < 0)
        errx(1, "TLS handshake with port %d failed", port);
}

static ssize_t transmit(const char *data, size_t len)
{
    return tls ? gnutls_record_send(tls, data, len) : send(connection, data, len, MSG_NOSIGNAL);
}

static ssize_t receive(char *out, size_t cap)
{
    return tls ? gnutls_record_recv(tls, out, cap) : recv(connection, out, cap, 0);
}

static void open_connection(void)
{
    struct sockaddr_in addr = {
        .sin_family = AF_INET,
        .sin_port = htons(port),
        .sin_addr.s_addr = htonl(INADDR_LOOPBACK),
    };

    connection = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (connection < 0 || connect(connection, (struct sockaddr *)&addr, sizeof addr) != 0)
        err(1, "connect to port %d", port);
    if (authorization[0] != '\0')
        start_tls();
}

static void reconnect(void)
{
    if (tls)
        gnutls_deinit(tls);
    close(connection);
    open_connection();
}

/* The body of a response, or NULL while some of it is missing. */
static const char *complete_body(const char *response)
{
    static const char header[] = "\r\nContent-Length:";
    const char *body = strstr(response, "\r\n\r\n");
    const char *length = strcasestr(response, header);

    if (body == NULL)
        return NULL;
    body += 4;
    if (length != NULL)
        return strlen(body) >= strtoul(length + strlen(header), NULL, 10) ? body : NULL;
    if (strcasestr(response, "\r\nTransfer-Encoding: chunked") != NULL)
        return strstr(body, "\r\n\r\n") != NULL ? body : NULL;
    return body;
}

/* Sends a request; exits unless the response is a success whose body contains expected. */
static void call(const char *method, const char *path, const char *credentials, const char *content,
                 const char *expected)
{
    char message[MESSAGE_CAP];
    const char *body = NULL;
    ssize_t n = snprintf(message, sizeof message,
                         "%s %s HTTP/1.1\r\nHost: localhost\r\n%sContent-Length: %zu\r\n\r\n%s",
                         method, path, credentials, strlen(content), content);

    if (transmit(message, (size_t)n) != n)
        err(1, "%s %s", method, path);
    for (size_t len = 0; body == NULL; body = complete_body(message)) {
        n = receive(message + len, sizeof message - len - 1);
        if (n <= 0)
            errx(1, "%s %s: incomplete response", method, path);
        len += (size_t)n;
        message[len] = '\0';
    }
    if (strncmp(message, "HTTP/1.1 2", 10) != 0)
        errx(1, "%s %s: %.12s %s", method, path, message, body);
    if (strstr(body, expected) == NULL)
        errx(1, "%s %s: wrong value", method, path);
    if (reconnects)
        reconnect();
}

/* Visits every key once in n_keys steps, scattered: the stride is a prime above any n_keys. */
static long key_of(long index)
{
    return (long)(index * 2654435761LL % n_keys);
}

static void name_key(long key, char path[TEXT_CAP], char value[TEXT_CAP])
{
    if (n_directories > 0)
        (void)snprintf(path, TEXT_CAP, "/kv/%03ld/%09ld", key % n_directories, key);
    else
        (void)snprintf(path, TEXT_CAP, "/%s/%09ld", signatures != NULL ? "bench" : "kv", key);
    (void)snprintf(value, TEXT_CAP, "%0100ld", key);
}

/* Ahead of the timed part, which is to measure the server. */
static void sign_all(void)
{
    char path[TEXT_CAP], value[TEXT_CAP];

    signatures = calloc((size_t)n_keys, sizeof *signatures);
    if (signatures == NULL)
        err(1, "signatures");
    sign_setup();
    for (long key = 0; key < n_keys; key++) {
        name_key(key, path, value);
        sign_request(writing ? "PUT" : "GET", path, writing ? value : "", signatures[key]);
    }
}

static void op_http(long index)
{
    const char *credentials = signatures != NULL ? signatures[key_of(index)] : authorization;
    char path[TEXT_CAP], value[TEXT_CAP];

    name_key(key_of(index), path, value);
    if (writing)
        call("PUT", path, credentials, value, "");
    else
        call("GET", path, credentials, "", value);
}

static void op_delete(long index)
{
    char path[TEXT_CAP];

    (void)snprintf(path, sizeof path, "/kv/%09ld", key_of(index));
    call("DELETE", path, authorization, "", "");
}

static void op_expire(long index)
{
    char path[TEXT_CAP];

    (void)snprintf(path, sizeof path, "/kv/%09ld?ttl=1", key_of(index));
    call("PUT", path, authorization, "value", "");
}

/* Digits are valid base64: these keys decode to 9 bytes, and the values to 100. */
static void op_etcd(long index)
{
    char json[2 * TEXT_CAP], value[TEXT_CAP];
    long key = key_of(index);

    (void)snprintf(value, sizeof value, "%0132ldAA==", key);
    if (writing) {
        (void)snprintf(json, sizeof json, "{\"key\":\"%012ld\",\"value\":\"%s\"}", key, value);
        call("POST", "/v3/kv/put", "", json, "");
    } else {
        (void)snprintf(json, sizeof json, "{\"key\":\"%012ld\"}", key);
        call("POST", "/v3/kv/range", "", json, value);
    }
}

/* Whether arg is the first of its two allowed values. */
static bool choose(const char *arg, const char *first, const char *second)
{
    if (strcmp(arg, first) != 0 && strcmp(arg, second) != 0)
        errx(2, "'%s' is neither %s nor %s", arg, first, second);
    return strcmp(arg, first) == 0;
}

int main(int argc, char **argv)
{
    const char *token = getenv("KVBENCH_TOKEN");
    const char *directories = getenv("KVBENCH_DIRECTORIES");
    load_op *op;
    bool s3;

    if (token != NULL)
        (void)snprintf(authorization, sizeof authorization, "Authorization: Bearer %s\r\n", token);
    reconnects = getenv("KVBENCH_RECONNECT") != NULL;
    if (argc != 8)
        errx(2, "usage: kvbench kvnode|etcd|s3 PORT PUT|GET|DELETE|EXPIRE KEYS " LOAD_USAGE);
    port = (uint16_t)load_number(argv[2], UINT16_MAX);
    s3 = strcmp(argv[1], "s3") == 0;
    op = s3 || choose(argv[1], "kvnode", "etcd") ? op_http : op_etcd;
    if (op == op_http && !s3 && strcmp(argv[3], "DELETE") == 0)
        op = op_delete;
    else if (op == op_http && !s3 && strcmp(argv[3], "EXPIRE") == 0)
        op = op_expire;
    else
        writing = choose(argv[3], "PUT", "GET");
    n_keys = load_number(argv[4], 1000000000);
    if (directories != NULL)
        n_directories = load_number(directories, 1000);
    if (s3)
        sign_all();
    load_run(argv + 5, open_connection, op, NULL);
    return 0;
}
