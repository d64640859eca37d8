/* request.c - copies each field out of its message, and checks it on the way. */
#include "csi/plugin/request.h"

#include <errno.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/text.h"
#include "csi/plugin/messages.pb-c.h"

#define ATTRIBUTE_CAP 256

struct parser {
    const struct paths *paths;
    struct volume_request *out;
    struct err *why;
};

static struct span bytes_of(ProtobufCBinaryData field)
{
    return span_of(field.data, field.len);
}

static int copy_text(struct parser *p, const char *what, ProtobufCBinaryData field, char *out,
                     size_t cap)
{
    out[0] = '\0';
    if (field.len == 0)
        return err_set(p->why, -EINVAL, "%s is missing", what);
    if (field.len >= cap)
        return err_set(p->why, -EINVAL, "%s is longer than %zu bytes", what, cap - 1);
    if (memchr(field.data, 0, field.len) != NULL)
        return err_set(p->why, -EINVAL, "%s contains a NUL", what);
    memcpy(out, field.data, field.len);
    out[field.len] = '\0';
    return 0;
}

static int read_handle(struct parser *p, ProtobufCBinaryData field)
{
    int err = copy_text(p, "the volume handle", field, p->out->handle, sizeof(p->out->handle));

    return err < 0 ? err : volume_check_handle(p->out->handle, p->why);
}

static int read_path(struct parser *p, enum path_kind kind, ProtobufCBinaryData field)
{
    bool is_target = kind == PATH_TARGET;
    char text[PATH_CAP];

    if (copy_text(p, is_target ? "the target path" : "the staging path", field, text, PATH_CAP) < 0)
        return -EINVAL;
    return path_parse(p->paths, kind, text, is_target ? p->out->target : p->out->spec.staging,
                      p->why);
}

static int read_mode(struct parser *p, Pb__Mode mode)
{
    p->out->is_for_one_pod = mode == PB__MODE__ONE_POD;
    switch (mode) {
    case PB__MODE__ONE_NODE:
    case PB__MODE__ONE_POD:
    case PB__MODE__ONE_NODE_MANY_PODS:
        p->out->spec.sharing = SHARING_EXCLUSIVE;
        return 0;
    case PB__MODE__ONE_NODE_READ_ONLY:
    case PB__MODE__MANY_NODES_READ_ONLY:
        p->out->spec.sharing = SHARING_READ_ONLY;
        return 0;
    case PB__MODE__MANY_NODES:
        p->out->spec.sharing = SHARING_SHARED;
        return 0;
    default:
        return err_set(p->why, -EINVAL, "access mode %d is not supported", (int)mode);
    }
}

static int read_mount(struct parser *p, const Pb__Mount *m)
{
    uint64_t group = NO_GROUP;

    if (m->fs_type.len > 0 && !text_is(bytes_of(m->fs_type), "kvfs"))
        return err_set(p->why, -EINVAL, "fsType must be kvfs or empty, not %s",
                       log_quote(m->fs_type.data, m->fs_type.len));
    if (m->group.len > 0 && !text_number(bytes_of(m->group), NO_GROUP - 1, &group))
        return err_set(p->why, -EINVAL, "fsGroup must be a group id, not %s",
                       log_quote(m->group.data, m->group.len));
    p->out->group = (gid_t)group;
    if (m->n_options > VOLUME_OPTIONS_MAX)
        return err_set(p->why, -EINVAL, "there are more than %u mount options", VOLUME_OPTIONS_MAX);
    for (size_t i = 0; i < m->n_options; i++) {
        char option[VOLUME_OPTION_LEN_MAX + 1];

        if (copy_text(p, "a mount option", m->options[i], option, sizeof(option)) < 0 ||
            volume_add_option(p->out->spec.options, &p->out->spec.sharing, option, p->why) < 0)
            return -EINVAL;
    }
    return 0;
}

static int read_capability(struct parser *p, const Pb__Capability *c)
{
    if (c != NULL && c->block != NULL)
        return err_set(p->why, -EINVAL, "volumeMode Block is not supported");
    if (c == NULL || c->mount == NULL || c->access == NULL)
        return err_set(p->why, -EINVAL, "the volume capability is missing or incomplete");
    return read_mode(p, c->access->mode) < 0 ? -EINVAL : read_mount(p, c->mount);
}

static bool is_from_kubernetes(struct span name)
{
    return span_has_prefix(name, span_str("csi.storage.k8s.io/")) ||
           span_has_prefix(name, span_str("storage.kubernetes.io/"));
}

/* Call it after read_capability(). It completes the mount options. */
static int read_attributes(struct parser *p, Pb__Attribute *const *attributes, size_t n)
{
    struct mount_spec *spec = &p->out->spec;
    bool writes_behind = true;

    for (size_t i = 0; i < n; i++) {
        char name[ATTRIBUTE_CAP], value[ATTRIBUTE_CAP];

        if (is_from_kubernetes(bytes_of(attributes[i]->name)))
            continue;
        if (copy_text(p, "a parameter's name", attributes[i]->name, name, sizeof(name)) < 0 ||
            copy_text(p, "a parameter's value", attributes[i]->value, value, sizeof(value)) < 0 ||
            volume_check_parameter(name, value, p->why) < 0)
            return -EINVAL;
        if (strcmp(name, VOLUME_WRITE_BEHIND) == 0)
            writes_behind = strcmp(value, "true") == 0;
    }
    volume_finish_options(spec->options, spec->sharing, writes_behind);
    return 0;
}

static int read_stage(struct parser *p, const Pb__Stage *m)
{
    if (read_handle(p, m->handle) < 0 || read_path(p, PATH_STAGING, m->staging) < 0 ||
        read_capability(p, m->capability) < 0)
        return -EINVAL;
    return read_attributes(p, m->attributes, m->n_attributes);
}

static int read_publish(struct parser *p, const Pb__Publish *m)
{
    if (read_handle(p, m->handle) < 0 || read_path(p, PATH_TARGET, m->target) < 0 ||
        read_capability(p, m->capability) < 0)
        return -EINVAL;
    if (read_path(p, PATH_STAGING, m->staging) < 0)
        return m->staging.len == 0 ? -EBUSY : -EINVAL;
    p->out->is_read_only = m->read_only || p->out->spec.sharing == SHARING_READ_ONLY;
    return read_attributes(p, m->attributes, m->n_attributes);
}

static int read_place(struct parser *p, enum request_kind kind, const Pb__Place *m)
{
    if (read_handle(p, m->handle) < 0)
        return -EINVAL;
    if (kind != REQUEST_STATS)
        return read_path(p, kind == REQUEST_UNSTAGE ? PATH_STAGING : PATH_TARGET, m->path);
    if (read_path(p, PATH_STAGING, m->path) == 0 || read_path(p, PATH_TARGET, m->path) == 0)
        return 0;
    return m->path.len == 0 ? -EINVAL : -ENOENT;
}

int volume_request_parse(const struct paths *paths, enum request_kind kind, struct span message,
                         struct volume_request *out, struct err *why)
{
    static const ProtobufCMessageDescriptor *const types[] = {
        [REQUEST_STAGE] = &pb__stage__descriptor,     [REQUEST_UNSTAGE] = &pb__place__descriptor,
        [REQUEST_PUBLISH] = &pb__publish__descriptor, [REQUEST_UNPUBLISH] = &pb__place__descriptor,
        [REQUEST_STATS] = &pb__place__descriptor,
    };
    void *m = protobuf_c_message_unpack(types[kind], NULL, message.len, message.data);
    struct parser p = {paths, out, why};
    int err;

    *out = (struct volume_request){.group = NO_GROUP};
    if (m == NULL)
        return err_set(why, -EINVAL, "the request is not a valid protobuf message");
    if (kind == REQUEST_STAGE)
        err = read_stage(&p, m);
    else if (kind == REQUEST_PUBLISH)
        err = read_publish(&p, m);
    else
        err = read_place(&p, kind, m);
    protobuf_c_message_free_unpacked(m, NULL);
    return err;
}
