/* hosts.c - compares the hosts within each replica set. */
#include "common/status/hosts.h"

#include <errno.h>
#include <netdb.h>
#include <unistd.h>

#include "common/host/loopback.h"
#include "common/ring/address.h"

bool hosts_are_same(const char *a, const char *b)
{
    return address_hash(a, 0) == address_hash(b, 0) ||
           (host_is_loopback(span_str(a)) && host_is_loopback(span_str(b)));
}

/* True if the host resolves, and none of its addresses belongs to this machine. */
static bool is_remote(const char *host)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found;
    bool remote = true;

    if (getaddrinfo(host, NULL, &hints, &found) != 0)
        return false;
    for (const struct addrinfo *a = found; a != NULL && remote; a = a->ai_next) {
        int fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);

        if (fd >= 0) {
            remote = bind(fd, a->ai_addr, a->ai_addrlen) < 0 && errno == EADDRNOTAVAIL;
            close(fd);
        }
    }
    freeaddrinfo(found);
    return remote;
}

const struct member *hosts_find_unreachable(const struct layout *l, unsigned node)
{
    for (unsigned i = 0; i < l->n_nodes; i++)
        if (layout_is_member(l, i) && host_is_loopback(span_str(l->nodes[i].host)))
            return is_remote(l->nodes[node].host) ? &l->nodes[i] : NULL;
    return NULL;
}

static bool needs_several(const struct ring *ring, const bool *on_host)
{
    unsigned n_replicas = ring_n_replicas(ring);

    for (uint32_t set = 0; set < ring_n_sets(ring); set++) {
        unsigned n = 0;

        for (unsigned i = 0; i < n_replicas; i++)
            n += on_host[ring_set(ring, set)[i]];
        if (n > 1 && n_replicas - n < ring_majority(ring))
            return true;
    }
    return false;
}

bool hosts_find_risk(const struct layout *l, struct err *why)
{
    const struct ring *ring = l->target != NULL ? l->target : l->ring;
    bool seen[LAYOUT_NODES_MAX] = {0};
    struct err names = {0};

    for (unsigned first = 0; first < l->n_nodes; first++) {
        const char *host = l->nodes[first].host;
        bool on_host[LAYOUT_NODES_MAX] = {0};
        unsigned n = 0;

        if (seen[first] || !ring_has(ring, first))
            continue;
        for (unsigned i = first; i < l->n_nodes; i++) {
            on_host[i] = ring_has(ring, i) && hosts_are_same(host, l->nodes[i].host);
            seen[i] |= on_host[i];
            n += on_host[i];
        }
        if (n > 1 && n < ring_n_members(ring) && needs_several(ring, on_host))
            err_set(&names, 0, "%s%s%s", names.msg, names.msg[0] != '\0' ? " or " : "", host);
    }
    if (names.msg[0] == '\0')
        return false;
    err_set(why, 0, "some keys have several replicas on the same host, and no quorum without %s",
            names.msg);
    return true;
}
