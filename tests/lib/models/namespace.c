/* namespace.c - the model of names and files, and a depth-first search for an order. */
#include "tests/lib/models/namespace.h"

#include <inttypes.h>
#include <stdlib.h>

#include "common/base/hash.h"

#define VISITED_SLOTS (1u << 14) /* a state that is evicted only costs time */

struct model {
    uint64_t done; /* bit i: ops[i] has its place */
    uint8_t files[NS_NAMES];
    uint8_t n_appends[NS_OPS_MAX + 12 - NS_NAMES]; /* by file; its size leaves no padding */
};

static unsigned n_links(const struct model *m, unsigned file)
{
    unsigned n = 0;

    for (unsigned i = 0; i < NS_NAMES; i++)
        n += file != 0 && m->files[i] == file;
    return n;
}

/* If several errors apply, POSIX allows any of them. */
static bool may_fail_with(const struct model *m, const struct ns_op *op, enum ns_outcome error)
{
    bool has_name = m->files[op->name] != 0, has_to = m->files[op->to] != 0;

    if (error == NS_EEXIST)
        return op->kind == NS_CREATE
                   ? has_name
                   : has_to && (op->kind == NS_LINK || op->kind == NS_RENAME_NOREPLACE);
    if (op->kind == NS_APPEND_TO_FILE)
        return n_links(m, op->file) == 0;
    return op->kind != NS_CREATE && (!has_name || (op->kind == NS_EXCHANGE && !has_to));
}

static bool saw(const struct model *m, unsigned file, const struct ns_seen *seen)
{
    return seen->file == 0 || (seen->file == file && seen->n_appends == m->n_appends[file] &&
                               seen->n_links == n_links(m, file));
}

/* False if the operation cannot have had its result in this state. */
static bool apply(struct model *m, const struct ns_op *op)
{
    uint8_t *name = &m->files[op->name], *to = &m->files[op->to];
    uint8_t file = op->kind == NS_APPEND_TO_FILE ? (uint8_t)op->file : *name;
    uint8_t loser = op->kind == NS_UNLINK ? file : *to;

    if (op->outcome == NS_ENOENT || op->outcome == NS_EEXIST)
        return may_fail_with(m, op, op->outcome);
    if (may_fail_with(m, op, NS_ENOENT) || may_fail_with(m, op, NS_EEXIST) ||
        !saw(m, file, &op->seen))
        return false;
    if (op->kind == NS_CREATE) {
        *name = (uint8_t)op->file;
    } else if (op->kind == NS_APPEND || op->kind == NS_APPEND_TO_FILE) {
        m->n_appends[file]++;
    } else if (op->kind == NS_UNLINK) {
        *name = 0;
    } else if (op->kind == NS_LINK) {
        *to = file;
    } else if (op->kind != NS_READ && *to != file) {
        *name = op->kind == NS_EXCHANGE ? *to : op->kind == NS_WHITEOUT ? (uint8_t)op->file : 0;
        *to = file;
    }
    return op->n_links_left < 0 || (unsigned)op->n_links_left == n_links(m, loser);
}

static bool search(const struct ns_history *h, const struct model *m, uint64_t *visited)
{
    uint64_t hash = hash_xxh3(span_of(m, sizeof(*m))) | 1, first_end = UINT64_MAX;

    if (visited[hash / 2 % VISITED_SLOTS] == hash)
        return false;
    visited[hash / 2 % VISITED_SLOTS] = hash;
    for (unsigned i = 0; i < h->n; i++) {
        if (!(m->done >> i & 1) && h->ops[i].outcome != NS_UNKNOWN && h->ops[i].end < first_end)
            first_end = h->ops[i].end;
    }
    if (first_end == UINT64_MAX)
        return true;
    for (unsigned i = 0; i < h->n; i++) {
        struct model next = *m;

        next.done |= UINT64_C(1) << i;
        if (next.done != m->done && h->ops[i].start <= first_end && apply(&next, &h->ops[i]) &&
            search(h, &next, visited))
            return true;
    }
    return false;
}

bool ns_is_linearizable(const struct ns_history *h)
{
    uint64_t *visited = calloc(VISITED_SLOTS, sizeof(*visited));
    struct model start = {0};
    bool found;

    if (visited == NULL)
        abort();
    for (unsigned i = 0; i < h->n; i++)
        start.done |= (uint64_t)(h->ops[i].outcome == NS_NONE) << i;
    found = search(h, &start, visited);
    free(visited);
    return found;
}

void ns_print(FILE *out, const struct ns_history *h)
{
    static const char *const kinds[NS_KINDS] = {"read",     "create",  "append", "append-to-file",
                                                "unlink",   "link",    "rename", "noreplace",
                                                "whiteout", "exchange"};
    static const char *const outcomes[] = {"unknown", "ok", "ENOENT", "EEXIST", "no effect"};

    for (const struct ns_op *op = h->ops; op < h->ops + h->n; op++)
        fprintf(out,
                "%9" PRIu64 " %9" PRIu64 " %s %u %u file %u: %s, saw file %u with %u appends and "
                "%u links, left %d\n",
                op->start, op->end, kinds[op->kind], op->name, op->to, op->file,
                outcomes[op->outcome], op->seen.file, op->seen.n_appends, op->seen.n_links,
                op->n_links_left);
}
