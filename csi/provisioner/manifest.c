/* manifest.c - the JSON of new PersistentVolumes and claims. */
#include "csi/provisioner/manifest.h"

#include "csi/provisioner/rules.h"

/* Appends to an array. Consumes both arguments, and returns NULL if either is NULL. */
static json_t *appended(json_t *array, json_t *item)
{
    if (json_array_append_new(array, item) == 0)
        return array;
    json_decref(array);
    return NULL;
}

/* The same for adding members to an object, at any depth. */
static json_t *merged(json_t *object, json_t *more)
{
    int failed = json_object_update_recursive(object, more);

    json_decref(more);
    if (!failed)
        return object;
    json_decref(object);
    return NULL;
}

static json_t *selector_term(const json_t *topology)
{
    const json_t *labels = kube_member(topology, "matchLabelExpressions");
    json_t *expressions = json_array();

    for (size_t i = 0; i < json_array_size(labels); i++)
        expressions = appended(expressions, merged(json_pack("{s:s}", "operator", "In"),
                                                   json_incref(json_array_get(labels, i))));
    return json_pack("{s:o}", "matchExpressions", expressions);
}

/* allowedTopologies keeps pods away from workers that have no plugin. */
static json_t *node_affinity(const json_t *topologies)
{
    json_t *terms = json_array();

    for (size_t i = 0; i < json_array_size(topologies); i++)
        terms = appended(terms, selector_term(json_array_get(topologies, i)));
    return json_pack("{s:{s:{s:{s:o}}}}", "spec", "nodeAffinity", "required", "nodeSelectorTerms",
                     terms);
}

/* The kubelet mounts a volume in its first mode, so the one that allows the most comes first. */
static json_t *access_modes(const json_t *claim)
{
    static const char *const order[] = {"ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod",
                                        "ReadOnlyMany"};
    json_t *modes = json_array();

    for (size_t i = 0; i < sizeof(order) / sizeof(order[0]); i++)
        if (claim_has_mode(claim, order[i]))
            modes = appended(modes, json_string(order[i]));
    return modes;
}

/* clang-format off */
static json_t *basic_volume(const struct directory *dir, const json_t *claim, const char *state)
{
    json_t *metadata = json_pack("{s:s, s:[s], s:{s:s, s:s, s:s}}",
        "name", dir->handle,
        "finalizers", VOLUME_FINALIZER,
        "annotations",
            PROVISIONED_BY_ANNOTATION, CSI_DRIVER_NAME,
            DIRECTORY_ANNOTATION, dir->key,
            STATE_ANNOTATION, state);
    json_t *reference = json_pack("{s:s, s:s, s:s, s:s, s:s}",
        "apiVersion", "v1",
        "kind", "PersistentVolumeClaim",
        "namespace", kube_text(claim, "metadata.namespace"),
        "name", kube_text(claim, "metadata.name"),
        "uid", kube_text(claim, "metadata.uid"));
    json_t *spec = json_pack("{s:o, s:o, s:{s:s}, s:s, s:{s:s, s:s}}",
        "claimRef", reference,
        "accessModes", access_modes(claim),
        "capacity", "storage", kube_text(claim, "spec.resources.requests.storage"),
        "persistentVolumeReclaimPolicy", "Delete",
        "csi", "driver", CSI_DRIVER_NAME, "volumeHandle", dir->handle);

    return json_pack("{s:s, s:s, s:o, s:o}",
        "apiVersion", "v1", "kind", "PersistentVolume", "metadata", metadata, "spec", spec);
}

static json_t *class_settings(const json_t *class)
{
    bool deletes = kube_is(class, "reclaimPolicy", "Delete");

    return json_pack("{s:{s:s, s:s, s:O*, s:{s:O*}}}", "spec",
        "storageClassName", kube_text(class, "metadata.name"),
        "persistentVolumeReclaimPolicy", deletes ? "Delete" : "Retain",
        "mountOptions", kube_member(class, "mountOptions"),
        "csi", "volumeAttributes", kube_member(class, "parameters"));
}
/* clang-format on */

json_t *manifest_volume(const struct directory *dir, const json_t *claim, const json_t *class)
{
    json_t *volume = merged(basic_volume(dir, claim, STATE_CREATED), class_settings(class));
    const json_t *topologies = kube_member(class, "allowedTopologies");

    return json_array_size(topologies) > 0 ? merged(volume, node_affinity(topologies)) : volume;
}

json_t *manifest_abandoned_volume(const struct directory *dir, const json_t *claim)
{
    return basic_volume(dir, claim, STATE_ABANDONED);
}

/* clang-format off */
json_t *manifest_adopted_volume(const struct directory *dir, const json_t *description)
{
    json_t *spec = merged(json_deep_copy(description), json_pack("{s:s, s:{s:s, s:s}}",
        "persistentVolumeReclaimPolicy", "Retain",
        "csi", "driver", CSI_DRIVER_NAME, "volumeHandle", dir->handle));

    return json_pack("{s:s, s:s, s:{s:s, s:{s:s, s:s}}, s:o}",
        "apiVersion", "v1",
        "kind", "PersistentVolume",
        "metadata",
            "name", dir->handle,
            "annotations",
                PROVISIONED_BY_ANNOTATION, CSI_DRIVER_NAME,
                DIRECTORY_ANNOTATION, dir->key,
        "spec", spec);
}

json_t *manifest_adopting_claim(const struct directory *dir, const json_t *description)
{
    return json_pack("{s:s, s:s, s:{s:s, s:s}, s:{s:s, s:s, s:O*, s:{s:{s:s}}}}",
        "apiVersion", "v1",
        "kind", "PersistentVolumeClaim",
        "metadata",
            "namespace", kube_text(description, "claimRef.namespace"),
            "name", kube_text(description, "claimRef.name"),
        "spec",
            "volumeName", dir->handle,
            "storageClassName", kube_text(description, "storageClassName"),
            "accessModes", kube_member(description, "accessModes"),
            "resources", "requests", "storage", kube_text(description, "capacity.storage"));
}
/* clang-format on */
