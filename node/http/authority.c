/* authority.c - splits and compares host names. */
#include "node/http/authority.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <string.h>
#include <strings.h>

#include "common/host/socket_owner.h"

struct span host_name(struct span authority)
{
    size_t len = authority.len;

    while (len > 0 && isdigit(authority.data[len - 1]))
        len--;
    len = len > 0 && authority.data[len - 1] == ':' ? len - 1 : authority.len;
    return span_of(authority.data, len - (len > 0 && authority.data[len - 1] == '.'));
}

struct span host_below(struct span name, struct span domain)
{
    size_t dot = name.len - domain.len - 1;

    if (domain.len == 0 || name.len <= domain.len || name.data[dot] != '.' ||
        strncasecmp((const char *)name.data + dot + 1, (const char *)domain.data, domain.len) != 0)
        return (struct span){0};
    return span_of(name.data, dot);
}

bool host_is_named_in(struct span name, const char *authority)
{
    return authority != NULL && name.len > 0 && host_name(span_str(authority)).len == name.len &&
           strncasecmp((const char *)name.data, authority, name.len) == 0;
}

bool host_is_loopback(struct span name)
{
    bool has_brackets = name.len > 2 && name.data[0] == '[' && name.data[name.len - 1] == ']';
    struct span address = has_brackets ? span_of(name.data + 1, name.len - 2) : name;
    struct sockaddr_in6 v6 = {.sin6_family = AF_INET6};
    struct sockaddr_in v4 = {.sin_family = AF_INET};
    char text[INET6_ADDRSTRLEN] = "";

    if (host_is_named_in(name, "localhost") || host_below(name, span_str("localhost")).len > 0)
        return true;
    if (address.len == 0 || address.len >= sizeof(text))
        return false;
    memcpy(text, address.data, address.len);
    if (has_brackets)
        return inet_pton(AF_INET6, text, &v6.sin6_addr) == 1 &&
               socket_address_is_loopback((const struct sockaddr *)&v6);
    return inet_pton(AF_INET, text, &v4.sin_addr) == 1 &&
           socket_address_is_loopback((const struct sockaddr *)&v4);
}
