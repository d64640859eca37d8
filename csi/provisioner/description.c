/* description.c - workers can write the records, so one list of members serves both directions. */
#include "csi/provisioner/description.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "common/base/hash.h"

/* clang-format off */
json_t *description_of(const json_t *spec)
{
    return json_pack("{s:{s:s, s:s}, s:{s:s}, s:s, s:O*, s:O*, s:O*, s:{s:O*}}",
        "claimRef",
            "namespace", kube_text(spec, "claimRef.namespace"),
            "name", kube_text(spec, "claimRef.name"),
        "capacity", "storage", kube_text(spec, "capacity.storage"),
        "storageClassName", kube_text(spec, "storageClassName"),
        "accessModes", kube_member(spec, "accessModes"),
        "mountOptions", kube_member(spec, "mountOptions"),
        "nodeAffinity", kube_member(spec, "nodeAffinity"),
        "csi", "volumeAttributes", kube_member(spec, "csi.volumeAttributes"));
}
/* clang-format on */

static int add_piece(const char *piece, size_t len, void *out)
{
    buf_add(out, piece, len);
    return 0;
}

int description_encode(const json_t *volume, struct buf *out)
{
    json_t *description = description_of(kube_member(volume, "spec"));
    int failed = json_dump_callback(description, add_piece, out, JSON_COMPACT | JSON_SORT_KEYS);

    json_decref(description);
    buf_u8(out, '\n');
    return failed ? -ENOMEM : out->err;
}

int description_decode(struct buf *text, json_t **out)
{
    json_t *stored = NULL;
    int64_t bytes;
    int err = -EBADMSG;

    if (kube_parse(text->data, text->len, &stored, NULL) == 0 &&
        !kube_is(stored, "claimRef.namespace", "") && !kube_is(stored, "claimRef.name", "") &&
        kube_parse_size(kube_text(stored, "capacity.storage"), &bytes) == 0) {
        *out = description_of(stored);
        err = *out != NULL ? 0 : -ENOMEM;
    }
    json_decref(stored);
    return err;
}

struct description_digest description_digest(const json_t *volume)
{
    struct description_digest digest;
    struct buf text = {0};

    buf_add_str(&text, kube_text(volume, "metadata.uid"));
    (void)description_encode(volume, &text); /* a failure causes only a needless pass */
    (void)snprintf(digest.text, sizeof(digest.text), "%016" PRIx64, hash_xxh3(buf_span(&text)));
    buf_fini(&text);
    return digest;
}
