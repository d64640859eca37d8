/*
 * floorbench: the unit costs that kvfs cannot avoid, without any of its code.
 *
 *   curl PORT  a POST of 100 bytes from libcurl to a libmicrohttpd thread of this process
 *   serve PORT that server alone, for kvbench PUT
 *   sync DIR   an append and fdatasync, to a preallocated log for each thread, as RocksDB does
 *   fuse FILE  dup and close: one FUSE_FLUSH
 */
#include <curl/curl.h>
#include <err.h>
#include <fcntl.h>
#include <limits.h>
#include <microhttpd.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "bench/load.h"

enum { BODY_LEN = 100, LOG_RECORD_LEN = 500, LOG_LEN = 16 << 20 };

static const char *target;
static char bytes[LOG_RECORD_LEN];
static thread_local CURL *easy;
static thread_local int fd;

static enum MHD_Result on_request(void *response, struct MHD_Connection *connection,
                                  const char *url, const char *method, const char *version,
                                  const char *data, size_t *data_len, void **begun)
{
    (void)url, (void)method, (void)version, (void)data;
    if (*begun != NULL && *data_len == 0)
        return MHD_queue_response(connection, MHD_HTTP_OK, response);
    *begun = connection;
    *data_len = 0;
    return MHD_YES;
}

static void start_server(void)
{
    struct sockaddr_in addr = {
        .sin_family = AF_INET,
        .sin_port = htons((uint16_t)load_number(target, UINT16_MAX)),
        .sin_addr.s_addr = htonl(INADDR_LOOPBACK),
    };
    struct MHD_Response *response =
        MHD_create_response_from_buffer(BODY_LEN, bytes, MHD_RESPMEM_PERSISTENT);

    if (MHD_start_daemon(MHD_USE_EPOLL_INTERNAL_THREAD, 0, NULL, NULL, on_request, response,
                         MHD_OPTION_SOCK_ADDR, &addr, MHD_OPTION_END) == NULL)
        errx(1, "cannot listen on port %s", target);
}

static size_t discard(const char *data, size_t size, size_t n, void *arg)
{
    (void)data, (void)arg;
    return size * n;
}

static void open_curl(void)
{
    easy = curl_easy_init();
    curl_easy_setopt(easy, CURLOPT_URL, "http://127.0.0.1/");
    curl_easy_setopt(easy, CURLOPT_PORT, load_number(target, UINT16_MAX));
    curl_easy_setopt(easy, CURLOPT_PROXY, "");
    curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(easy, CURLOPT_POSTFIELDS, bytes);
    curl_easy_setopt(easy, CURLOPT_POSTFIELDSIZE, (long)BODY_LEN);
    curl_easy_setopt(easy, CURLOPT_WRITEFUNCTION, discard);
}

static void op_curl(long index)
{
    CURLcode code = curl_easy_perform(easy);

    if (code != CURLE_OK)
        errx(1, "request %ld: %s", index, curl_easy_strerror(code));
}

static void open_log(void)
{
    char path[PATH_MAX];

    (void)snprintf(path, sizeof path, "%s/log-XXXXXX", target);
    fd = mkostemp(path, O_CLOEXEC);
    if (fd < 0)
        err(1, "%s", target);
    (void)!fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, LOG_LEN); /* optional, as in RocksDB */
}

static void op_sync(long index)
{
    if (write(fd, bytes, sizeof bytes) != sizeof bytes || fdatasync(fd) != 0)
        err(1, "append %ld", index);
}

static void open_file(void)
{
    fd = open(target, O_RDWR | O_CLOEXEC);
    if (fd < 0)
        err(1, "%s", target);
}

static void op_flush(long index)
{
    if (close(dup(fd)) != 0)
        err(1, "flush %ld", index);
}

int main(int argc, char **argv)
{
    memset(bytes, 'x', sizeof bytes);
    target = argc > 2 ? argv[2] : "";
    if (argc == 3 && strcmp(argv[1], "serve") == 0) {
        start_server();
        pause();
    } else if (argc == 6 && strcmp(argv[1], "curl") == 0) {
        start_server();
        load_run(argv + 3, open_curl, op_curl, NULL);
    } else if (argc == 6 && strcmp(argv[1], "sync") == 0) {
        load_run(argv + 3, open_log, op_sync, NULL);
    } else if (argc == 6 && strcmp(argv[1], "fuse") == 0) {
        load_run(argv + 3, open_file, op_flush, NULL);
    } else {
        errx(2, "usage: floorbench serve PORT | {curl PORT|sync DIR|fuse FILE} " LOAD_USAGE);
    }
    return 0;
}
