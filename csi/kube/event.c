/* event.c - creates or updates an Event, whose name follows from what it reports. */
#include "csi/kube/event.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <time.h>

#include "common/base/hash.h"
#include "common/base/json.h"
#include "common/base/log.h"
#include "csi/kube/resource.h"

/* A message may have been truncated within a character, which jansson would refuse. */
static json_t *valid_text(const char *text)
{
    struct buf quoted = {0};
    json_t *value;

    json_text(&(struct json){.out = &quoted}, text);
    value = json_loadb((const char *)quoted.data, quoted.len, JSON_DECODE_ANY, NULL);
    buf_fini(&quoted);
    return value;
}

static json_t *reference_to(const json_t *object)
{
    struct kube_name name = kube_name_of(object);

    return json_pack("{s:s, s:s, s:s, s:s, s:s}", "apiVersion", "v1", "kind",
                     kube_text(object, "kind"), "namespace", name.space, "name", name.name, "uid",
                     kube_text(object, "metadata.uid"));
}

static int create_or_update(struct kube *k, json_t *event, struct err *why)
{
    struct kube_request update = {.method = "PATCH", .body = event};
    int err = kube_create(k, KUBE_EVENT, json_incref(event), NULL, why);
    struct buf path = {0};

    if (err != -EEXIST)
        return err;
    (void)json_object_del(event, "firstTimestamp");
    kube_add_path(&path, KUBE_EVENT, kube_name_of(event));
    update.target = buf_span(&path);
    err = path.err < 0 ? path.err : kube_request(k, &update, NULL, why);
    buf_fini(&path);
    return err;
}

static int report(struct kube *k, const json_t *object, enum log_event reason, int err, uint64_t id,
                  const char *message)
{
    struct kube_name about = kube_name_of(object);
    struct err why = {"out of memory"};
    time_t seconds = time(NULL);
    char name[128], now[32];
    struct tm utc = {0};
    json_t *event;

    log_event(reason, "namespace=%s name=%s message=%s", log_text(about.space),
              log_text(about.name), log_text(message));
    (void)gmtime_r(&seconds, &utc);
    (void)strftime(now, sizeof(now), "%Y-%m-%dT%H:%M:%SZ", &utc);
    (void)snprintf(name, sizeof(name), "kvfs.%.64s.%" PRIx64 ".%d",
                   kube_text(object, "metadata.uid"),
                   hash_fnv1a(span_str(log_event_name(reason))) ^ id, -err);
    /* clang-format off */
    event = json_pack("{s:{s:s, s:s}, s:o, s:{s:s}, s:s, s:s, s:o, s:s, s:s, s:i}",
        "metadata", "name", name, "namespace", about.space[0] != '\0' ? about.space : "default",
        "involvedObject", reference_to(object),
        "source", "component", "kvfs-csi-provisioner",
        "type", err < 0 ? "Warning" : "Normal",
        "reason", log_event_name(reason),
        "message", valid_text(message),
        "firstTimestamp", now,
        "lastTimestamp", now,
        "count", 1);
    /* clang-format on */
    err = create_or_update(k, event, &why);
    if (err < 0 && err != -EINTR)
        log_event(EVENT_EVENT_NOT_RECORDED, "error=%s", log_text(why.msg));
    json_decref(event);
    return err;
}

void kube_report(struct kube *k, const json_t *object, enum log_event reason, int err,
                 const char *message)
{
    (void)report(k, object, reason, err, 0, message);
}

int kube_report_incident(struct kube *k, const json_t *object, enum log_event reason, uint64_t id,
                         const char *message)
{
    return report(k, object, reason, -EIO, id, message);
}
