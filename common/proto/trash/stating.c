/* stating.c - compares the records before and after a write. */
#include "common/proto/trash/stating.h"

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "common/proto/rename_note.h"

bool key_has_removals(struct span key)
{
    return !key_is_internal(key) || key_class_of(key) == KEY_HOME;
}

bool record_holds_name(struct span key, const struct record *rec)
{
    return record_is_live(rec) && !key_is_soft_deleted(key, rec->mode);
}

/* An alias has neither the value nor the generation of its file. */
static enum removal_kind kind_of_succession(const struct record *cur, const struct record *next)
{
    bool has_alias = record_is_alias(cur) || record_is_alias(next);

    if (has_alias || (cur->rdev != 0 && next->rdev != 0)) {
        if (record_file_id(cur) != record_file_id(next))
            return REMOVAL_REPLACED;
    }
    return !has_alias && cur->size > 0 && record_generation(cur) != next->generation
               ? REMOVAL_OVERWRITTEN
               : REMOVAL_NONE;
}

enum removal_kind removal_kind_of(struct span key, const struct record *cur,
                                  const struct record *next)
{
    bool is_marker = key_is_marker(key);

    /* The target of a move that is withdrawn was never anybody's directory. */
    if (!record_holds_name(key, cur) || (is_marker && marker_origin(cur).number != 0))
        return REMOVAL_NONE;
    if (next->flags & RECORD_TOMBSTONE)
        return cur->expires_ns != 0 && next->mtime_ns == cur->expires_ns ? REMOVAL_EXPIRED
                                                                         : REMOVAL_DELETED;
    if (is_marker)
        return key_is_soft_deleted(key, next->mode) ? REMOVAL_DELETED : REMOVAL_NONE;
    return next->generation != 0 ? kind_of_succession(cur, next) : REMOVAL_NONE;
}

static uint64_t rights_of(const struct record *marker)
{
    const uint64_t owner[] = {marker->mode & ~MODE_SOFT_DELETED, marker->uid, marker->gid};
    uint64_t digest = hash_xxh3(span_of(owner, sizeof(owner)));
    struct span name, value;
    enum attr_kind kind;

    for (size_t pos = 0; attr_next(marker->attrs, &pos, &kind, &name, &value) == 1;)
        if (marker_attr_is_right(kind, name))
            digest += hash_fmix64(hash_xxh3(name) ^ hash_fmix64(hash_xxh3(value)));
    return digest;
}

/* If a client of 0.11.0 has changed the rights, only the date of the version is certain. */
uint64_t marker_held_since_us(const struct record *marker)
{
    struct removal noted = record_removal(marker);

    if (noted.held_since_us != 0 && noted.rights == rights_of(marker))
        return noted.held_since_us;
    return max_u64(ballot_time_us(marker->version.counter), 1);
}

void removal_note_holder(struct removal *removal, struct span key, const struct record *cur,
                         const struct record *next, uint64_t now_us)
{
    removal->held_since_us = removal->rights = 0;
    if (!key_is_marker(key) || (next->flags & RECORD_TOMBSTONE))
        return;
    removal->rights = rights_of(next);
    removal->held_since_us = record_is_live(cur) && rights_of(cur) == removal->rights
                                 ? marker_held_since_us(cur)
                                 : max_u64(now_us, 1);
}
