/*
 * sections.h - divides this node's keys into short sections, and marks those in which a key has
 * been deleted since their last scan. So a scan's work follows the deletions. Memory is bounded:
 * in a large store the sections grow. Any thread; no I/O.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_SECTIONS_H
#define KVFS_NODE_REPLICA_TABLES_SECTIONS_H

#include "common/base/buf.h"

#define SECTION_KEYS 64U

struct sections;

/* Begins with one marked section. NULL: out of memory. */
struct sections *sections_new(size_t bytes_max);
void sections_free(struct sections *s); /* NULL is allowed */

/* Call these once the change is visible to listings. */
void sections_mark(struct sections *s, struct span key);
void sections_mark_all(struct sections *s);

/*
 * Advances *after over the unmarked sections, and returns a serial for the listing that begins
 * there; 0: no later section is marked.
 */
uint64_t sections_seek(struct sections *s, struct buf *after);

struct scanned_page {
    uint64_t serial; /* of sections_seek(); 0: the page needs another scan */
    struct span after;
    const struct span *ends; /* of its sections, which should have SECTION_KEYS keys each */
    unsigned n_ends;
    bool more; /* otherwise a further section reaches to the end of all keys */
};
/* Divides the page anew, and unmarks it unless it was marked again. Needs memory to do that. */
void sections_redraw(struct sections *s, const struct scanned_page *page);

#endif
