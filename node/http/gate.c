/* gate.c - checks the user, the host and the site of a request, and remembers refused users. */
#include "node/http/gate.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/base/text.h"
#include "common/host/loopback.h"
#include "common/transport/transport.h"
#include "node/http/authority.h"

#define REFUSED_MAX 256U /* one account may have 65,536 subordinate uids */
#define OVERFLOW_UID_DEFAULT 65534U

#define refuse(why, text, ...)                                                                     \
    err_set(why, false, "this cluster has no tokens, so it " text ". " TRANSPORT_PRIVATE_REMEDIES, \
            __VA_ARGS__)

struct gate {
    struct socket_owners *owners;
    uid_t uid;
    pthread_mutex_t lock; /* guards the rest */
    uid_t refused[REFUSED_MAX];
    unsigned n_refused;
};

/* Reads the next number of a file in /proc, which may be NULL. False: there is none. */
static bool read_number(FILE *f, uint64_t *out)
{
    char word[24];

    return f != NULL && fscanf(f, "%23s", word) == 1 &&
           text_number(span_str(word), UINT32_MAX, out);
}

/* The kernel reports each user whom this user namespace does not map as the overflow uid. */
static bool stands_for_others(uid_t uid)
{
    FILE *setting = fopen("/proc/sys/kernel/overflowuid", "re");
    FILE *map = fopen("/proc/self/uid_map", "re");
    uint64_t overflow, inside, outside, count, n_mapped = 0;

    if (!read_number(setting, &overflow))
        overflow = OVERFLOW_UID_DEFAULT;
    while (read_number(map, &inside) && read_number(map, &outside) && read_number(map, &count))
        n_mapped += count;
    if (setting != NULL)
        (void)fclose(setting);
    if (map != NULL)
        (void)fclose(map);
    return (overflow == uid || overflow == 0) && n_mapped < UINT32_MAX;
}

static int refuse_to_start(struct err *err, const char *cause)
{
    return err_set(err, -ENOSYS,
                   "this cluster has no tokens, so it serves only its own user, but it cannot tell "
                   "its clients' users: %s. " TRANSPORT_PRIVATE_REMEDIES,
                   cause);
}

int gate_open(struct gate **out, struct err *err)
{
    struct gate *g;
    int ret;

    if (stands_for_others(geteuid()))
        return refuse_to_start(err, "this user namespace gives its uid to all unmapped users");
    g = calloc(1, sizeof(*g));
    ret = g == NULL ? -ENOMEM : socket_owners_open(&g->owners);
    if (ret < 0)
        free(g);
    if (ret == -ENOSYS)
        return refuse_to_start(err, "this kernel or sandbox does not name a socket's owner");
    if (ret < 0)
        return err_set(err, ret, "cannot look up the owners of sockets: %s", strerror(-ret));
    g->uid = geteuid();
    pthread_mutex_init(&g->lock, NULL);
    *out = g;
    return 0;
}

void gate_close(struct gate *g)
{
    if (g == NULL)
        return;
    socket_owners_close(g->owners);
    pthread_mutex_destroy(&g->lock);
    free(g);
}

static void note_refused(struct gate *g, uid_t uid)
{
    unsigned i = 0;
    bool is_new;

    pthread_mutex_lock(&g->lock);
    while (i < g->n_refused && g->refused[i] != uid)
        i++;
    is_new = i == g->n_refused && i < REFUSED_MAX;
    if (is_new)
        g->refused[g->n_refused++] = uid;
    pthread_mutex_unlock(&g->lock);
    if (is_new)
        log_event(EVENT_USER_REFUSED,
                  "uid=%u reason=\"this cluster has no tokens, so it serves only uid %u and root\" "
                  "remedy=\"" TRANSPORT_PRIVATE_REMEDIES "\"",
                  uid, g->uid);
}

static bool admits_user(struct gate *g, const struct exchange *x, struct err *why)
{
    uid_t uid = 0;
    int err = exchange_peer_uid(x, g->owners, &uid);

    if (err < 0)
        return refuse(why, "serves only its own user, but cannot tell whose connection this is: %s",
                      err == -EREMOTE ? "it does not come from loopback" : strerror(-err));
    if (uid == g->uid || uid == 0)
        return true;
    note_refused(g, uid);
    return refuse(why, "serves only its own user and root, not uid %u", uid);
}

/* A proxy connects as its own user, whoever has called it. Returns the header that shows one. */
static const char *find_proxy(const struct exchange *x)
{
    static const char *const names[] = {"Forwarded", "Via", "X-Forwarded-For"};

    for (size_t i = 0; i < sizeof(names) / sizeof(*names); i++)
        if (exchange_header(x, names[i]) != NULL)
            return names[i];
    return NULL;
}

static bool header_is(const struct exchange *x, const char *name, const char *value)
{
    const char *given = exchange_header(x, name);

    return given != NULL && strcmp(given, value) == 0;
}

/*
 * True if a page of another origin uses the response as a script, an image or a frame, for which
 * it needs no CORS. A link that the user follows shows that page nothing.
 */
static bool is_embedded(const struct exchange *x)
{
    return exchange_header(x, "Sec-Fetch-Site") != NULL &&
           !header_is(x, "Sec-Fetch-Site", "same-origin") &&
           !header_is(x, "Sec-Fetch-Site", "none") && exchange_header(x, "Origin") == NULL &&
           !header_is(x, "Sec-Fetch-Dest", "document");
}

/* Without TLS, browsers send Sec-Fetch-Site only to loopback names. Elsewhere they must refuse. */
static bool forbid_embedding(struct exchange *x, struct err *why)
{
    struct response added = {0};
    int err;

    response_header(&added, "Cross-Origin-Resource-Policy", "same-origin");
    err = added.headers.err;
    exchange_add_headers(x, &added);
    response_fini(&added);
    return err == 0 || err_set(why, false, "out of memory");
}

bool gate_admits(struct gate *g, struct exchange *x, struct span host, bool is_own_host,
                 struct err *why)
{
    const char *proxy = find_proxy(x);

    if (!admits_user(g, x, why))
        return false;
    if (proxy != NULL)
        return refuse(why, "refuses requests from a proxy, which the header %s shows", proxy);
    if (is_embedded(x))
        return refuse(why, "refuses %s", "requests that a page of another site makes");
    if (host.len == 0 || host_is_loopback(host)) /* every browser sends a host */
        return true;
    /* Any site can make its own name resolve to loopback. */
    if (!is_own_host)
        return refuse(why, "serves only localhost and its own name, not the host %.200s",
                      log_quote(host.data, host.len));
    return forbid_embedding(x, why);
}

void gate_json(struct gate *g, struct json *j)
{
    field_begin(j, "refused_uids", '[');
    pthread_mutex_lock(&g->lock);
    for (unsigned i = 0; i < g->n_refused; i++)
        json_u64(j, g->refused[i]);
    pthread_mutex_unlock(&g->lock);
    json_end(j, ']');
}
