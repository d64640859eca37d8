/*
 * links.h - what a record says about the names of its file (docs/internals/names.md, Hard links).
 * Pure.
 *
 * A file with several names has one *home*, the record that holds its value and a link id for each
 * *alias*. An alias is a name for as long as the home has its id; after that it *dangles*, and
 * counts as deleted. All of them carry the same random *group* number.
 *
 * A home is at a user's key, which is then one of the names, or at an internal key.
 */
#ifndef KVFS_COMMON_PROTO_LINKS_H
#define KVFS_COMMON_PROTO_LINKS_H

#include "common/proto/removal.h"

/* One name of a linked file. `home` is where the home was when the alias was made; borrowed. */
struct alias {
    uint64_t file; /* record_file_id() of the home */
    uint64_t group, id;
    struct span home;
};

/* An alias whose id the home has lost. alias.home is where its file is now, as far as is known. */
struct dangling {
    struct alias alias;
    int64_t deleted_ns;
    struct authorship by;
};

/* A change of a home's link ids. An id of 0 stands for none, and a ctime of 0 for no change. */
struct relink {
    uint64_t dropped, added;
    int64_t ctime_ns;
};

static inline bool record_is_alias(const struct record *r)
{
    return r->links.role == LINK_ALIAS;
}

static inline bool record_is_home(const struct record *r)
{
    return r->links.role == LINK_HOME || r->links.role == LINK_INTERNAL_HOME;
}

/*
 * A snapshot's copy under another name than the file's home is no more open than that alias was:
 * only a token whose prefix is this short may read it. SIZE_MAX for all other records.
 */
static inline size_t record_reach(const struct record *r)
{
    return r->links.role == LINK_COPY && r->n_recent == 2 ? (size_t)r->recent[1] : SIZE_MAX;
}
/* Returns an alias that stands for such a copy, and tells nothing about its file. */
struct record record_as_stand_in(const struct record *copy);

/* Returns the number of names of the file: 0 if r is not live. Not for an alias. */
uint32_t record_n_links(const struct record *r);
/* Returns the alias that r is, borrowing from it; {0} if it is none. */
struct alias record_alias(const struct record *r);
/* True if r is this very alias. */
static inline bool record_is_alias_of(const struct record *r, const struct alias *a)
{
    return record_is_alias(r) && r->links.group == a->group && r->links.id == a->id;
}
/* True if r is the home of this group, and has this link id. */
bool record_has_link(const struct record *r, uint64_t group, uint64_t id);
/*
 * Appends the internal key of a group whose home is at `home`, or was. A reader of an alias tries
 * alias.home, and then this.
 */
void link_internal_key(struct buf *out, uint64_t group, struct span home);

/* Returns the record that replaces r by an alias. It keeps r's version, history and notes. */
struct record record_as_alias(const struct record *r, const struct alias *a);
/*
 * Applies a change to a home, whose ids are then in `ids`; that must be empty before. Without ids
 * it becomes an ordinary record or, if it is internal, a tombstone. 0 or -ENOMEM.
 */
int record_relink(struct record *home, struct relink change, struct buf *ids);

void links_encode(struct buf *out, const struct links *l);
struct links links_decode(struct cursor *c);
bool alias_is_well_formed(const struct alias *a);
bool links_are_well_formed(const struct record *r);

#endif
