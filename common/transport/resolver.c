/*
 * resolver.c - runs getaddrinfo() on at most one thread per name. The call cannot be interrupted
 * and must not delay a shutdown, so the threads are detached and cache entries are never freed.
 */
#include "common/transport/resolver.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/base/clock.h"
#include "common/base/thread.h"

#define SECOND_US UINT64_C(1000000)
#define RETRY_US SECOND_US /* the shortest pause between two lookups of a name */

enum lookup_state { LOOKUP_NONE, LOOKUP_RUNNING, LOOKUP_SUCCEEDED, LOOKUP_FAILED };

struct host {
    struct host *next;
    enum lookup_state state;
    uint64_t ended_us; /* of the last lookup */
    uint64_t added_us;
    struct first_lookup first;
    struct host_addresses addresses;
    char name[]; /* immutable */
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards all hosts; innermost */
static struct host *hosts;

/* Writes as many addresses as fit, in the system's order of preference. */
static void format_addresses(const struct addrinfo *all, char *text, size_t cap)
{
    char ip[INET6_ADDRSTRLEN];
    size_t len = 0;

    for (const struct addrinfo *a = all; a != NULL; a = a->ai_next) {
        bool v6 = a->ai_family == AF_INET6;

        if (len + sizeof(ip) + strlen(",[]") > cap)
            break;
        /* libcurl has no syntax for an address with a zone. */
        if (getnameinfo(a->ai_addr, a->ai_addrlen, ip, sizeof(ip), NULL, 0, NI_NUMERICHOST) != 0 ||
            strchr(ip, '%') != NULL)
            continue;
        len += (size_t)snprintf(text + len, cap - len, "%s%s%s%s", len > 0 ? "," : "",
                                v6 ? "[" : "", ip, v6 ? "]" : "");
    }
}

static void *lookup_main(void *arg)
{
    struct host *host = arg;
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *all = NULL;
    struct host_addresses found = {0};
    int status;

    (void)pthread_setname_np(pthread_self(), "resolver");
    status = getaddrinfo(host->name, NULL, &hints, &all);
    if (status == 0) {
        format_addresses(all, found.text, sizeof(found.text));
        freeaddrinfo(all);
    }
    pthread_mutex_lock(&lock);
    /* An outage of the name server leaves the last addresses in use. */
    if ((status == 0 || status == EAI_NONAME) && strcmp(found.text, host->addresses.text) != 0) {
        found.generation = host->addresses.generation + 1;
        host->addresses = found;
    }
    host->state = status == 0 ? LOOKUP_SUCCEEDED : LOOKUP_FAILED;
    host->ended_us = clock_now_us();
    if (host->first.state == NAME_PENDING)
        host->first = (struct first_lookup){status == 0 ? NAME_RESOLVED : NAME_FAILED,
                                            host->ended_us - host->added_us, host->ended_us};
    pthread_mutex_unlock(&lock);
    return NULL;
}

static bool is_due_locked(const struct host *host, uint64_t fresh_us)
{
    bool trusted = host->state == LOOKUP_SUCCEEDED && host->ended_us >= fresh_us;
    uint64_t max_age_us = trusted ? RESOLVER_MAX_AGE_S * SECOND_US : RETRY_US;

    if (host->state == LOOKUP_RUNNING)
        return false;
    return host->state == LOOKUP_NONE || clock_now_us() - host->ended_us >= max_age_us;
}

static void start_locked(struct host *host)
{
    pthread_t thread;

    if (thread_start_masked(&thread, lookup_main, host) == 0) {
        host->state = LOOKUP_RUNNING;
        pthread_detach(thread);
    }
}

bool resolver_poll(struct host *host, uint64_t fresh_us, uint64_t generation,
                   struct host_addresses *out)
{
    bool newer;

    pthread_mutex_lock(&lock);
    if (is_due_locked(host, fresh_us))
        start_locked(host);
    newer = host->addresses.generation > generation;
    if (newer)
        *out = host->addresses;
    pthread_mutex_unlock(&lock);
    return newer;
}

static struct host *find_or_add_locked(const char *name)
{
    size_t size = strlen(name) + 1;
    struct host *host;

    for (host = hosts; host != NULL; host = host->next)
        if (strcmp(host->name, name) == 0)
            return host;
    host = calloc(1, sizeof(*host) + size);
    if (host == NULL)
        return NULL;
    memcpy(host->name, name, size);
    host->added_us = clock_now_us();
    host->next = hosts;
    hosts = host;
    return host;
}

static bool needs_lookup(const char *name)
{
    struct in_addr v4;

    return strchr(name, ':') == NULL && inet_pton(AF_INET, name, &v4) != 1 &&
           strcasecmp(name, "localhost") != 0;
}

int resolver_host(const char *name, struct host **out)
{
    struct host *host = NULL;

    if (needs_lookup(name)) {
        pthread_mutex_lock(&lock);
        host = find_or_add_locked(name);
        pthread_mutex_unlock(&lock);
        if (host == NULL)
            return -ENOMEM;
    }
    *out = host;
    return 0;
}

struct first_lookup resolver_first_lookup(const char *name)
{
    struct first_lookup first;
    struct host *host;

    if (resolver_host(name, &host) < 0)
        return (struct first_lookup){.state = NAME_FAILED};
    if (host == NULL)
        return (struct first_lookup){.state = NAME_RESOLVED};
    pthread_mutex_lock(&lock);
    if (host->state == LOOKUP_NONE)
        start_locked(host);
    first = host->first;
    if (first.state == NAME_PENDING) {
        first.took_us = clock_now_us() - host->added_us;
        if (first.took_us >= RESOLVER_PATIENCE_US)
            first.state = NAME_FAILED;
    }
    pthread_mutex_unlock(&lock);
    return first;
}
