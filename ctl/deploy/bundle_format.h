/*
 * bundle_format.h - the files of one machine, as a JSON document (docs/internals/formats.md).
 * No I/O. Functions return 0, -EINVAL or -ENOMEM, and their errors quote no key or token.
 */
#ifndef KVFS_CTL_DEPLOY_BUNDLE_FORMAT_H
#define KVFS_CTL_DEPLOY_BUNDLE_FORMAT_H

#include "common/tls/certificate.h"
#include "common/ring/config.h"

#define INSTALL_DIR "/etc/kvfs"
#define CSI_TOKEN_FILE "csi.token"

/* In the order of their installation: cluster.json comes after the files that it names. */
enum bundle_file {
    BUNDLE_CA,
    BUNDLE_NODE_TOKEN,
    BUNDLE_CERTIFICATE,
    BUNDLE_KEY,
    BUNDLE_MOUNT_TOKEN,
    BUNDLE_CSI_TOKEN,
    BUNDLE_CONFIG,
    N_BUNDLE_FILES
};

/* Owns its members. It starts as {0}, and needs bundle_fini() even after an error. */
struct bundle {
    char *name;
    char *addr;                       /* HOST:PORT of a node; NULL for a client */
    struct buf files[N_BUNDLE_FILES]; /* empty: not included */

    /* Set by bundle_check(). */
    struct config *cfg;
    struct certificates cas;
};

struct bundle_file_name {
    char text[80];
};

struct bundle_file_name bundle_file_name(const struct bundle *b, enum bundle_file file);
/* Includes a valid cluster.json, changed to name the bundle's own CA file and node token. */
int bundle_set_config(struct bundle *b, struct span text);
/* Refuses a bundle with which a node or mount could not start. Call it once. */
int bundle_check(struct bundle *b, struct err *err);
int bundle_encode(const struct bundle *b, struct buf *out, struct err *err);
/* Accepts only valid names, and the files above. Their contents are left to bundle_check(). */
int bundle_decode(struct span text, struct bundle *out, struct err *err);
void bundle_fini(struct bundle *b);

#endif
