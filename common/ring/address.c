/* address.c - checks and compares the addresses of nodes. */
#include "common/ring/address.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"

#define HOST_LEN_MAX 253U /* of a DNS name */

static int parse_port(const char *s, uint16_t *out, struct err *err)
{
    unsigned long port = 0;

    for (const char *p = s; *p != '\0'; p++) {
        if (!isdigit((unsigned char)*p))
            return err_set(err, -EINVAL, "port %s is not a number", s);
        if (port <= UINT16_MAX)
            port = port * 10 + (unsigned long)(*p - '0');
    }
    if (*s == '\0')
        return err_set(err, -EINVAL, "no port behind the ':'");
    if (port > UINT16_MAX)
        return err_set(err, -EINVAL, "port %s is above %u", s, UINT16_MAX);
    if (port == 0)
        return err_set(err, -EINVAL, "port %s is below 1", s);
    *out = (uint16_t)port;
    return 0;
}

static bool is_host_byte(char c)
{
    return isalnum((unsigned char)c) || c == '.' || c == '-' || c == '_';
}

/*
 * Accepts a DNS name or an IPv4 address. What looks like an IPv4 address must be a valid one,
 * because resolvers disagree on "1.2.3" and "010.0.0.1".
 */
static int check_host(const char *host, struct err *err)
{
    struct in_addr v4;

    if (host[0] == '\0')
        return err_set(err, -EINVAL, "no host before the ':'");
    if (strlen(host) > HOST_LEN_MAX)
        return err_set(err, -EINVAL, "host of %zu bytes is over %u", strlen(host), HOST_LEN_MAX);
    if (strchr(host, ':') != NULL && strspn(host, "0123456789abcdefABCDEF:.") == strlen(host))
        return err_set(err, -EINVAL, "an IPv6 address stands in brackets, as in [::1]:8081");
    for (const char *p = host; *p != '\0'; p++) {
        if (!is_host_byte(*p))
            return err_set(err, -EINVAL,
                           "host \"%s\" has a byte that is no letter, digit, '.', '-' or '_'",
                           host);
    }
    if (strspn(host, "0123456789.") == strlen(host) && inet_pton(AF_INET, host, &v4) != 1)
        return err_set(err, -EINVAL, "host %s is no IPv4 address", host);
    return 0;
}

/* Accepts an IPv6 address, perhaps with a zone ("fe80::1%eth0"). */
static int check_v6(const char *host, struct err *err)
{
    char addr[INET6_ADDRSTRLEN];
    size_t len = strcspn(host, "%"), zone_len = strlen(host) - len;
    struct in6_addr v6;

    for (const char *p = host + len; *p != '\0'; p++) {
        if (p != host + len && !is_host_byte(*p))
            return err_set(
                err, -EINVAL,
                "host [%s] has a zone with a byte that is no letter, digit, '.', '-' or '_'", host);
    }
    if (len < sizeof(addr)) {
        memcpy(addr, host, len);
        addr[len] = '\0';
        if (inet_pton(AF_INET6, addr, &v6) == 1 && zone_len != 1 && zone_len <= HOST_LEN_MAX)
            return 0;
    }
    return err_set(err, -EINVAL, "host [%s] is no IPv6 address", host);
}

int config_check_host(const char *host, struct err *err)
{
    return strchr(host, ':') != NULL ? check_v6(host, err) : check_host(host, err);
}

int config_split_addr(const char *addr, char **host, uint16_t *port, struct err *err)
{
    const char *colon = strrchr(addr, ':');
    bool bracketed = addr[0] == '[';
    uint16_t port_found = 0;
    char *copy;
    int e;

    if (strstr(addr, "://") != NULL)
        return err_set(err, -EINVAL, "%s is a URL: write HOST:PORT, without \"%.*s://\"", addr,
                       (int)strcspn(addr, ":"), addr);
    if (bracketed) {
        const char *end = strchr(addr, ']');

        if (end == NULL || end[1] != ':')
            return err_set(err, -EINVAL, "%s is not [IPV6]:PORT", addr);
        colon = end + 1;
    } else if (colon == NULL) {
        return err_set(err, -EINVAL, "%s is not HOST:PORT", addr);
    }
    copy = bracketed ? strndup(addr + 1, (size_t)(colon - addr) - 2)
                     : strndup(addr, (size_t)(colon - addr));
    if (copy == NULL)
        return -ENOMEM;
    e = bracketed ? check_v6(copy, err) : check_host(copy, err);
    if (e == 0)
        e = parse_port(colon + 1, &port_found, err);
    if (e < 0) {
        free(copy);
        return e;
    }
    *host = copy;
    *port = port_found;
    return 0;
}

uint64_t address_hash(const char *host, uint16_t port)
{
    char shortest[INET6_ADDRSTRLEN], name[ADDRESS_LEN_MAX];
    struct in6_addr v6;

    if (inet_pton(AF_INET6, host, &v6) == 1 &&
        inet_ntop(AF_INET6, &v6, shortest, sizeof(shortest)) != NULL)
        host = shortest;
    (void)snprintf(name, sizeof(name), "%s %u", host, port);
    for (char *p = name; *p != '\0'; p++)
        *p = (char)tolower((unsigned char)*p);
    return hash_xxh3(span_str(name));
}
