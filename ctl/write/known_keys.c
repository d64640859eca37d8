/*
 * known_keys.c - lists a page from the key in question onwards, and remembers the range that this
 * has covered. A restore thus costs one listing for each page of existing keys that it touches,
 * and next to none in an empty target. No range is listed twice, so no listing undoes a change.
 */
#include "ctl/write/known_keys.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/client/register/expiry.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "ctl/write/at_rest.h"

#define LISTED_SHIFT 16U
#define SAVED_SHIFT 40U
#define LOOK_MASK UINT64_C(0xffffff)
#define PAGE_LEN 500U
#define PAGE_LEN_OUTSIDE 2U /* a marker and an entry */

/* Includes `from`, but not `to`. An empty `to` is beyond all keys. */
struct range {
    struct buf from, to;
};

static uint64_t id_of(struct span key)
{
    return max_u64(hash_xxh3(key), 1);
}

unsigned known_keys_peek(const struct known_keys *k, struct span key)
{
    return (uint16_t)id_map_get(&k->flags, id_of(key));
}

int known_keys_change(struct known_keys *k, struct span key, unsigned clear, unsigned set)
{
    uint64_t id = id_of(key);
    int rc = id_map_set(&k->flags, id, (id_map_get(&k->flags, id) & ~(uint64_t)clear) | set);

    while (rc == 0 && (set & KNOWN_EXISTS) && (key = key_parent(key)).len > 0 &&
           !(known_keys_peek(k, key) & KNOWN_HAS_ENTRIES))
        rc = known_keys_change(k, key, 0, KNOWN_HAS_ENTRIES);
    return rc;
}

/* Above its flags, a key has a digest of its listed size and mtime, and one of the saved ones. */
static int set_look(struct known_keys *k, struct span key, unsigned shift, uint64_t size,
                    int64_t mtime_ns)
{
    uint64_t id = id_of(key), look = (hash_fmix64(size ^ hash_fmix64((uint64_t)mtime_ns)) | 1);

    return id_map_set(&k->flags, id,
                      (id_map_get(&k->flags, id) & ~(LOOK_MASK << shift)) | (look & LOOK_MASK)
                                                                                << shift);
}

int known_keys_note_saved(struct known_keys *k, struct span key, const struct record *saved)
{
    return set_look(k, key, SAVED_SHIFT, saved->size, saved->mtime_ns);
}

bool known_keys_is_as_saved(const struct known_keys *k, struct span key)
{
    uint64_t state = id_map_get(&k->flags, id_of(key));

    return state >> SAVED_SHIFT != 0 && state >> SAVED_SHIFT == (state >> LISTED_SHIFT & LOOK_MASK);
}

/* --- ranges --- */

static struct range *range_at(const struct known_keys *k, size_t i)
{
    return (struct range *)(void *)k->ranges.data + i;
}

static size_t n_ranges(const struct known_keys *k)
{
    return k->ranges.len / sizeof(struct range);
}

static bool is_before(struct span key, struct span end)
{
    return end.len == 0 || span_cmp(key, end) < 0;
}

/* Returns the index of the first range that ends after the key. */
static size_t find_range(const struct known_keys *k, struct span key)
{
    size_t low = 0, high = n_ranges(k);

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (is_before(key, buf_span(&range_at(k, middle)->to)))
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

/* Takes *r. */
static int insert_range(struct known_keys *k, size_t i, struct range *r)
{
    size_t n_after = n_ranges(k) - i;

    if (r->from.err < 0 || r->to.err < 0 || buf_reserve(&k->ranges, sizeof(*r)) == NULL)
        return -ENOMEM;
    memmove(range_at(k, i + 1), range_at(k, i), n_after * sizeof(*r));
    k->ranges.len += sizeof(*r);
    *range_at(k, i) = *r;
    *r = (struct range){0};
    return 0;
}

static void set_to_end_of(struct buf *out, struct span prefix)
{
    while (prefix.len > 0 && prefix.data[prefix.len - 1] == UINT8_MAX)
        prefix.len--;
    if (buf_set(out, prefix) == 0 && prefix.len > 0)
        out->data[prefix.len - 1]++;
}

/* Keys have no NUL. Few keys, if any, lie between the result and this one. */
static void set_to_just_before(struct buf *out, struct span key)
{
    uint8_t last = key.data[key.len - 1];

    buf_set(out, span_of(key.data, key.len - 1));
    if (last > 1)
        buf_u8(out, last - 1);
    if (last > 1 && out->len < KEY_LEN_MAX)
        buf_u8(out, UINT8_MAX);
}

/* --- listing --- */

static int note_entry(struct known_keys *k, const struct entry *e)
{
    unsigned flags = 0;

    /* A damaged key may be deleted. The write finds out. */
    if ((e->flags & ENTRY_DAMAGED) || expiry_is_due(e->expires_ns, cluster_now(k->cluster)))
        return 0;
    if (!key_is_soft_deleted(e->key, e->mode))
        flags |= KNOWN_EXISTS;
    if (S_ISLNK(e->mode))
        flags |= KNOWN_SYMLINK;
    if (S_ISDIR(e->mode) && (!e->no_xattrs || (e->mode & S_ISGID)))
        flags |= KNOWN_MAY_PASS_ON;
    if (set_look(k, e->key, LISTED_SHIFT, e->size, e->mtime_ns) < 0)
        return -ENOMEM;
    return known_keys_change(k, e->key, 0, flags);
}

/* Notes the page's keys within *r, whose end it first moves up to that of the page. */
static int note_page(struct known_keys *k, struct span prefix, const struct list_result *page,
                     struct range *r)
{
    struct cursor entries = cursor_of(buf_span(&page->entries));
    struct buf end = {0};
    struct entry e;
    int rc;

    if (page->more) {
        buf_set(&end, buf_span(&page->next));
        buf_u8(&end, 1);
    } else {
        set_to_end_of(&end, prefix);
    }
    rc = end.err;
    if (rc == 0 && end.len > 0 && is_before(buf_span(&end), buf_span(&r->to)))
        rc = buf_set(&r->to, buf_span(&end));
    buf_fini(&end);
    while (rc == 0 && entry_next(&entries, &e) == 1)
        if (span_cmp(e.key, buf_span(&r->from)) >= 0 && is_before(e.key, buf_span(&r->to)))
            rc = note_entry(k, &e);
    return rc;
}

/* Adds a range that begins at `from`, which has the prefix, as the one with this index. */
static int list_from(struct known_keys *k, struct span prefix, struct span from, size_t index)
{
    struct list_args args = {.prefix = prefix,
                             .limit =
                                 span_has_prefix(prefix, k->prefix) ? PAGE_LEN : PAGE_LEN_OUTSIDE,
                             .may_pause = true};
    struct list_result page = {0};
    struct range r = {0};
    struct buf after = {0};
    int rc;

    buf_set(&r.from, from);
    if (index < n_ranges(k))
        buf_set(&r.to, buf_span(&range_at(k, index)->from));
    if (from.len > prefix.len)
        set_to_just_before(&after, from);
    do {
        list_result_fini(&page);
        args.start_after = buf_span(&after);
        rc = after.err < 0 ? after.err : at_rest_list(k->cluster, &args, &page);
    } while (rc == 0 && page.more && span_cmp(buf_span(&page.next), from) < 0 &&
             (rc = buf_set(&after, buf_span(&page.next))) == 0);
    if (rc == 0)
        rc = note_page(k, prefix, &page, &r);
    if (rc == 0)
        rc = insert_range(k, index, &r);
    if (rc < 0 && rc != -EACCES)
        err_set(k->err, rc, "cannot list the keys: %s",
                page.why.msg[0] != '\0' ? page.why.msg : strerror(-rc));
    list_result_fini(&page);
    buf_fini(&r.from);
    buf_fini(&r.to);
    buf_fini(&after);
    return rc;
}

/* Returns the shortest prefix of the key that is worth listing, and was not denied yet. */
static struct span prefix_to_list(const struct known_keys *k, struct span key)
{
    struct span prefix = span_has_prefix(key, k->prefix) ? span_of(key.data, k->prefix.len) : key;

    while (prefix.len < key.len && (known_keys_peek(k, prefix) & KNOWN_DENIED)) {
        do
            prefix.len++;
        while (prefix.len < key.len && !key_is_marker(prefix));
    }
    return prefix;
}

/* `at` is the first position from the key on that is not covered; empty: there is none. */
static bool is_answered(const struct known_keys *k, struct span key, struct span at)
{
    unsigned flags = known_keys_peek(k, key);

    if ((flags & KNOWN_DENIED) || !span_has_prefix(at, key))
        return true;
    return at.len > key.len && (!key_is_marker(key) || (flags & KNOWN_HAS_ENTRIES));
}

int known_keys_find(struct known_keys *k, struct span key, unsigned *flags)
{
    struct span at = key;
    int rc = 0;

    while (rc == 0 && !is_answered(k, key, at)) {
        size_t i = find_range(k, at);
        struct span prefix;

        if (i < n_ranges(k) && span_cmp(buf_span(&range_at(k, i)->from), at) <= 0) {
            at = buf_span(&range_at(k, i)->to);
            continue;
        }
        prefix = prefix_to_list(k, key);
        rc = list_from(k, prefix, at, i);
        if (rc == -EACCES)
            rc = known_keys_change(k, prefix, 0, KNOWN_DENIED);
    }
    *flags = known_keys_peek(k, key);
    return rc;
}

void known_keys_fini(struct known_keys *k)
{
    for (size_t i = 0; i < n_ranges(k); i++) {
        buf_fini(&range_at(k, i)->from);
        buf_fini(&range_at(k, i)->to);
    }
    buf_fini(&k->ranges);
    id_map_fini(&k->flags);
}
