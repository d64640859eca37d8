/*
 * ledger.h - the driver's records about volumes: small files in PREFIX/.csi/, through which workers
 * and provisioners inform each other (docs/internals/csi-provisioner.md).
 *
 * They lie outside the volumes, so pods cannot change them, a volume's quota does not count them,
 * and restoring a volume does not roll them back. No handle begins with a dot.
 *
 * Any thread may call. Calls block, and return 0, or -errno with *why; -EHOSTDOWN in an outage.
 * -EACCES: the cluster does not accept the token. -EPERM: it does, but not for this record.
 */
#ifndef KVFS_CSI_BASE_LEDGER_H
#define KVFS_CSI_BASE_LEDGER_H

#include "common/base/buf.h"
#include "csi/base/volume.h"

#define LEDGER_WORKER_LEN_MAX 32u
#define LEDGER_ANY_SEQ UINT64_MAX
#define LEDGER_USER_LEASE_MS 30000u

struct cluster;

struct ledger {
    struct cluster *cluster; /* borrowed, as is prefix */
    const char *prefix;
    uint32_t timeout_ms; /* of each request; 0: the client's */
};

enum ledger_kind {
    LEDGER_CLAIM,  /* the claim of a dynamic volume, as JSON */
    LEDGER_HOLDER, /* the last worker to give an exclusive mount to a pod: "ID\nNAME\n" */
    LEDGER_USER,   /* per worker, the lease of a shared mount: "MILLISECONDS\nNAME\n" */
    LEDGER_LOSS,   /* per worker, a loss of data that has no event yet, as a sentence */
};

/* The strings are borrowed. */
struct ledger_key {
    enum ledger_kind kind;
    const char *handle;
    const char *worker; /* its id; "" unless the kind is per worker */
};

struct ledger_entry {
    uint64_t seq; /* changes with each write */
    int64_t mtime_ns;
    struct buf text; /* the caller finishes it */
};

/* -ENOENT: there is no such record. out->seq is valid even then. */
int ledger_read(const struct ledger *l, struct ledger_key key, struct ledger_entry *out,
                struct err *why);
/* These two fail with -ESTALE unless the record still has this seq, or that is LEDGER_ANY_SEQ. */
int ledger_write(const struct ledger *l, struct ledger_key key, uint64_t seq, struct span text,
                 struct err *why);
int ledger_remove(const struct ledger *l, struct ledger_key key, uint64_t seq, struct err *why);

/* Borrows both, and may change the text. Its error ends the visit. */
typedef int ledger_visit_fn(void *arg, struct ledger_key key, struct ledger_entry *entry);
/* Visits the records of a kind. handle: NULL for all volumes; otherwise the kind is per worker. */
int ledger_visit(const struct ledger *l, enum ledger_kind kind, const char *handle,
                 ledger_visit_fn *visit, void *arg, struct err *why);
/* Removes all records of a volume. A write that is conditional on an earlier read then fails. */
int ledger_forget(const struct ledger *l, const char *handle, struct err *why);

#endif
