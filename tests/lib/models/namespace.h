/*
 * namespace.h - records what clients saw of a few names and the files behind them, and checks that
 * some order of their operations explains it on a POSIX file system (linearizability).
 */
#ifndef KVFS_TESTS_LIB_MODELS_NAMESPACE_H
#define KVFS_TESTS_LIB_MODELS_NAMESPACE_H

#include <stdint.h>
#include <stdio.h>

#define NS_NAMES 4u
#define NS_OPS_MAX 64u /* one bit each */

enum ns_kind {
    NS_READ,
    NS_CREATE,         /* exclusively */
    NS_APPEND,         /* to whatever has the name */
    NS_APPEND_TO_FILE, /* as through a descriptor: to `file`, while it has any name */
    NS_UNLINK,
    NS_LINK,
    NS_RENAME,
    NS_RENAME_NOREPLACE,
    NS_WHITEOUT, /* a rename that leaves `file` behind */
    NS_EXCHANGE,
    NS_KINDS,
};

enum ns_outcome {
    NS_UNKNOWN, /* takes effect once, at any time after its start, or never */
    NS_OK,
    NS_ENOENT,
    NS_EEXIST,
    NS_NONE, /* failed, certainly without effect */
};

/* A file as an operation found it. */
struct ns_seen {
    unsigned file; /* 0: not known */
    unsigned n_appends, n_links;
};

struct ns_op {
    enum ns_kind kind;
    enum ns_outcome outcome;
    unsigned name, to;
    unsigned file; /* 1 to NS_OPS_MAX; of a file that it makes, or follows */
    uint64_t start, end;
    struct ns_seen seen; /* at `name`, or of NS_APPEND_TO_FILE */
    int n_links_left;    /* of the file that lost a name; -1: not known */
};

struct ns_history {
    unsigned n;
    struct ns_op ops[NS_OPS_MAX];
};

/* True if some order of the operations respects time and explains every result. */
bool ns_is_linearizable(const struct ns_history *h);
void ns_print(FILE *out, const struct ns_history *h);

#endif
