/* identities.c - the history of each key's files, from the records that clients propose. */
#include "tests/whole/checks/identities.h"

#include <stdlib.h>

#include "common/base/hash.h"
#include "common/base/hash_table.h"
#include "common/base/id_map.h"
#include "common/base/minmax.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "common/proto/rename_note.h"

/* When something has last happened, and when a different client has last done it. */
struct occurrence {
    const struct session *by;
    uint64_t at_us, by_other_us;
};

struct departure {
    const struct departure *older;
    const struct session *by;
    uint64_t at_us;
};

struct identity {
    struct hash_link by_id, by_group;
    uint64_t generation;
    struct occurrence fates[N_FILE_FATES];
    const struct departure *renames; /* the latest first */
};

/* The time for which one key has led to one file. */
struct naming {
    struct hash_link link; /* by the hash of the key */
    struct identity *file;
    const struct session *by;
    uint64_t first_seq, seq, from_us;
    uint64_t renamed_seq; /* the last value of seq from which the file was renamed; 0: none */
    uint64_t until_us; /* when the second later record without the file was proposed, or VT_NEVER */
    struct occurrence left;    /* the file has been renamed or removed */
    uint64_t claimed_until_us; /* of a marker, by a rename; VT_NEVER: it still is */
};

/* A mount has written a file below a directory after another client. */
struct rivalry {
    struct hash_link link; /* by the hash of the directory's marker */
    const struct session *of;
    uint64_t other_wrote_us;
};

static struct hash_table ids, groups, namings, rivalries;
static struct id_map helped_us; /* by the hash of a directory's marker */

static struct naming *next_naming(struct span key, struct naming *after)
{
    struct hash_link *link =
        hash_table_find(&namings, hash_xxh3(key), after != NULL ? &after->link : NULL);

    return link != NULL ? container_of(link, struct naming, link) : NULL;
}

static struct naming *next_file_of(struct file_ref ref, struct naming *n)
{
    do
        n = next_naming(ref.key, n);
    while (n != NULL && n->until_us < ref.since_us);
    return n;
}

static uint64_t last_us_except(const struct occurrence *o, const struct session *except)
{
    return except != NULL && o->by == except ? o->by_other_us : o->at_us;
}

static struct rivalry *find_rivalry(struct span marker, const struct session *of)
{
    struct hash_link *link = NULL;

    while ((link = hash_table_find(&rivalries, hash_xxh3(marker), link)) != NULL)
        if (container_of(link, struct rivalry, link)->of == of)
            return container_of(link, struct rivalry, link);
    return NULL;
}

/* --- recording --- */

static void note_rivalry(struct span key, const struct session *of, uint64_t other_wrote_us)
{
    while (of != NULL && other_wrote_us != 0 && (key = key_parent(key)).len > 0) {
        struct rivalry *r = find_rivalry(key, of);

        if (r == NULL) {
            r = malloc(sizeof(*r));
            assert(r != NULL);
            *r = (struct rivalry){.of = of};
            hash_table_add(&rivalries, &r->link, hash_xxh3(key));
        }
        r->other_wrote_us = max_u64(r->other_wrote_us, other_wrote_us);
    }
}

static void note_claim(struct naming *n, bool is_claimed)
{
    n->claimed_until_us = is_claimed ? VT_NEVER : min_u64(n->claimed_until_us, vt_now());
}

static void note_occurrence(struct occurrence *o, const struct session *by)
{
    *o = (struct occurrence){by, vt_now(), o->by == by ? o->by_other_us : o->at_us};
}

static void note_fate(struct identity *file, enum file_fate fate, const struct session *by)
{
    for (struct occurrence *o = file->fates; o <= file->fates + fate; o++)
        note_occurrence(o, by);
}

/* NULL: the record is a tombstone, or an alias of no known file. */
static struct identity *identity_of(const struct record *rec)
{
    struct hash_link *link;
    struct identity *file;

    if (!record_is_live(rec))
        return NULL;
    if (rec->links.role == LINK_ALIAS) {
        link = hash_table_find(&groups, rec->links.group, NULL);
        return link != NULL ? container_of(link, struct identity, by_group) : NULL;
    }
    link = hash_table_find(&ids, record_file_id(rec), NULL);
    file = link != NULL ? container_of(link, struct identity, by_id) : calloc(1, sizeof(*file));
    assert(file != NULL);
    if (link == NULL) {
        hash_table_add(&ids, &file->by_id, record_file_id(rec));
        file->generation = rec->generation;
    }
    if (rec->links.group != 0 && rec->links.group != file->by_group.hash) {
        if (file->by_group.hash != 0)
            hash_table_remove(&groups, &file->by_group);
        hash_table_add(&groups, &file->by_group, rec->links.group);
    }
    return file;
}

/* Each replica gets the proposal, and other clients may repeat it. */
static void note_rename(struct naming *n, const struct session *by)
{
    struct departure *d;

    if (n->renamed_seq == n->seq)
        return;
    n->renamed_seq = n->seq;
    d = malloc(sizeof(*d));
    assert(d != NULL);
    *d = (struct departure){n->file->renames, by, vt_now()};
    n->file->renames = d;
}

/* Only a record that builds on the file's departure proves that the departure was chosen. */
static void note_departure(struct naming *n, const struct session *by, const struct record *rec)
{
    struct span to;

    note_claim(n, false);
    note_occurrence(&n->left, by);
    if (rec->seq > n->seq + 1)
        n->until_us = vt_now();
    if (record_forward(rec, n->file->by_id.hash, &to))
        note_rename(n, by);
    else
        note_fate(n->file, FILE_REMOVED, by);
}

void identities_note_proposal(const struct session *by, struct span key, const struct record *rec)
{
    struct identity *file = identity_of(rec);
    struct naming *own = NULL;

    for (struct naming *n = NULL; (n = next_file_of((struct file_ref){key, VT_NEVER}, n)) != NULL;)
        if (n->file == file)
            own = n;
        else if (rec->seq >= n->seq)
            note_departure(n, by, rec);
    if (by != NULL &&
        (!record_is_live(rec) || (own != NULL && own->by != by && own->first_seq == rec->seq)))
        (void)id_map_set(&helped_us, hash_xxh3(key_parent(key)), vt_now());
    if (file == NULL || (own != NULL && rec->seq < own->seq))
        return;
    if (own == NULL) {
        own = malloc(sizeof(*own));
        assert(own != NULL);
        *own = (struct naming){.file = file, .by = by, .from_us = vt_now(), .until_us = VT_NEVER};
        own->first_seq = rec->seq;
        hash_table_add(&namings, &own->link, hash_xxh3(key));
    }
    own->seq = rec->seq;
    note_claim(own, marker_claim(key, rec).id != 0);
    if (rec->links.role != LINK_ALIAS) {
        note_rivalry(key, by, last_us_except(&file->fates[FILE_WRITTEN], by));
        note_fate(file, rec->generation != file->generation ? FILE_OVERWRITTEN : FILE_WRITTEN, by);
        file->generation = rec->generation;
    }
}

/* --- asking --- */

bool file_has_met(struct file_ref file, enum file_fate fate, const struct session *except,
                  uint64_t after_us)
{
    for (struct naming *n = NULL; (n = next_file_of(file, n)) != NULL;)
        if (last_us_except(&n->file->fates[fate], except) > after_us)
            return true;
    return false;
}

bool has_taken_turns_below(struct span marker, const struct session *s, uint64_t after_us)
{
    const struct rivalry *r = find_rivalry(marker, s);

    return r != NULL && r->other_wrote_us > after_us;
}

bool was_being_renamed(struct span marker, uint64_t after_us)
{
    for (struct naming *n = NULL; (n = next_naming(marker, n)) != NULL;)
        if (n->claimed_until_us > after_us)
            return true;
    return false;
}

unsigned count_renames(struct file_ref file, const struct session *except, uint64_t after_us)
{
    unsigned most = 0;

    for (struct naming *n = NULL; (n = next_file_of(file, n)) != NULL;) {
        unsigned count = 0;

        for (const struct departure *d = n->file->renames; d != NULL && d->at_us > after_us;
             d = d->older)
            count += d->by != except;
        most = count > most ? count : most;
    }
    return most;
}

bool has_path_changed(struct span key, const struct session *except, uint64_t after_us)
{
    for (; key.len > 0; key = key_parent(key))
        for (struct naming *n = NULL; (n = next_naming(key, n)) != NULL;)
            if (last_us_except(&n->left, except) > after_us || n->claimed_until_us > after_us)
                return true;
    return false;
}

bool may_mount_have_helped(struct span marker, uint64_t after_us)
{
    return id_map_get(&helped_us, hash_xxh3(marker)) > after_us;
}

bool name_may_be_taken(struct file_ref file, const struct session *creator)
{
    for (struct naming *n = NULL; (n = next_file_of(file, n)) != NULL;)
        if (n->by != creator && n->from_us >= file.since_us)
            return true;
    while ((file.key = key_parent(file.key)).len > 0)
        if (file_has_met(file, FILE_REMOVED, creator, file.since_us))
            return true;
    return false;
}

bool may_be_one_file(struct file_ref a, struct file_ref b)
{
    for (struct naming *x = NULL; (x = next_file_of(a, x)) != NULL;)
        for (struct naming *y = NULL; (y = next_file_of(b, y)) != NULL;)
            if (x->file == y->file)
                return true;
    return span_eq(a.key, b.key);
}
