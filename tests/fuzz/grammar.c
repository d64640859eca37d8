/* grammar.c - makes replica requests, answers and entries out of choices. */
#include "tests/fuzz/grammar.h"

#include <assert.h>
#include <string.h>

#define N_ELEMENTS(a) (sizeof(a) / sizeof((a)[0]))

enum key_rule { KEY_ONE, KEY_PREFIX, KEY_NONE };

/* What each kind of request has, besides the fields that are set for all. */
static const struct {
    enum message_kind kind;
    uint32_t flags;
    enum key_rule key;
} requests[] = {
    {MSG_READ, MSG_WANT_VALUE | MSG_PEEK | MSG_PROMISE, KEY_ONE},
    {MSG_PREPARE, MSG_WANT_VALUE, KEY_ONE},
    {MSG_ACCEPT, MSG_SAME_VALUE | MSG_RESTORE | MSG_SPLICE, KEY_ONE},
    {MSG_LIST, MSG_DELIMITER | MSG_NO_SKIP | MSG_WANT_VALUE | MSG_RESOLVE, KEY_PREFIX},
    {MSG_HELLO, 0, KEY_NONE},
    {MSG_DIGEST, 0, KEY_NONE},
    {MSG_KEYS, 0, KEY_NONE},
    {MSG_DROP, 0, KEY_ONE},
    {MSG_STAGE, MSG_RESTORE | MSG_FROM, KEY_ONE},
    {MSG_FETCH, 0, KEY_ONE},
    {MSG_HOLD, MSG_RESTORE, KEY_ONE},
    {MSG_REAP, MSG_DROPS, KEY_NONE},
    {MSG_TURN, 0, KEY_ONE},
    {MSG_DELEGATE, 0, KEY_NONE},
    {MSG_TRASH, MSG_DELIMITER | MSG_NO_SKIP, KEY_PREFIX},
    {MSG_PLEDGE, MSG_PROMISE | MSG_RESTORE, KEY_NONE},
    {MSG_SHARDS, 0, KEY_ONE},
};

static const struct {
    enum answer_kind kind;
    bool has_record, has_peek, has_entries;
} answers[] = {
    {ANS_STATE, true, true, false},        {ANS_PROMISE, true, false, false},
    {ANS_ACCEPTED, false, false, false},   {ANS_REFUSE, false, false, false},
    {ANS_NEED_VALUE, false, false, false}, {ANS_LIST, false, false, true},
    {ANS_HELLO, false, false, false},      {ANS_ERROR, false, false, false},
    {ANS_DIGEST, false, false, false},     {ANS_KEYS, false, false, true},
    {ANS_BLOCKS, false, false, false},     {ANS_DELEGATE, false, false, false},
};

struct span grammar_key(unsigned i)
{
    static const char *const keys[GRAMMAR_KEYS] = {"a",     "a/",    "a/b", "a/b/c",
                                                   "a/d/e", "a0/%2", "b",   "\xff/\n"};

    assert(i < GRAMMAR_KEYS);
    return span_str(keys[i]);
}

struct block grammar_block(unsigned i)
{
    static const char *const data[] = {"a", "bb", "ccc", "dddd"};
    static const unsigned children[][2] = {{0, 1}, {1, 2}, {3, 3}, {4, 5}};
    static struct block_ref refs[N_ELEMENTS(children)][3]; /* with a hole in the middle */
    static struct block blocks[GRAMMAR_BLOCKS];
    struct block_series series = block_series_of(1, 1);
    struct block *b = blocks;

    assert(i < GRAMMAR_BLOCKS);
    if (blocks[i].bytes.len > 0)
        return blocks[i];
    for (size_t k = 0; k < N_ELEMENTS(data); k++, b++) {
        b->bytes = span_str(data[k]);
        b->ref = block_name(&series, 0, b->bytes);
    }
    for (size_t k = 0; k < N_ELEMENTS(children); k++, b++) {
        refs[k][0] = blocks[children[k][0]].ref;
        refs[k][2] = blocks[children[k][1]].ref;
        b->bytes = span_of(refs[k], sizeof refs[k]);
        b->ref = block_name(&series, refs[k][0].level + 1u, b->bytes);
    }
    return blocks[i];
}

static struct block_ref pick_ref(struct input *in)
{
    return grammar_block(input_pick(in, GRAMMAR_BLOCKS)).ref;
}

/* Appends a list of some of the blocks, children first or parents first, with any origins. */
static void pick_blocks(struct input *in, struct buf *out)
{
    unsigned left_out = input_u8(in), how = input_u8(in), n = 0;
    struct block blocks[GRAMMAR_BLOCKS];

    for (unsigned i = 0; i < GRAMMAR_BLOCKS; i++) {
        if (left_out >> i & 1)
            continue;
        blocks[n] = grammar_block(how & 1 ? GRAMMAR_BLOCKS - 1 - i : i);
        blocks[n++].origin = how & 2 ? pick_ref(in) : BLOCK_HOLE;
    }
    block_list_encode(out, blocks, n);
}

static void pick_tree(struct input *in, struct made *made, struct record *r)
{
    r->flags = RECORD_TREE;
    r->root = pick_ref(in);
    r->size = block_reach(r->root.level) - input_u8(in);
    if (input_u8(in) == 0xff)
        r->root = BLOCK_HOLE;
    pick_blocks(in, &made->value);
}

void made_fini(struct made *m)
{
    buf_fini(&m->attrs);
    buf_fini(&m->sums);
    buf_fini(&m->value);
    buf_fini(&m->known);
    buf_fini(&m->bytes);
}

static struct span pick_key(struct input *in)
{
    return grammar_key(input_pick(in, GRAMMAR_KEYS));
}

/* A position or prefix: a key, the beginning of one, or any bytes. */
static struct span pick_position(struct input *in)
{
    static const char *const some[] = {"", "a/", "a", "a/b", "a/b/", "a0", "\xff"};
    unsigned i = input_pick(in, N_ELEMENTS(some) + 2);

    if (i < N_ELEMENTS(some))
        return span_str(some[i]);
    return i == N_ELEMENTS(some) ? pick_key(in) : input_bytes(in, input_u8(in));
}

static uint64_t pick_number(struct input *in)
{
    static const uint64_t some[] = {0,
                                    1,
                                    2,
                                    100,
                                    1000,
                                    CHUNK_SIZE - 1,
                                    CHUNK_SIZE,
                                    CHUNK_SIZE + 1,
                                    UINT64_C(1) << 40,
                                    INT64_MAX,
                                    UINT64_MAX};
    unsigned i = input_pick(in, N_ELEMENTS(some) + 1);

    return i < N_ELEMENTS(some) ? some[i] : input_u64(in);
}

struct ballot grammar_ballot(struct input *in)
{
    unsigned v = input_u8(in);

    if (v == 0xff)
        return (struct ballot){pick_number(in) | 1, pick_number(in), 0};
    return (struct ballot){1 + v / 4, 1 + v % 4, 0};
}

static void pick_value(struct input *in, struct buf *out)
{
    static const size_t lens[] = {
        0, 1, 5, 200, INLINE_VALUE_MAX, INLINE_VALUE_MAX + 1, CHUNK_SIZE + 5};
    size_t len = lens[input_pick(in, N_ELEMENTS(lens))];
    uint8_t fill = input_u8(in);
    uint8_t *room;

    buf_clear(out);
    room = buf_reserve(out, len);
    CLAIM(len == 0 || room != NULL);
    if (len > 0)
        memset(room, fill, len);
    out->len = len;
}

void grammar_record(struct input *in, struct ballot version, struct made *made, struct record *out)
{
    struct record r = {.version = version};
    unsigned what = input_u8(in);

    buf_clear(&made->value);
    buf_clear(&made->attrs);
    buf_clear(&made->sums);
    *out = r;
    if (ballot_is_none(version))
        return;
    r.seq = input_u8(in);
    r.n_recent = (uint8_t)(input_u8(in) % (RECENT_MAX + 1));
    for (unsigned i = 0; i < r.n_recent; i++)
        r.recent[i] = r.seq + i;
    r.generation = what >> 6;
    if (what & 1) {
        r.flags = RECORD_TOMBSTONE;
    } else if (r.generation != 0 && (what & 32)) {
        pick_tree(in, made, &r);
    } else {
        pick_value(in, &made->value);
        r.size = made->value.len;
        r.mode = what & 2 ? 0100644 : 0;
        r.mtime_ns = (int64_t)pick_number(in);
        if (what & 4)
            attr_add(&made->attrs, ATTR_CONTENT_TYPE, span_of(NULL, 0), span_str("text/plain"));
        if (what & 8)
            attr_add(&made->attrs, ATTR_XATTR, span_str("user.x"), input_bytes(in, input_u8(in)));
    }
    if (!record_is_tree(&r))
        record_sums(&made->sums, buf_span(&made->value));
    r.attrs = buf_span(&made->attrs);
    r.sums = buf_span(&made->sums);
    *out = r;
}

/* A bitmap of all buckets, with a repeated pattern. */
static struct span pick_buckets(struct input *in, struct made *made)
{
    unsigned pattern = input_u8(in), every = 1 + input_pick(in, 8);

    buf_clear(&made->bytes);
    for (unsigned i = 0; i < DIGEST_BUCKETS / 8; i++)
        buf_u8(&made->bytes, i % every == 0 ? (uint8_t)pattern : 0);
    return buf_span(&made->bytes);
}

static struct span pick_tombstones(struct input *in, struct made *made)
{
    unsigned keys = input_u8(in);

    buf_clear(&made->bytes);
    for (unsigned i = 0; i < GRAMMAR_KEYS; i++)
        if (keys >> i & 1)
            tombstone_list_add(&made->bytes, grammar_key(i), grammar_ballot(in));
    return buf_span(&made->bytes);
}

static struct span pick_key_of(struct input *in, enum key_rule rule)
{
    switch (rule) {
    case KEY_ONE:
        return pick_key(in);
    case KEY_PREFIX:
        return pick_position(in);
    default:
        return span_of(NULL, 0);
    }
}

static void add_block_fields(struct input *in, struct made *made, struct message *m)
{
    if (m->flags & MSG_FROM)
        m->source_key = m->key;
    else if (m->kind == MSG_STAGE)
        pick_blocks(in, &made->value);
    if (m->kind == MSG_STAGE || record_is_tree(&m->record)) {
        m->flags &= MSG_RESTORE | MSG_FROM;
        m->length = made->value.len;
    }
    if (m->kind == MSG_FETCH || m->kind == MSG_HOLD || m->kind == MSG_PLEDGE ||
        m->kind == MSG_SHARDS || (m->flags & MSG_FROM)) {
        for (unsigned n = input_pick(in, GRAMMAR_BLOCKS); n > 0; n--)
            block_ref_encode(&made->bytes, pick_ref(in));
        m->refs = buf_span(&made->bytes);
    }
}

/* Leaves the first bytes out of a small value, or drops the flag. */
static void pick_splice(struct input *in, struct made *made, struct message *m)
{
    size_t len = made->value.len;

    if ((m->flags & MSG_SAME_VALUE) || len == 0 || len > INLINE_VALUE_MAX) {
        m->flags &= ~(uint32_t)MSG_SPLICE;
        return;
    }
    m->source_key = pick_key(in);
    m->spliced_len = (uint32_t)(len - pick_number(in) % len);
    made->value.len -= m->spliced_len;
    memmove(made->value.data, made->value.data + m->spliced_len, made->value.len);
}

/* Two holders meet in three directories. */
static void pick_claims(struct input *in, struct made *made, struct message *m)
{
    static const char *const prefixes[] = {"a/", "a/b/", "a0/"};

    buf_clear(&made->bytes);
    for (unsigned n = 1 + input_pick(in, 3); n > 0; n--) {
        struct span prefix = span_str(prefixes[input_pick(in, N_ELEMENTS(prefixes))]);

        claim_add(&made->bytes, (struct claim){input_pick(in, 4), prefix});
    }
    m->key = span_of("\0journal/batch", 14);
    m->claim = input_pick(in, CLAIM_RETURN + 1);
    m->claims = buf_span(&made->bytes);
    m->ext.is_listed = true;
    extension_require(&m->ext, EXT_HOLDER, 1 + input_pick(in, 2));
}

void grammar_request(struct input *in, uint64_t ring, struct made *made, struct message *out)
{
    unsigned kind = input_pick(in, N_ELEMENTS(requests)), how = input_u8(in);
    struct message m = {.kind = requests[kind].kind, .ring = ring, .budget_ms = 1000};

    m.flags = input_u8(in);
    m.format = FORMAT_NEWEST;
    m.cluster = m.flags >> 7 ? GRAMMAR_CLUSTER + (m.flags >> 6 & 1) : 0;
    m.flags |= how & 128 ? MSG_PROMISE | MSG_DROPS | MSG_FROM | MSG_SPLICE | MSG_RESOLVE : 0;
    m.flags &= requests[kind].flags;
    m.key = pick_key_of(in, requests[kind].key);
    m.ballot = grammar_ballot(in);
    if (how & 1)
        m.pin = grammar_ballot(in);
    m.offset = how & 2 ? pick_number(in) : 0;
    m.length = how & 4 ? pick_number(in) : UINT64_MAX;
    if (how & 8)
        m.ring = input_u64(in);
    if (how & 16)
        m.budget_ms = input_u8(in);
    if (how & 32)
        m.deadline_ms = input_u16(in);
    m.node = how & 64 ? (uint32_t)pick_number(in) : input_pick(in, 4);
    m.limit = 1 + (how & 64 ? input_u8(in) : 9);
    if (m.kind == MSG_HELLO) {
        m.incarnation = pick_number(in);
        m.recovering = how & 128 ? NODE_RECOVERING : how & 16 ? NODE_ANNOUNCING : NODE_WHOLE;
    }
    if (m.kind == MSG_LIST || m.kind == MSG_KEYS || m.kind == MSG_TRASH)
        m.start_after = pick_position(in);
    if (m.kind == MSG_DIGEST) {
        m.group = how & 128 ? input_pick(in, DIGEST_GROUPS) : MESSAGE_GROUP_NONE;
        m.digest = how & 64 ? input_u64(in) : 0;
    }
    if (m.kind == MSG_KEYS && (how & 128))
        m.buckets = pick_buckets(in, made);
    if (m.kind == MSG_ACCEPT)
        grammar_record(in, m.ballot, made, &m.record);
    if (m.kind == MSG_REAP)
        m.tombstones = pick_tombstones(in, made);
    if (m.kind == MSG_TURN)
        m.turn = (struct turn_request){how % (TURN_EXTEND + 1), m.node, m.limit, how};
    if (m.kind == MSG_DELEGATE)
        pick_claims(in, made, &m);
    add_block_fields(in, made, &m);
    if (m.flags & MSG_SPLICE)
        pick_splice(in, made, &m);
    if ((m.flags & MSG_SAME_VALUE) && ballot_is_none(m.pin))
        m.pin = grammar_ballot(in);
    *out = m;
}

static void pick_entry(struct input *in, struct entry *out)
{
    unsigned what = input_u8(in);
    struct entry e = {.key = what & 1 ? pick_position(in) : pick_key(in)};

    if (e.key.len == 0 || memchr(e.key.data, 0, e.key.len) != NULL)
        e.key = pick_key(in);
    if (what & 2)
        e.prefix_len = (uint32_t)(input_u8(in) % (e.key.len + 1));
    e.version = grammar_ballot(in);
    if (what & 4)
        e.flags = RECORD_TOMBSTONE;
    else if (what & 8)
        e.size = input_u16(in);
    if (what & 16)
        e.rdev = input_u64(in);
    e.generation = what >> 6;
    if ((what & 24) == 24) {
        e.has_value_id = true;
        e.value_id = e.rdev;
        e.integrity = e.key;
    }
    if ((what & 28) == 16 && e.rdev != 0) {
        e.flags = ENTRY_INTENT;
        e.group = e.link_id = e.rdev;
        e.home = grammar_key(e.rdev % GRAMMAR_KEYS);
    }
    if (what & 32)
        entry_of_damage(&e, e.key);
    *out = e;
}

unsigned grammar_entries(struct input *in, struct buf *out)
{
    unsigned n = input_pick(in, 16);
    struct entry e;

    for (unsigned i = 0; i < n; i++) {
        pick_entry(in, &e);
        entry_encode(out, &e);
    }
    return n;
}

static void pick_block_states(struct input *in, struct made *made, struct answer *a)
{
    buf_clear(&made->attrs);
    for (unsigned n = input_pick(in, GRAMMAR_BLOCKS); n > 0; n--)
        buf_u8(&made->attrs, (uint8_t)input_pick(in, BLOCK_DAMAGED + 1));
    a->states = buf_span(&made->attrs);
    if (input_u8(in) & 1)
        pick_blocks(in, &made->bytes);
}

void grammar_answer(struct input *in, enum answer_kind wanted, uint64_t clock_ms, struct made *made,
                    struct answer *out)
{
    unsigned kind = 0, how;
    struct answer a = {.clock_ms = clock_ms, .incarnation = 1};

    if (wanted == 0)
        kind = input_pick(in, N_ELEMENTS(answers));
    while (wanted != 0 && answers[kind].kind != wanted)
        kind++;
    how = input_u8(in);
    a.kind = answers[kind].kind;
    if (how & 1)
        a.clock_ms = pick_number(in);
    if (how & 2)
        a.incarnation = pick_number(in);
    buf_clear(&made->known);
    a.n_known = how & 4 ? input_pick(in, 4) : 0;
    for (unsigned i = 0; i < a.n_known; i++)
        answer_add_known(&made->known, input_u8(in), pick_number(in));
    a.known = buf_span(&made->known);
    a.ballot = grammar_ballot(in);
    buf_clear(&made->value);
    if (answers[kind].has_record) {
        struct ballot none = BALLOT_NONE;

        grammar_record(in, how & 8 ? none : grammar_ballot(in), made, &a.record);
        a.has_value = how & 16;
        if (a.has_value && made->value.len > CHUNK_SIZE && (how & 32))
            a.value_offset = CHUNK_SIZE;
    }
    a.has_peek = answers[kind].has_peek && (how & 64);
    if (a.has_peek)
        pick_entry(in, &a.peek);
    buf_clear(&made->bytes);
    if (answers[kind].has_entries)
        a.n_entries = grammar_entries(in, &made->bytes);
    if (how & 128) {
        a.more = answers[kind].has_entries;
        a.n_entries += input_u8(in) == 0xff;
        a.floor = a.disk_free = a.n_keys = a.n_bytes = pick_number(in);
        a.recovering = input_u8(in) % 3;
        a.store = span_str("made up");
        a.ailment = a.more ? span_str("it burns") : (struct span){0};
        if (a.kind == ANS_KEYS)
            a.next = pick_key(in);
    }
    a.same = how & 1;
    if (a.kind == ANS_DIGEST && !a.same) {
        a.n_digests = DIGEST_GROUPS;
        for (unsigned i = 0; i < DIGEST_GROUPS; i++)
            buf_u64(&made->bytes, i % 4 == 0 ? input_u8(in) : 0);
        buf_clear(&made->attrs);
        buf_add_span(&made->attrs, buf_span(&made->bytes));
        buf_clear(&made->bytes);
        a.digests = buf_span(&made->attrs);
    }
    if (a.kind == ANS_BLOCKS || a.kind == ANS_DELEGATE)
        pick_block_states(in, made, &a);
    a.status = 400 + input_u8(in);
    a.text = span_str("made up");
    *out = a;
}

/* --- edits ------------------------------------------------------------------------------------ */

static void put_le(struct buf *b, size_t at, uint64_t v, size_t n)
{
    for (size_t i = 0; i < n && at + i < b->len; i++)
        b->data[at + i] = (uint8_t)(v >> (8 * i));
}

static void insert(struct buf *b, size_t at, struct span s)
{
    struct buf longer = {0};

    buf_add(&longer, b->data, at);
    buf_add_span(&longer, s);
    buf_add(&longer, b->data + at, b->len - at);
    buf_fini(b);
    *b = longer;
}

void grammar_edit(struct input *in, struct buf *bytes)
{
    unsigned n = 1 + input_pick(in, 3);

    for (unsigned i = 0; i < n && bytes->len > 0; i++) {
        unsigned how = input_pick(in, 6);
        size_t at = input_u16(in) % bytes->len;

        switch (how) {
        case 0:
            put_le(bytes, at, input_u8(in), 1);
            break;
        case 1:
            bytes->data[at] ^= (uint8_t)(1u << input_pick(in, 8));
            break;
        case 2:
            put_le(bytes, at, pick_number(in), 4);
            break;
        case 3:
            put_le(bytes, at, pick_number(in), 8);
            break;
        case 4:
            bytes->len = at;
            break;
        default:
            insert(bytes, at, input_bytes(in, input_pick(in, 16)));
        }
    }
}
