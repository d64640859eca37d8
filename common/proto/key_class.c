/* key_class.c - the table of key classes, and the form of derived keys. */
#include "common/proto/key_class.h"

#include <assert.h>
#include <endian.h>
#include <errno.h>
#include <string.h>

#include "common/proto/keypath.h"

#define N_DIGITS 16u
#define TRASH_TAIL_LEN 17u /* a NUL, the group and the stamp */
#define PREFIX(s)                                                                                  \
    {                                                                                              \
        (const uint8_t *)(s), sizeof(s) - 1                                                        \
    }

static const char digits[] = "0123456789abcdef";

static const struct key_rules classes[] = {
    [KEY_USER] = {PREFIX(""), false, KEY_WRITERS_OF_SUBJECT, .feed = KEY_FEED_BATCHED,
                  .expires = true},
    [KEY_LOCK] = {PREFIX("\0lock/"), false, KEY_WRITERS_ALL, .feed = KEY_FEED_AT_ONCE},
    [KEY_LEASE] = {PREFIX("\0lease/"), false, KEY_WRITERS_ALL, .feed = KEY_FEED_AT_ONCE},
    [KEY_HOME] = {PREFIX("\0home/"), true, KEY_WRITERS_OF_SUBJECT, .feed = KEY_FEED_BATCHED,
                  .expires = true},
    /* They never change, and one snapshot would push every other change out of the feed. */
    [KEY_SNAPSHOT] = {PREFIX("\0snap/"), true, KEY_WRITERS_NONE, .feed = KEY_FEED_NEVER},
    [KEY_PART] = {PREFIX("\0part/"), true, KEY_WRITERS_NONE, .feed = KEY_FEED_NEVER,
                  .expires = true},
    [KEY_CATALOG] = {PREFIX("\0snapshots"), false, KEY_WRITERS_NONE, .feed = KEY_FEED_AT_ONCE},
    [KEY_JOURNAL] = {PREFIX("\0journal/"), false, KEY_WRITERS_OF_SUBJECT, .feed = KEY_FEED_NEVER,
                     .of_tree = true},
    [KEY_TENANCY] = {PREFIX("\0tenancy/"), false, KEY_WRITERS_OF_SUBJECT, .feed = KEY_FEED_NEVER,
                     .of_tree = true},
    [KEY_RESTORE] = {PREFIX("\0restore/"), false, KEY_WRITERS_OF_SUBJECT, .feed = KEY_FEED_NEVER,
                     .of_tree = true},
    [KEY_TRASH] = {PREFIX("\0gone/"), false, KEY_WRITERS_NONE, .feed = KEY_FEED_NEVER},
    [KEY_SYSTEM] = {PREFIX("\0"), false, KEY_WRITERS_NONE, .feed = KEY_FEED_AT_ONCE},
};

enum key_class key_class_of(struct span key)
{
    enum key_class class = KEY_USER;

    if (key_is_internal(key))
        for (class = KEY_USER + 1; !span_has_prefix(key, classes[class].prefix);)
            class ++;
    return class;
}

const struct key_rules *key_rules(enum key_class class)
{
    return &classes[class];
}

static bool read_number(const uint8_t text[N_DIGITS], uint64_t *out)
{
    uint64_t n = 0;

    for (size_t i = 0; i < N_DIGITS; i++) {
        const char *digit = memchr(digits, text[i], sizeof(digits) - 1);

        if (digit == NULL)
            return false;
        n = n << 4 | (uint64_t)(digit - digits);
    }
    *out = n;
    return true;
}

static void add_number(struct buf *out, uint64_t number)
{
    for (unsigned i = 0; i < N_DIGITS; i++)
        buf_u8(out, (uint8_t)digits[number >> (60 - 4 * i) & 15]);
}

/* Splits a derived key. False: it is of another class, or has no whole number. */
static bool split(struct span key, uint64_t *number, struct span *subject)
{
    const struct key_rules *rules = key_rules(key_class_of(key));
    size_t head_len = rules->prefix.len + N_DIGITS + 1;

    if (!rules->derived || key.len < head_len || key.data[head_len - 1] != '/' ||
        !read_number(key.data + rules->prefix.len, number))
        return false;
    *subject = span_of(key.data + head_len, key.len - head_len);
    return true;
}

void key_of_trash(struct buf *out, struct trash_place place)
{
    const uint64_t tail[] = {htobe64(place.group), htobe64(~place.stamp)};

    assert(classes[KEY_TRASH].prefix.len + TRASH_TAIL_LEN == DERIVED_HEAD_LEN);
    buf_add_span(out, classes[KEY_TRASH].prefix);
    buf_add_span(out, place.name);
    buf_u8(out, 0);
    buf_add(out, tail, sizeof(tail));
}

bool key_trash_place(struct span key, struct trash_place *out)
{
    struct span prefix = classes[KEY_TRASH].prefix, name;
    uint64_t tail[2];

    if (key.len <= DERIVED_HEAD_LEN || !span_has_prefix(key, prefix))
        return false;
    name = span_of(key.data + prefix.len, key.len - DERIVED_HEAD_LEN);
    memcpy(tail, key.data + key.len - sizeof(tail), sizeof(tail));
    if (key_check(name) < 0 || name.data[name.len] != 0 || be64toh(tail[1]) % 2 == 1)
        return false;
    *out = (struct trash_place){name, be64toh(tail[0]), ~be64toh(tail[1])};
    return true;
}

void trash_place_key(struct buf *out, struct trash_place place)
{
    if (place.group != 0)
        key_derive(out, KEY_HOME, place.group, place.name);
    else
        buf_add_span(out, place.name);
}

bool key_subject(struct span key, struct span *out)
{
    struct trash_place place;
    uint64_t number;

    if (key_is_internal(key) && key_trash_place(key, &place)) {
        *out = place.name;
        return true;
    }
    if (key_is_internal(key))
        return split(key, &number, out);
    *out = key;
    return true;
}

struct span key_placed_as(struct span key)
{
    struct span subject;

    return key_subject(key, &subject) ? subject : key;
}

uint64_t key_number(struct span key)
{
    struct span subject;
    uint64_t number;

    return split(key, &number, &subject) ? number : 0;
}

void key_derive(struct buf *out, enum key_class class, uint64_t number, struct span subject)
{
    assert(classes[class].derived && classes[class].prefix.len + N_DIGITS + 1 == DERIVED_HEAD_LEN);
    buf_add_span(out, classes[class].prefix);
    add_number(out, number);
    buf_u8(out, '/');
    buf_add_span(out, subject);
}

void key_of_journal(struct buf *out, struct span tree, uint64_t writer)
{
    buf_add_span(out, classes[KEY_JOURNAL].prefix);
    buf_add_span(out, tree);
    buf_add_str(out, "batch");
    if (writer != 0)
        add_number(out, writer);
}

uint64_t key_journal_writer(struct span key)
{
    uint64_t writer;

    return key.len > N_DIGITS && read_number(key.data + key.len - N_DIGITS, &writer) ? writer : 0;
}

void key_of_tenancy(struct buf *out, struct span tree)
{
    buf_add_span(out, classes[KEY_TENANCY].prefix);
    buf_add_span(out, tree);
    buf_add_str(out, "holder");
}

struct span key_tree(struct span key)
{
    const struct key_rules *rules = key_rules(key_class_of(key));
    size_t start = rules->prefix.len;

    assert(rules->of_tree);
    while (key.data[key.len - 1] != '/')
        key.len--;
    return span_of(key.data + start, key.len - start);
}

int key_check_stored(struct span key)
{
    struct span subject;

    if (key_subject(key, &subject))
        return key_check(subject);
    if (key_rules(key_class_of(key))->derived || key_class_of(key) == KEY_TRASH)
        return -EINVAL;
    return key.len > KEY_LEN_MAX ? -ENAMETOOLONG : key_check(span_of(key.data + 1, key.len - 1));
}

struct span key_parent(struct span key)
{
    const uint8_t *slash = NULL;

    if (key.len > 1 && !key_is_internal(key))
        slash = memrchr(key.data, '/', key.len - 1);
    return span_of(key.data, slash != NULL ? (size_t)(slash - key.data) + 1 : 0);
}
