/* s3_port.c - opens and closes the S3 server. */
#include "node/s3_port.h"

#include <stdlib.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/ring/address.h"
#include "node/address.h"

int s3_port_bind(struct s3_port *p, const struct options *opts, const struct config *cfg,
                 struct err *err)
{
    char *host = NULL;
    uint16_t port;
    int ret;

    if (opts->s3 == NULL)
        return 0;
    ret = config_split_addr(opts->s3, &host, &port, err);
    if (ret == 0)
        ret = listener_bind(host, port, &p->listener, err);
    free(host);
    if (ret == 0) {
        listener_addresses(p->listener, &p->bound);
        ret = address_check_reach(opts, cfg, buf_span(&p->bound), err);
    }
    return ret < 0 ? err_wrap(err, ret, "--s3") : 0;
}

int s3_port_serve(struct s3_port *p, const struct options *opts, struct service *service,
                  unsigned connections_max, struct err *err)
{
    struct server_opts server = {
        .task_name = "s3-deadlines",
        .clock = service->clock,
        .listener = p->listener,
        .connections_max = connections_max,
        .credentials = service->credentials,
    };
    int ret;

    if (opts->s3 == NULL)
        return 0;
    ret = s3_new(service, &(struct s3_opts){opts->s3, opts->s3_domain, opts->s3_upload_ttl_s},
                 &p->s3);
    if (ret < 0)
        return err_set(err, ret, "cannot start the S3 server: %s", strerror(-ret));
    s3_serve(p->s3, &server);
    ret = listener_listen(p->listener, err);
    if (ret == 0)
        ret = server_open(&server, &p->server, err);
    if (ret < 0)
        return err_wrap(err, ret, "--s3");
    p->listener = NULL;
    log_event(EVENT_SERVING_S3, "bound=%s", log_quote(p->bound.data, p->bound.len));
    return 0;
}

unsigned s3_port_drain(struct s3_port *p, unsigned timeout_s)
{
    struct clock *clock = clock_real();
    uint64_t began_us = clock->mono_us(clock);

    if (p->server != NULL)
        server_drain(p->server, timeout_s);
    return (unsigned)min_u64((clock->mono_us(clock) - began_us) / 1000000, timeout_s);
}

void s3_port_close(struct s3_port *p)
{
    server_close(p->server);
    s3_free(p->s3);
    listener_free(p->listener);
    buf_fini(&p->bound);
    *p = (struct s3_port){0};
}
