/* fuzz_kube.c - the provisioner's input: a watch's stream, objects, sizes and recorded volumes. */
#include <stdlib.h>
#include <string.h>

#include "common/base/quantity.h"
#include "csi/kube/watch.h"
#include "csi/provisioner/description.h"
#include "csi/provisioner/manifest.h"
#include "csi/provisioner/rules.h"
#include "tests/fuzz/fuzz.h"

static void check_path(const json_t *object)
{
    struct buf path = {0};
    unsigned n_slashes = 0;

    kube_add_path(&path, KUBE_CLAIM, kube_name_of(object));
    for (size_t i = 0; i < path.len; i++) {
        CLAIM(path.data[i] > ' ' && path.data[i] != '?' && path.data[i] != '#');
        n_slashes += path.data[i] == '/';
    }
    CLAIM(n_slashes <= 6);
    buf_fini(&path);
}

/* The object serves as a claim, as its class, and as a volume. */
static int visit(void *n_visits, const json_t *object)
{
    struct directory dir;
    struct err why;

    ++*(unsigned *)n_visits;
    check_path(object);
    if (claim_need(object) == CLAIM_NEEDS_VOLUME && claim_check(object, object, &why) == 0) {
        json_t *volume;

        CLAIM(directory_init(&dir, NULL, "v/", "pvc-1", &why) == 0);
        volume = manifest_volume(&dir, object, object);
        CLAIM(volume == NULL || volume_is_dynamic(volume));
        CLAIM(volume_need(volume) != VOLUME_NEEDS_RECLAIMING);
        json_decref(volume);
    }
    if (volume_need(object) == VOLUME_NEEDS_RECLAIMING && volume_has_first_claim(object)) {
        CLAIM(directory_init(&dir, NULL, "v/", kube_name_of(object).name, &why) == 0);
        CLAIM(volume_is_owner(object) ||
              strcmp(kube_annotation(object, STATE_ANNOTATION), STATE_CONFIRMED) != 0);
        CLAIM(strncmp(dir.key, "v/pvc-", 6) == 0 && strchr(dir.handle, '/') == NULL);
    }
    return 0;
}

static unsigned count_objects(struct span first, struct span second)
{
    unsigned n_visits = 0;
    struct kube_watch watch = {.visit = visit, .arg = &n_visits};
    struct err why;

    if (kube_watch_feed(&watch, first, &why) == 0)
        (void)kube_watch_feed(&watch, second, &why);
    kube_watch_fini(&watch);
    return n_visits;
}

static void check_description(struct span bytes)
{
    json_t *description = NULL, *volume;
    struct buf text = {0};
    struct directory dir;

    buf_add_span(&text, bytes);
    if (description_decode(&text, &description) == 0) {
        CLAIM(directory_init(&dir, NULL, "v/", "pvc-1", NULL) == 0);
        volume = manifest_adopted_volume(&dir, description);
        CLAIM(volume_is_dynamic(volume) && !volume_has_first_claim(volume));
        CLAIM(volume_need(volume) == VOLUME_NEEDS_NOTHING);
        json_decref(volume);
    }
    json_decref(description);
    buf_fini(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = strndup((const char *)data, size);
    size_t half = size / 2;
    int64_t bytes;

    CLAIM(count_objects(span_of(data, size), (struct span){0}) ==
          count_objects(span_of(data, half), span_of(data + half, size - half)));
    check_description(span_of(data, size));
    if (kube_parse_size(text, &bytes) == 0) {
        CLAIM(bytes >= 0 && bytes <= QUANTITY_MAX);
        CLAIM(text[strspn(text, "0123456789")] != '\0' || bytes == strtoll(text, NULL, 10));
    }
    free(text);
    return 0;
}
