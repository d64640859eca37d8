/* move_check.c - a list of markers, with what is known of each. */
#include "common/client/names/move_check.h"

#include "common/base/hash.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "common/proto/rename_note.h"

void move_check_fini(struct move_check *mc)
{
    buf_fini(&mc->dirs);
    buf_fini(&mc->path);
}

static void encode_dir(struct buf *out, struct checked_dir d)
{
    buf_bytes16(out, d.key);
    buf_u64(out, d.seen.counter);
    buf_u64(out, d.seen.proposer);
    buf_u32(out, d.seen.epoch);
    buf_u8(out, d.is_listed);
    buf_u64(out, d.number);
}

struct checked_dir move_check_next(struct cursor *c)
{
    struct checked_dir d = {.key = cursor_bytes16(c)};

    d.seen.counter = cursor_u64(c);
    d.seen.proposer = cursor_u64(c);
    d.seen.epoch = cursor_u32(c);
    d.is_listed = cursor_u8(c) != 0;
    d.number = cursor_u64(c);
    return d;
}

void move_check_seen(struct move_check *mc, struct span key, struct ballot version)
{
    encode_dir(&mc->dirs, (struct checked_dir){.key = key, .seen = version});
}

void move_check_path(struct move_check *mc, struct span key)
{
    struct span dir = key_is_marker(key) ? key : key_parent(key);

    if (key.len == 0 || key_is_internal(key))
        return;
    for (; dir.len > 0 && !span_has_prefix(buf_span(&mc->path), dir); dir = key_parent(dir))
        move_check_seen(mc, dir, BALLOT_NONE);
    buf_set(&mc->path, key);
}

void move_check_listed(struct move_check *mc, struct span entries)
{
    struct entry e;

    for (struct cursor c = cursor_of(entries); entry_next(&c, &e) == 1;) {
        if (e.prefix_len == 0 && key_is_marker(e.key) && !e.no_xattrs && !key_is_internal(e.key))
            encode_dir(&mc->dirs, (struct checked_dir){e.key, .is_listed = true, .number = e.rdev});
    }
}

static bool has_left(const struct record *marker)
{
    return !record_is_live(marker) && notes_count(marker->notes, NOTE_FORWARD) > 0;
}

uint64_t marker_move_hint(struct span key, const struct record *rec)
{
    const uint64_t state[] = {key.len, rec->version.counter, rec->version.proposer};

    if (!marker_is_moving(key, rec) && !has_left(rec))
        return 0;
    return hash_xxh3(span_of(state, sizeof(state))) | 1U;
}

bool checked_dir_has_changed(const struct checked_dir *d, const struct record *marker)
{
    if (!ballot_is_none(d->seen) && ballot_cmp(marker->version, d->seen) != 0)
        return true;
    return d->is_listed && (record_is_live(marker) ? marker->rdev != d->number : has_left(marker));
}
