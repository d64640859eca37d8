/* loopback.c - recognizes 127.0.0.0/8, also mapped to IPv6, and ::1. */
#include "common/host/loopback.h"

#include <arpa/inet.h>
#include <string.h>

#include "common/base/text.h"

#define LOCAL_DOMAIN ".localhost"

bool socket_address_is_loopback(const struct sockaddr *address)
{
    struct sockaddr_in6 v6;
    struct sockaddr_in v4;

    if (address->sa_family == AF_INET) {
        memcpy(&v4, address, sizeof(v4));
        return ntohl(v4.sin_addr.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET;
    }
    if (address->sa_family != AF_INET6)
        return false;
    memcpy(&v6, address, sizeof(v6));
    return IN6_IS_ADDR_LOOPBACK(&v6.sin6_addr) ||
           (IN6_IS_ADDR_V4MAPPED(&v6.sin6_addr) && v6.sin6_addr.s6_addr[12] == IN_LOOPBACKNET);
}

static bool is_local_name(struct span name)
{
    size_t len = strlen(LOCAL_DOMAIN);

    return text_is(name, "localhost") ||
           (name.len > len && text_is(text_from(name, name.len - len), LOCAL_DOMAIN));
}

bool host_is_loopback(struct span name)
{
    bool has_brackets = name.len > 2 && name.data[0] == '[' && name.data[name.len - 1] == ']';
    struct span address = has_brackets ? span_of(name.data + 1, name.len - 2) : name;
    struct sockaddr_in6 v6 = {.sin6_family = AF_INET6};
    struct sockaddr_in v4 = {.sin_family = AF_INET};
    char text[INET6_ADDRSTRLEN] = "";

    if (is_local_name(name))
        return true;
    if (address.len == 0 || address.len >= sizeof(text))
        return false;
    memcpy(text, address.data, address.len);
    if (inet_pton(AF_INET6, text, &v6.sin6_addr) == 1)
        return socket_address_is_loopback((const struct sockaddr *)&v6);
    return !has_brackets && inet_pton(AF_INET, text, &v4.sin_addr) == 1 &&
           socket_address_is_loopback((const struct sockaddr *)&v4);
}
