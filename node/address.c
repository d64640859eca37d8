/* address.c - the address that this process listens on. */
#include "node/address.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/base/log.h"

/* True if each address of a comma-separated list is plainly a loopback address. */
static bool is_loopback(const char *list)
{
    while (strncmp(list, "127.", 4) == 0 || strncmp(list, "[::1]", 5) == 0 ||
           strncasecmp(list, "localhost:", 10) == 0) {
        list = strchr(list, ',');
        if (list == NULL)
            return true;
        list++;
    }
    return false;
}

bool address_is_loopback(struct span bound)
{
    char *list = bound.len > 0 ? strndup((const char *)bound.data, bound.len) : NULL;
    bool loopback = list != NULL && is_loopback(list);

    free(list);
    return loopback;
}

/* Debian maps a machine's own name to 127.0.1.1. */
static void warn_if_unreachable(const char *advertised, struct span bound)
{
    if (address_is_loopback(bound) && !is_loopback(advertised))
        log_event(EVENT_LOOPBACK_ONLY,
                  "addr=%s bound=%.*s reason=\"the name resolves to loopback here\" "
                  "effect=\"other machines cannot connect\" "
                  "remedy=\"correct /etc/hosts, or start with --listen 0.0.0.0%s\"",
                  advertised, (int)bound.len, (const char *)bound.data, strrchr(advertised, ':'));
}

int address_bind(const struct options *opts, const char *advertised, struct listener **out,
                 struct buf *bound, struct err *err)
{
    const char *addr = opts->listen != NULL ? opts->listen : advertised;
    char *host;
    uint16_t port;
    int ret = config_split_addr(addr, &host, &port, err);

    if (ret < 0) /* the addresses in cluster.json were checked when it was loaded */
        return err_wrap(err, ret, "--%s %s", opts->listen != NULL ? "listen" : "gateway", addr);
    ret = listener_bind(host, port, out, err);
    free(host);
    if (ret < 0)
        return ret;
    buf_clear(bound);
    listener_addresses(*out, bound);
    if (opts->listen == NULL)
        warn_if_unreachable(advertised, buf_span(bound));
    return 0;
}
