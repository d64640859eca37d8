/*
 * grammar.h - makes replica requests, answers and entries out of choices. They are well-formed, and
 * have only a few keys and versions, so that they affect each other. Edits may then damage them.
 *
 * A new kind of message needs a line in grammar.c.
 */
#ifndef KVFS_TESTS_FUZZ_GRAMMAR_H
#define KVFS_TESTS_FUZZ_GRAMMAR_H

#include "common/proto/message.h"
#include "tests/fuzz/fuzz.h"

/* The keys in use, in byte order. */
#define GRAMMAR_KEYS 8u
struct span grammar_key(unsigned i);

#define GRAMMAR_CLUSTER 0x51u /* the cluster's id */

/* The blocks in use: trees that share some of them. Children come before their parents. */
#define GRAMMAR_BLOCKS 8u
struct block grammar_block(unsigned i);

/* What a message borrows from; {0} at first. */
struct made {
    struct buf attrs, sums, value, known, bytes;
};
void made_fini(struct made *m);

struct ballot grammar_ballot(struct input *in);
/* Makes a record of that version or none. Its value is in made->value. */
void grammar_record(struct input *in, struct ballot version, struct made *made, struct record *out);
/* Makes a request of a node or client in this ring. Its value or block list is in made->value. */
void grammar_request(struct input *in, uint64_t ring, struct made *made, struct message *out);
/* Makes an answer of that kind; 0: of any. Its value is in made->value, entries in made->bytes. */
void grammar_answer(struct input *in, enum answer_kind wanted, uint64_t clock_ms, struct made *made,
                    struct answer *out);
/* Appends entries in any order. Returns how many. */
unsigned grammar_entries(struct input *in, struct buf *out);

/* Makes up to three changes, of any kind, anywhere. */
void grammar_edit(struct input *in, struct buf *bytes);

#endif
