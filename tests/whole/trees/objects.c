/* objects.c - reads, writes, copies, moves and deletes a tree's files over HTTP and S3. */
#include <limits.h>
#include <string.h>

#include "common/base/text.h"
#include "tests/whole/trees/requests.h"

#define N_USER_XATTRS 2U

/* --- reading --- */

static bool is_settled(const struct tree *t, unsigned place)
{
    const struct item *it = item_at(t, place);

    return is_a(it, S_IFREG) && is_stored(t->places[place]) && is_stored(it->data) &&
           is_stored(it->attrs);
}

static void get_range(struct tree *t, enum interface via, unsigned place)
{
    struct contents all = item_at(t, place)->data->bytes;
    size_t first = draw_offset(t, all.size), len = draw_len(t);
    struct key range = key_of("Range: bytes=%zu-%zu\n", first, first + len - 1);
    int err;

    if (chance(200) && all.size > 0) {
        range = key_of("Range: bytes=-%zu\n", len);
        first = all.size - min_u64(all.size, len);
    } else if (chance(200)) {
        range = key_of("Range: bytes=%zu-\n", first);
        len = all.size;
    }
    err = send_request(t, via,
                       (struct http_call){"GET", key_at(t, place).text, .headers = range.text});
    if (has_result(t, err, first < all.size ? 0 : -ERANGE))
        EXPECT(t, CONSISTENT,
               contents_are(contents_slice(all, first, min_u64(len, all.size - first)),
                            buf_span(&t->response.body)),
               "returns %zu wrong bytes for %s", t->response.body.len, range.text);
}

static bool differ(struct contents a, struct contents b)
{
    struct buf bytes;
    bool is_same;

    if (a.size != b.size)
        return true;
    bytes = contents_bytes(a);
    is_same = contents_are(b, buf_span(&bytes));
    buf_fini(&bytes);
    return !is_same;
}

static bool is_outdated(const struct item *it, enum interface via)
{
    return it != NULL && it->etags[via].of != NULL &&
           differ(it->etags[via].of->bytes, it->data->bytes);
}

static void check_headers(struct tree *t, enum interface via, struct item *it)
{
    const struct attributes *a = &it->attrs->attrs;
    struct key etag = header_of(t, "ETag"), count = header_of(t, "Kvfs-Links");

    EXPECT(t, CONSISTENT, !is_outdated(it, via) || strcmp(etag.text, it->etags[via].text.text) != 0,
           "returns the ETag %s of other contents", etag.text);
    it->etags[via] = (struct etag){etag, it->data};
    if (via == VIA_HTTP)
        EXPECT(t, CONSISTENT,
               strcmp(count.text[0] != '\0' ? count.text : "1", key_of("%u", a->n_links).text) == 0,
               "counts \"%s\" links instead of %u", count.text, a->n_links);
    else if (!a->xattrs[0].exists || a->xattrs[0].bytes.size < KEY_CAP - 1)
        EXPECT(t, CONSISTENT,
               contents_are(a->xattrs[0].exists ? a->xattrs[0].bytes : (struct contents){0},
                            text_trim(span_str(header_of(t, "x-amz-meta-a").text))),
               "returns a wrong %s", xattr_names[0]);
}

static void get(struct tree *t, enum interface via, unsigned place)
{
    bool was_settled = is_settled(t, place);
    int err = send_request(t, via, (struct http_call){"GET", .key = key_at(t, place).text});

    check_value(t, t->actor->program, place, as_opener(t), err, buf_span(&t->response.body));
    if (err == 0 && was_settled)
        check_headers(t, via, item_at(t, place));
}

void op_get(struct tree *t)
{
    unsigned place = draw_place(t, chance(800) ? FOR_FILE | TAKEN : 0);
    enum interface via = draw_interface();

    (is_settled(t, place) && chance(300) ? get_range : get)(t, via, place);
}

static bool was_just_flushed(const struct tree *t, const struct version *v)
{
    return is_stored(v) && v->stored_us == t->begun_us && v->by.session != NULL;
}

void witness_flush(struct tree *t)
{
    unsigned drawn = NOWHERE, n = 0;

    for (unsigned place = 1; place < N_PLACES; place++)
        if ((was_just_flushed(t, t->places[place]) ||
             (is_a(item_at(t, place), S_IFREG) && was_just_flushed(t, item_at(t, place)->data))) &&
            draw_between(0, n++) == 0)
            drawn = place;
    if (drawn != NOWHERE)
        get(t, VIA_HTTP, drawn);
}

/* --- conditions --- */

struct condition {
    struct key header;
    enum {
        HOLDS,
        FAILS,
        MAY_HOLD, /* a version can change without its value */
    } truth;
};

static struct condition draw_condition(const struct item *it, enum interface via)
{
    if (chance(150))
        return (struct condition){key_of("If-None-Match: *\n"), it == NULL ? HOLDS : FAILS};
    if (chance(100) && via == VIA_HTTP)
        return (struct condition){key_of("If-Match: *\n"), it != NULL ? HOLDS : FAILS};
    if (it == NULL || it->etags[via].of == NULL || chance(400))
        return (struct condition){.truth = HOLDS};
    return (struct condition){key_of("If-Match: %s\n", it->etags[via].text.text),
                              is_outdated(it, via) ? FAILS : MAY_HOLD};
}

static bool passes(struct tree *t, const struct condition *c, int err)
{
    return !(c->truth == MAY_HOLD && err == -EEXIST) &&
           takes_effect(t, err, c->truth == FAILS ? -EEXIST : 0);
}

/* --- storing a value --- */

static bool prepare_key(struct tree *t, unsigned place)
{
    return t->area->kind == AREA_SHARED && has_parent(t, place) &&
           !is_a(item_at(t, place), S_IFDIR) && prepare_place(t, place);
}

bool prepare_store(struct tree *t, unsigned place)
{
    struct item *it = item_at(t, place);

    return (it == NULL || it->type == S_IFREG) && prepare_key(t, place) &&
           prepare_data(t, it, party_of(t));
}

void note_store(struct tree *t, unsigned place, struct contents bytes,
                const struct attributes *metadata, const struct attributes *source)
{
    struct item *it = item_at(t, place);

    if (it == NULL) {
        it = item_new(t, S_IFREG, bytes);
        if (source != NULL) {
            it->attrs->attrs.mode = source->mode;
            it->attrs->attrs.uid = source->uid;
            it->attrs->attrs.gid = source->gid;
        }
        set_name(t, place, it);
    } else {
        replace_data(t, it, party_of(t), bytes);
    }
    if (metadata != NULL)
        memcpy(change_attrs(t, it, party_of(t))->xattrs, metadata->xattrs,
               N_USER_XATTRS * sizeof(metadata->xattrs[0]));
    note_flush(t, it, party_of(t));
}

/* --- special files --- */

static bool is_special(const struct item *it)
{
    return it != NULL && it->type != S_IFREG && it->type != S_IFDIR;
}

/* Returns a special file that the client can see, or NOWHERE. */
static unsigned draw_special(const struct tree *t)
{
    unsigned drawn = NOWHERE, n = 0;

    for (unsigned place = 1; place < N_PLACES; place++)
        if (is_special(item_at(t, place)) && is_stored(t->places[place]) &&
            is_stored(item_at(t, place)->data) && draw_between(0, n++) == 0)
            drawn = place;
    return drawn;
}

static int send_value(struct tree *t, enum interface via, bool is_append, const char *key,
                      struct contents value)
{
    struct buf bytes = contents_bytes(value);
    int err =
        send_request(t, via,
                     (struct http_call){is_append ? "POST" : "PUT", key,
                                        is_append ? "?append" : NULL, .body = buf_span(&bytes)});

    buf_fini(&bytes);
    return err;
}

/* verb: "copy" or "move". */
static int send_transfer(struct tree *t, const char *verb, unsigned from, const char *key)
{
    struct key query = key_of("?%s_from=%s", verb, key_at(t, from).text);

    return send_request(t, VIA_HTTP, (struct http_call){"POST", key, .query = query.text});
}

/* Returns a regular file whose value the model knows, or NOWHERE. */
static unsigned draw_source(struct tree *t)
{
    unsigned from = draw_place(t, FOR_FILE | TAKEN);

    return item_at(t, from) != NULL && prepare_store(t, from) ? from : NOWHERE;
}

static void write_special(struct tree *t, unsigned place, unsigned from)
{
    struct key key = key_at(t, place);
    struct contents value = contents_new(draw_scale(1, 2 * PATH_MAX) - 1);
    int err = from != NOWHERE ? send_transfer(t, "copy", from, key.text)
                              : send_value(t, VIA_HTTP, chance(250), key.text, value);

    (void)takes_effect(t, err, -ENXIO);
}

static void write_below_link(struct tree *t, unsigned place, unsigned from)
{
    static const char *const tails[] = {"f", "d/f", "", "d/"}; /* a move takes only the first two */
    struct key key =
        key_of("%s/%s", key_at(t, place).text, tails[draw_between(0, from != NOWHERE ? 1 : 3)]);
    enum interface via = draw_interface();
    int err;

    if (vt_now() < t->places[place]->stored_us + CACHE_LAG_US)
        vt_sleep(CACHE_LAG_US); /* http.md lets a younger link be missed */
    err = from != NOWHERE
              ? send_transfer(t, chance(500) ? "copy" : "move", from, key.text)
              : send_value(t, via, via == VIA_HTTP && chance(300), key.text, contents_new(0));
    (void)takes_effect(t, err, -ENOTDIR);
}

static void put_special(struct tree *t, unsigned place)
{
    unsigned from = chance(400) ? draw_source(t) : NOWHERE;

    if (prepare_key(t, place))
        (is_a(item_at(t, place), S_IFLNK) && chance(500) ? write_below_link
                                                         : write_special)(t, place, from);
}

/* --- the operations that write --- */

static void put_file(struct tree *t)
{
    unsigned place = draw_place(t, FOR_FILE);
    enum interface via = draw_interface();
    bool is_append = via == VIA_HTTP && chance(400);
    size_t huge_len = chance(30) ? take_huge_len() : 0;
    struct contents data = contents_new(huge_len > 0               ? huge_len
                                        : !is_append && chance(50) ? 0
                                                                   : draw_len(t));
    struct attributes metadata = {.xattrs = {{via == VIA_S3 && chance(500), contents_new(8)}}};
    struct item *it = item_at(t, place);
    struct condition c = draw_condition(it, via);
    struct buf bytes;
    int err;

    if (!prepare_store(t, place))
        return;
    bytes = contents_bytes(metadata.xattrs[0].bytes);
    if (metadata.xattrs[0].exists)
        c.header = key_of("%sx-amz-meta-a: %s\n", c.header.text, (const char *)bytes.data);
    buf_fini(&bytes);
    bytes = contents_bytes(data);
    err = send_request(t, via,
                       (struct http_call){is_append ? "POST" : "PUT", key_at(t, place).text,
                                          is_append ? "?append" : NULL, c.header.text,
                                          buf_span(&bytes)});
    buf_fini(&bytes);
    if (!passes(t, &c, err))
        return;
    if (is_append && it != NULL)
        note_durable(t, change_data(t, it, party_of(t),
                                    contents_write(it->data->bytes, it->data->bytes.size, data)));
    else
        note_store(t, place, data, via == VIA_S3 ? &metadata : NULL, NULL);
}

void op_put(struct tree *t)
{
    unsigned special = draw_special(t);

    if (special != NOWHERE && chance(600))
        put_special(t, special);
    else
        put_file(t);
}

void op_delete(struct tree *t)
{
    unsigned place = draw_place(t, FOR_FILE | TAKEN);
    enum interface via = draw_interface();
    struct condition c = {.truth = HOLDS};
    int err;

    if (!prepare_key(t, place))
        return;
    t->victim = item_at(t, place);
    if (is_settled(t, place))
        c = draw_condition(t->victim, via);
    if (via == VIA_S3 && strstr(c.header.text, "None") != NULL)
        return;
    err = send_request(
        t, via, (struct http_call){"DELETE", key_at(t, place).text, .headers = c.header.text});
    if (t->victim == NULL) {
        (void)takes_effect(t, err, via == VIA_S3 ? 0 : -ENOENT);
    } else if (passes(t, &c, err)) {
        set_name(t, place, NULL);
        note_durable(t, t->places[place]);
    }
}

void op_copy(struct tree *t)
{
    unsigned from = draw_place(t, FOR_FILE | TAKEN), to = draw_place(t, FOR_FILE);
    const struct item *source = item_at(t, from);
    enum interface via = draw_interface();
    struct condition c = draw_condition(item_at(t, to), via);
    struct key key = key_at(t, to), query = key_of("?copy_from=%s", key_at(t, from).text);
    struct buf headers = {0};
    int err;

    if (source == NULL || source == item_at(t, to) || !prepare_store(t, from) ||
        !prepare_store(t, to))
        return;
    buf_addf(&headers, "%sx-amz-copy-source: %s\nx-amz-metadata-directive: REPLACE\n%c",
             c.header.text, key_at(t, from).text, 0);
    err = send_request(
        t, via,
        via == VIA_S3 ? (struct http_call){"PUT", key.text, .headers = (char *)headers.data}
                      : (struct http_call){"POST", key.text, query.text, .headers = c.header.text});
    buf_fini(&headers);
    if (passes(t, &c, err))
        note_store(t, to, source->data->bytes, via == VIA_S3 ? &(struct attributes){0} : NULL,
                   &source->attrs->attrs);
}

void op_move(struct tree *t)
{
    unsigned from = draw_place(t, FOR_FILE | TAKEN), to = draw_place(t, FOR_FILE);
    struct key query = key_of("?move_from=%s", key_at(t, from).text);
    struct condition c = {.truth = HOLDS};
    int err;

    if (item_at(t, from) == item_at(t, to) || !prepare_key(t, from) || !prepare_key(t, to))
        return;
    t->victim = item_at(t, to);
    if (item_at(t, from) != NULL && (t->victim == NULL || is_settled(t, to)))
        c = draw_condition(t->victim, VIA_HTTP);
    err = send_request(
        t, VIA_HTTP,
        (struct http_call){"POST", key_at(t, to).text, query.text, .headers = c.header.text});
    if (item_at(t, from) == NULL)
        (void)takes_effect(t, err, -ENOENT);
    else if (passes(t, &c, err))
        move_name(t, from, to, false);
}
