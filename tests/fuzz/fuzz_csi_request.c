/*
 * fuzz_csi_request.c - any request to the node plugin. It is refused with a reason, or it stays
 * within its volume and the kubelet's directory, and adds no forbidden mount option.
 *
 * Input: the kind of request, what to insert into each text of a valid one, and further fields.
 */
#include <errno.h>
#include <string.h>

#include "csi/plugin/mount_name.h"
#include "csi/plugin/request.h"
#include "tests/fuzz/fuzz.h"

#define STAGING "/link/plugins/kubernetes.io/csi/kvfs/a/globalmount"
#define TARGET "/real/pods/p/volumes/kubernetes.io~csi/a/mount"

static const struct paths paths = {.kubelet_dir = "/link", .kubelet_real = "/real"};

/* Consumes the value. */
static void add_field(struct buf *out, unsigned number, struct buf *value)
{
    CLAIM(value->len < 128);
    buf_u8(out, (uint8_t)(number << 3 | 2));
    buf_u8(out, (uint8_t)value->len);
    buf_add_span(out, buf_span(value));
    buf_fini(value);
}

static void add_text(struct buf *out, unsigned number, const char *text, struct input *in)
{
    size_t at = input_pick(in, (unsigned)strlen(text) + 1);
    struct buf value = {0};

    buf_add(&value, text, at);
    buf_add_span(&value, input_bytes(in, input_pick(in, 16)));
    buf_add_str(&value, text + at);
    add_field(out, number, &value);
}

static void add_request(struct buf *out, enum request_kind kind, struct input *in)
{
    struct buf mount = {0}, access = {0}, capability = {0}, attribute = {0};

    add_text(out, 1, "a", in);
    if (kind != REQUEST_STAGE && kind != REQUEST_PUBLISH) {
        add_text(out, 2, kind == REQUEST_UNSTAGE ? STAGING : TARGET, in);
        return;
    }
    add_text(out, 3, STAGING, in);
    if (kind == REQUEST_PUBLISH)
        add_text(out, 4, TARGET, in);
    add_text(&mount, 2, "uid=1", in);
    add_text(&mount, 3, "7", in);
    add_field(&capability, 2, &mount);
    buf_u8(&access, 1 << 3);
    buf_u8(&access, (uint8_t)(1 + input_pick(in, 8)));
    add_field(&capability, 3, &access);
    add_field(out, kind == REQUEST_STAGE ? 4 : 5, &capability);
    add_text(&attribute, 1, VOLUME_WRITE_BEHIND, in);
    add_text(&attribute, 2, "true", in);
    add_field(out, kind == REQUEST_STAGE ? 6 : 8, &attribute);
}

static void claim_path(const char *path)
{
    CLAIM(path[0] == '\0' || strncmp(path, "/real/p", strlen("/real/p")) == 0);
    CLAIM(strstr(path, "/.") == NULL && strpbrk(path, " \n\\\"'$%,;") == NULL);
}

static void claim_request(struct volume_request *r)
{
    struct mount_name name;

    for (enum mount_rank rank = 0; rank < N_MOUNT_RANKS; rank++) {
        CLAIM(mount_name_parse(mount_name_of(r->handle, rank).text, &name, NULL) == 0);
        CLAIM(strcmp(name.handle, r->handle) == 0);
        CLAIM((name.suffix[0] == '\0') == (rank == MOUNT_FIRST));
    }
    CLAIM(r->handle[0] != '\0' && r->handle[0] != '.' && strpbrk(r->handle, "/,\\ $%\n") == NULL);
    claim_path(r->spec.staging);
    claim_path(r->target);
    CLAIM((r->spec.sharing == SHARING_EXCLUSIVE) ==
          (strstr(r->spec.options, ",exclusive") != NULL));
    for (char *rest = r->spec.options + 1, *option; (option = strsep(&rest, ",")) != NULL;)
        CLAIM(strstr("exclusive,writebehind", option) != NULL ||
              volume_check_mount_option(option, NULL) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    enum request_kind kind = input_pick(&in, REQUEST_STATS + 1);
    struct volume_request r;
    struct buf message = {0};
    struct err why = {""};
    int err;

    add_request(&message, kind, &in);
    buf_add_span(&message, input_rest(&in));
    err = volume_request_parse(&paths, kind, buf_span(&message), &r, &why);
    CLAIM(err == 0 || (size > 1 && why.msg[0] != '\0'));
    CLAIM(err == 0 || err == -EINVAL || (err == -ENOENT && kind == REQUEST_STATS) ||
          (err == -EBUSY && kind == REQUEST_PUBLISH));
    if (err == 0)
        claim_request(&r);
    buf_fini(&message);
    return 0;
}
