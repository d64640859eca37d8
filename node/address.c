/* address.c - the address that this process listens on. */
#include "node/address.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/text.h"
#include "common/host/loopback.h"
#include "common/transport/transport.h"
#include "node/http/authority.h"

bool address_is_loopback(struct span list)
{
    while (list.len > 0)
        if (!host_is_loopback(host_name(text_until(&list, ','))))
            return false;
    return true;
}

int address_check_reach(const struct options *opts, const struct config *cfg, struct span bound,
                        struct err *err)
{
    if (!node_is_private(opts, cfg) || address_is_loopback(bound))
        return 0;
    return err_set(err, -EREMOTE,
                   "a cluster without tokens listens only on loopback, not on %.*s. %s",
                   (int)bound.len, (const char *)bound.data, TRANSPORT_PRIVATE_REMEDIES);
}

/* Debian maps a machine's own name to 127.0.1.1. */
static void warn_if_unreachable(const char *advertised, struct span bound)
{
    if (address_is_loopback(bound) && !address_is_loopback(span_str(advertised)))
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
