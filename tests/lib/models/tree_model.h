/*
 * tree_model.h - a small directory tree in memory, and random calls that are valid on it. Each key
 * that can exist has a *slot*; the first ones are the markers of the directories.
 */
#ifndef KVFS_TESTS_LIB_MODELS_TREE_MODEL_H
#define KVFS_TESTS_LIB_MODELS_TREE_MODEL_H

#include "common/proto/record.h"
#include "tests/lib/rng.h"

#define MODEL_TREE "t/"
#define MODEL_DIRS 7U /* slot 0 is the tree itself, which always exists and has no marker */
#define MODEL_SLOTS (4 * MODEL_DIRS)

/* A digest of what each slot has; 0: nothing. */
struct tree_image {
    uint64_t slots[MODEL_SLOTS];
};

struct model_file {
    uint64_t number; /* 0: unused */
    uint32_t mode;
    struct buf bytes;
};

/* {0} is empty. */
struct tree_model {
    struct model_file files[MODEL_SLOTS];
    struct model_file *slots[MODEL_SLOTS];
    uint64_t n_calls;
};

enum model_kind {
    MODEL_PUT, /* or mkdir */
    MODEL_PATCH,
    MODEL_CHMOD,
    MODEL_REMOVE,
    MODEL_RENAME, /* of a file or a directory */
    MODEL_LINK,
};

struct model_call {
    enum model_kind kind;
    unsigned slot, to;
    uint64_t serial; /* unique; also the number of a new file */
    uint32_t mode;
    /* Of a put or patch: so many bytes at the offset, in a file that then has this size. */
    uint64_t offset, length, size;
};

void model_fini(struct tree_model *m);
struct span model_key(unsigned slot);
unsigned model_slot(struct span key); /* 0: it has none */
unsigned model_parent(unsigned slot);

struct model_call model_draw(struct tree_model *m, struct rng *rng);
void model_fill(const struct model_call *call, uint8_t *bytes); /* what it writes */
void model_apply(struct tree_model *m, const struct model_call *call);

struct tree_image model_image(const struct tree_model *m);
/* Returns what an image has for a slot with this record. */
uint64_t model_digest(const struct record *rec, struct span value);

#endif
