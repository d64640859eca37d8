/* services.c - finds each call's method, and encodes its response. */
#include "csi/plugin/services.h"

#include <errno.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/proto/version.h"
#include "csi/plugin/messages.pb-c.h"
#include "csi/plugin/node.h"

#define OFFER_PAUSE_US 3000000u

/* The generated initializers cast const away, so messages are set up by their functions. */

struct call {
    struct plugin *plugin;
    struct span request;
    struct buf *response;
    struct err *why;
};

static int respond(const struct call *c, const ProtobufCMessage *message)
{
    uint8_t *room = buf_reserve(c->response, protobuf_c_message_get_packed_size(message));

    if (room == NULL)
        return err_set(c->why, -ENOMEM, "out of memory");
    c->response->len += protobuf_c_message_pack(message, room);
    return 0;
}

/* --- about the plugin --- */

static int get_registration(const struct call *c)
{
    Pb__Registration m;

    pb__registration__init(&m);
    m.type = (char[]){"CSIPlugin"};
    m.name = (char[]){CSI_DRIVER_NAME};
    m.endpoint = c->plugin->endpoint;
    m.versions = (char *[]){(char[]){"1.0.0"}};
    m.n_versions = 1;
    return respond(c, &m.base);
}

/* After a failure, the kubelet tries again only if the socket is new. */
static int note_registration(const struct call *c)
{
    Pb__RegistrationStatus *m =
        pb__registration_status__unpack(NULL, c->request.len, c->request.data);

    if (m == NULL)
        return err_set(c->why, -EINVAL, "the request is not a valid protobuf message");
    if (m->registered)
        log_event(EVENT_REGISTERED, "driver=" CSI_DRIVER_NAME);
    else
        log_event(EVENT_NOT_REGISTERED, "reason=%s", log_text(m->error));
    c->plugin->offer_us = m->registered ? 0 : clock_now_us() + OFFER_PAUSE_US;
    pb__registration_status__free_unpacked(m, NULL);
    return 0;
}

static int get_plugin_info(const struct call *c)
{
    Pb__PluginInfo m;

    pb__plugin_info__init(&m);
    m.name = (char[]){CSI_DRIVER_NAME};
    m.version = (char[]){KVFS_VERSION};
    return respond(c, &m.base);
}

/* An empty response means "ready" to Probe, and "no Controller" to GetPluginCapabilities. */
static int respond_empty(const struct call *c)
{
    (void)c;
    return 0;
}

static int get_node_info(const struct call *c)
{
    Pb__NodeInfo m;

    pb__node_info__init(&m);
    m.node_id = c->plugin->node_name;
    return respond(c, &m.base);
}

static int get_node_capabilities(const struct call *c)
{
    static const Pb__Feature features[] = {PB__FEATURE__STAGING, PB__FEATURE__STATS,
                                           PB__FEATURE__CONDITION, PB__FEATURE__WRITER_COUNT,
                                           PB__FEATURE__MOUNT_GROUP};
    enum { N = sizeof(features) / sizeof(features[0]) };
    Pb__NodeCapability capabilities[N], *list[N];
    Pb__NodeCapabilities m;
    Pb__Rpc rpcs[N];

    for (size_t i = 0; i < N; i++) {
        pb__rpc__init(&rpcs[i]);
        rpcs[i].feature = features[i];
        pb__node_capability__init(&capabilities[i]);
        capabilities[i].rpc = &rpcs[i];
        list[i] = &capabilities[i];
    }
    pb__node_capabilities__init(&m);
    m.capabilities = list;
    m.n_capabilities = N;
    return respond(c, &m.base);
}

/* --- about a volume --- */

static int change(const struct call *c, enum request_kind kind, enum log_event event)
{
    struct volume_request r;
    int err = volume_request_parse(&c->plugin->paths, kind, c->request, &r, c->why);

    if (err == 0)
        err = node_change(c->plugin, kind, &r, c->why);
    if (err == 0)
        log_event(event, "volume=%s path=%s", r.handle,
                  r.target[0] != '\0' ? r.target : r.spec.staging);
    return err;
}

static int stage(const struct call *c)
{
    return change(c, REQUEST_STAGE, EVENT_STAGED);
}

static int unstage(const struct call *c)
{
    return change(c, REQUEST_UNSTAGE, EVENT_UNSTAGED);
}

static int publish(const struct call *c)
{
    return change(c, REQUEST_PUBLISH, EVENT_PUBLISHED);
}

static int unpublish(const struct call *c)
{
    return change(c, REQUEST_UNPUBLISH, EVENT_UNPUBLISHED);
}

static Pb__Usage usage_of(Pb__Unit unit, uint64_t total, uint64_t unused, uint64_t available)
{
    Pb__Usage m;

    pb__usage__init(&m);
    m.unit = unit;
    m.total = (int64_t)min_u64(total, INT64_MAX);
    m.used = (int64_t)min_u64(total - min_u64(unused, total), INT64_MAX);
    m.available = (int64_t)min_u64(available, INT64_MAX);
    return m;
}

static int respond_stats(const struct call *c, struct volume_stats *stats)
{
    const struct statfs *u = &stats->usage;
    uint64_t block = (uint64_t)u->f_frsize;
    Pb__Usage bytes =
        usage_of(PB__UNIT__BYTES, u->f_blocks * block, u->f_bfree * block, u->f_bavail * block);
    Pb__Usage inodes = usage_of(PB__UNIT__INODES, u->f_files, u->f_ffree, u->f_ffree);
    Pb__Condition condition;
    Pb__Stats m;

    pb__condition__init(&condition);
    condition.abnormal = stats->is_abnormal;
    condition.text = stats->condition.msg;
    pb__stats__init(&m);
    m.condition = &condition;
    m.usage = (Pb__Usage *[]){&bytes, &inodes};
    m.n_usage = 2; /* even if all is 0, because the kubelet drops a response without usage */
    return respond(c, &m.base);
}

static int get_stats(const struct call *c)
{
    struct volume_request r;
    struct volume_stats stats;
    int err = volume_request_parse(&c->plugin->paths, REQUEST_STATS, c->request, &r, c->why);

    if (err < 0)
        return err;
    err = node_stats(c->plugin, &r, &stats, c->why);
    return err < 0 ? err : respond_stats(c, &stats);
}

/* --- dispatch --- */

static const struct {
    const char *name;
    int (*serve)(const struct call *c);
} methods[] = {
    {"/pluginregistration.Registration/GetInfo", get_registration},
    {"/pluginregistration.Registration/NotifyRegistrationStatus", note_registration},
    {"/csi.v1.Identity/GetPluginInfo", get_plugin_info},
    {"/csi.v1.Identity/GetPluginCapabilities", respond_empty},
    {"/csi.v1.Identity/Probe", respond_empty},
    {"/csi.v1.Node/NodeGetInfo", get_node_info},
    {"/csi.v1.Node/NodeGetCapabilities", get_node_capabilities},
    {"/csi.v1.Node/NodeStageVolume", stage},
    {"/csi.v1.Node/NodeUnstageVolume", unstage},
    {"/csi.v1.Node/NodePublishVolume", publish},
    {"/csi.v1.Node/NodeUnpublishVolume", unpublish},
    {"/csi.v1.Node/NodeGetVolumeStats", get_stats},
};

static int dispatch(void *plugin, const char *method, struct span request, struct buf *response,
                    struct err *why)
{
    for (size_t i = 0; i < sizeof(methods) / sizeof(methods[0]); i++) {
        int err;

        if (strcmp(method, methods[i].name) != 0)
            continue;
        err = methods[i].serve(&(struct call){plugin, request, response, why});
        if (err < 0)
            log_event(EVENT_CALL_FAILED, "method=%s reason=%s", method, log_text(why->msg));
        return err;
    }
    return err_set(why, -ENOSYS, "method %s is not supported", log_text(method));
}

struct grpc_handler services_handler(struct plugin *p)
{
    return (struct grpc_handler){dispatch, p};
}
