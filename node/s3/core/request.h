/*
 * request.h - the state of a request, and its replies.
 *
 * An operation is a chain of steps. Each either replies, or starts one call that leads to the next
 * step, on any thread. So a request needs no lock, and must not be touched after either.
 */
#ifndef KVFS_NODE_S3_CORE_REQUEST_H
#define KVFS_NODE_S3_CORE_REQUEST_H

#include <limits.h>

#include "common/base/list.h"
#include "common/cluster/cluster_move.h"
#include "common/cluster/s3_terms.h"
#include "common/expiry/cluster_expiry.h"
#include "node/routes/service.h"
#include "node/routes/upload.h"
#include "node/s3/protocol/content.h"
#include "node/s3/protocol/name.h"
#include "node/s3/protocol/preconditions.h"
#include "node/s3/protocol/integrity.h"

/*
 * The charge for shifting stored data into new blocks. That takes four times MEMORY_REWRITE, which
 * is this much on a small machine. Larger ones have room for the rest outside the budget.
 */
#define S3_REWRITE_LEN (2U << 20)

struct s3_request;
typedef void s3_step(struct s3_request *rq);

struct s3_opts {
    const char *addr;      /* the HOST:PORT that it serves */
    const char *domain;    /* below which a host name is that of a bucket; may be NULL */
    uint64_t upload_ttl_s; /* how long a multipart upload may take */
};

/* What all requests share. */
struct s3 {
    struct s3_opts opts;
    char hostname[HOST_NAME_MAX + 1]; /* of this machine */
    struct service *service;
    struct workers *workers; /* for what would hold up an I/O thread */
    struct known_buckets *buckets;
    struct known_rules *rules;
    struct known_dirs *clear_dirs; /* append_only.c */
};

enum s3_phase {
    PHASE_CHECKING,
    PHASE_DEFERRED, /* the body waits for a call of the cluster */
    PHASE_RECEIVING,
    PHASE_RUNNING,
};

/* The call under way; private to calls.c, each.c and known_rules.c. */
struct s3_call {
    s3_step *then;
    union {
        struct read_args read;
        struct write_args write;
        struct list_args list;
        struct run_args run;
    };
};

/* The object that a request stores (store.h). */
struct s3_object {
    struct preconditions conditions;
    struct buf metadata; /* attributes */
    struct integrity integrity;
    struct buf parts;    /* the table of parts.h; may be empty */
    struct buf source;   /* of a copied part: PART_SOURCE_ATTR */
    struct buf ceilings; /* of an object with such parts (rights.h) */
    struct patch patch;
    bool replaces_parts;    /* which a quota has counted already */
    struct buf kept, attrs; /* of the latest draft: the file's earlier attributes; all */
};

/* The multipart upload that a request names (multipart.h). */
struct s3_multipart {
    uint64_t id;
    uint16_t part;  /* 0: the request is not about one */
    struct buf key; /* of the upload's record or the part's, while that is read or written */
    int64_t expires_ns;
    struct integrity integrity; /* only the algorithm and type of the checksum */
    bool may_be_claimed;        /* claim.h */
    s3_step *then;
};

struct s3_request {
    struct s3 *s3;
    struct service *service;
    struct exchange *x;
    enum s3_phase phase;
    s3_step *resume; /* what the server's next begin() does */
    const struct s3_operation *op;
    void *state; /* the operation's own, zeroed at first */

    struct s3_name name;
    struct buf suspect; /* "BUCKET/" that the host may name (addressing.h); usually empty */
    struct fields query;
    struct fields headers; /* once it is authenticated, also the query's x-amz-* */
    struct scope scope;    /* in the request's bucket */
    struct s3_terms terms;
    struct scope first_scope; /* of the credentials; for s3_scope_at() */
    struct actor actor;       /* has a token once the signature is verified */
    struct traffic_counts counted;
    bool is_visitor; /* see visit.h */
    enum public_use public_use;
    bool has_cors_rule; /* a rule of the bucket has added its headers to the reply */
    bool awaited_tokens;
    struct sigv4_chain *chain, own_chain; /* NULL: no signature was checked */

    struct post *post; /* NULL unless the body is a form, whose fields become the headers */
    struct content content;
    struct buf document;   /* BODY_XML */
    struct upload *upload; /* BODY_DATA */
    int document_err;      /* of its wait for memory */
    struct budget_claim memory;
    s3_step *with_memory; /* follows s3_begin_work() */

    struct s3_call call;
    struct move_call moves;
    struct read_result read; /* the results of the latest calls */
    struct write_result written;
    struct list_result listed;
    uint64_t dirs_generation; /* append_only.c */
    uint64_t bucket_asked_us; /* when bucket_require() began */
    s3_step *with_bucket;     /* follows bucket_require() and its like */
    struct walk *walk;
    struct expiry_edit rules;   /* for s3_replace_rules() */
    struct list awaiting_rules; /* known_rules.c */
    struct s3_object object;
    struct s3_multipart multipart;
};

void s3_reply(struct s3_request *rq, struct response *r); /* takes *r */
void s3_reply_status(struct s3_request *rq, unsigned status);
/* Ends the document in r->text, and replies 200 with *r. */
void s3_reply_xml(struct s3_request *rq, struct response *r, const char *root);
/*
 * Call before work whose time grows with `size` bytes, once the conditions are known to hold. If it
 * takes long, the response begins with 200 and blanks, and even an error is only its body.
 */
void s3_expect_delay(struct s3_request *rq, uint64_t size);
/*
 * Calls s3_expect_delay(), and takes the next step once the request holds memory_len bytes of the
 * budget; or replies with an error.
 */
void s3_begin_work(struct s3_request *rq, uint64_t size, uint64_t memory_len, s3_step *then);
void s3_fail(struct s3_request *rq, enum s3_code code, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
/* Replies with an error of the client. why may be NULL. */
void s3_fail_errno(struct s3_request *rq, int err, const struct err *why);

/* Returns the request's scope in the bucket of this key. */
struct scope s3_scope_at(const struct s3_request *rq, struct span key);
/*
 * Returns S3_OK if the request's token has this role for the key. Append-only credentials count as
 * writers as far as the operation's `appending` says.
 */
enum s3_code s3_allow(const struct s3_request *rq, enum role role, struct span key,
                      struct err *why);
/* Reads a parameter that is a number; *out stays as it is if there is none. */
enum s3_code s3_number(const struct s3_request *rq, const char *param, uint64_t *out,
                       struct err *why);

#endif
