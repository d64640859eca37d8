/* listings.c - lists a tree over HTTP and S3, in short pages that different nodes serve. */
#include <jansson.h>
#include <string.h>

#include "common/base/text.h"
#include "tests/whole/trees/requests.h"

struct key_listing {
    unsigned dir, limit;
    bool is_flat;         /* it has a delimiter */
    struct buf cursor;    /* empty at the start and at the end */
    struct key latest[2]; /* key and prefix */
    struct {
        bool has_file, has_directory, is_damaged;
        size_t size;
    } found[N_PLACES];
};

static bool covers(const struct key_listing *l, unsigned place)
{
    return is_within(place, l->dir) &&
           (!l->is_flat || place == l->dir || parent_of(place) == l->dir);
}

/* Returns its place. */
static unsigned add_entry(struct tree *t, struct key_listing *l, struct key key, bool is_prefix,
                          size_t size)
{
    char *last = key.text + strlen(key.text) - 1;
    bool is_dir = *last == '/';
    unsigned place = 0;

    EXPECT(t, CONSISTENT, strcmp(l->latest[is_prefix].text, key.text) < 0, "has %s after %s",
           key.text, l->latest[is_prefix].text);
    l->latest[is_prefix] = key;
    if (is_dir)
        *last = '\0';
    while (place < N_PLACES && strcmp(key_at(t, place).text, key.text) != 0)
        place++;
    EXPECT(t, CONSISTENT, place != NOWHERE && covers(l, place), "has %s", key.text);
    l->found[place].has_directory |= is_dir;
    l->found[place].has_file |= !is_dir;
    l->found[place].size = is_dir ? l->found[place].size : size;
    return place;
}

static void parse_json(struct tree *t, struct key_listing *l)
{
    json_t *page = json_loadb((const char *)t->response.body.data, t->response.body.len, 0, NULL);
    const json_t *keys = json_object_get(page, "keys"), *dirs = json_object_get(page, "prefixes");
    const char *cursor = json_string_value(json_object_get(page, "cursor"));

    EXPECT(t, CONSISTENT, json_array_size(keys) + json_array_size(dirs) <= l->limit,
           "has more than %u entries", l->limit);
    for (size_t i = 0; i < json_array_size(keys); i++) {
        const json_t *e = json_array_get(keys, i);
        unsigned place = add_entry(t, l, key_of("%s", json_string_value(json_object_get(e, "key"))),
                                   false, (size_t)json_integer_value(json_object_get(e, "size")));

        l->found[place].is_damaged |= json_is_true(json_object_get(e, "damaged"));
    }
    for (size_t i = 0; i < json_array_size(dirs); i++)
        (void)add_entry(t, l, key_of("%s", json_string_value(json_array_get(dirs, i))), true, 0);
    (void)buf_set(&l->cursor, span_str(cursor != NULL ? cursor : ""));
    json_decref(page);
}

static void parse_xml(struct tree *t, struct key_listing *l)
{
    struct span xml, e;

    for (unsigned is_prefix = 0; is_prefix < 2; is_prefix++) {
        xml = buf_span(&t->response.body);
        while ((e = take_element(&xml, is_prefix ? "CommonPrefixes" : "Contents")).len > 0) {
            struct span name = take_element(&e, is_prefix ? "Prefix" : "Key");
            uint64_t size = 0;

            (void)text_number(take_element(&e, "Size"), UINT64_MAX, &size);
            (void)add_entry(t, l,
                            key_of("%s%.*s", t->area->dir, (int)name.len, (const char *)name.data),
                            is_prefix, size);
        }
    }
    xml = buf_span(&t->response.body);
    (void)buf_set(&l->cursor, take_element(&xml, "NextContinuationToken"));
}

static bool fetch_page(struct tree *t, enum interface via, struct key_listing *l)
{
    struct key dir = key_at(t, l->dir), route = via == VIA_S3 ? bucket_of(t) : key_of("/kv");
    struct buf query = {0};
    int err;

    if (via == VIA_S3)
        buf_addf(&query, "?list-type=2&prefix=%s/&max-keys=%u", dir.text + strlen(t->area->dir),
                 l->limit);
    else
        buf_addf(&query, "?prefix=%s/&limit=%u", dir.text, l->limit);
    buf_add_str(&query, l->is_flat ? "&delimiter=/" : "");
    if (l->cursor.len > 0)
        buf_add_str(&query, via == VIA_S3 ? "&continuation-token=" : "&cursor=");
    text_uri_encode(&query, buf_span(&l->cursor), SLASHES_ENCODED);
    buf_u8(&query, 0);
    err = send_request(t, via, (struct http_call){"GET", route.text, .query = (char *)query.data});
    buf_fini(&query);
    if (!has_result(t, err, 0))
        return false;
    (via == VIA_S3 ? parse_xml : parse_json)(t, l);
    return true;
}

/* A file and a directory of one name are two keys, which write-behind changes one by one. */
static void check_place(struct tree *t, const struct key_listing *l, unsigned place,
                        struct observer o)
{
    struct choice names = choice_of(t->places[place], o);
    bool is_file_right = place == l->dir, is_directory_right = false;

    FOR_EACH_VERSION (v, &names) {
        is_directory_right |= is_a(v->item, S_IFDIR) == l->found[place].has_directory;
        if (v->item == NULL || v->item->type == S_IFDIR) {
            is_file_right |= !l->found[place].has_file;
        } else if (l->found[place].has_file) {
            struct choice data = choice_of(v->item->data, o);

            is_file_right |= choice_has_size(&data, l->found[place].size);
        }
    }
    EXPECT(t, CONSISTENT, is_directory_right, "%s %s/",
           l->found[place].has_directory ? "has" : "lacks", key_at(t, place).text);
    EXPECT(t, CONSISTENT, is_file_right, "%s %s (%zu bytes)",
           l->found[place].has_file ? "has" : "lacks", key_at(t, place).text, l->found[place].size);
}

void op_list_keys(struct tree *t)
{
    struct key_listing l = {.dir = parent_of(draw_place(t, 0))};
    enum interface via = draw_interface();
    uint64_t begun_us = vt_now();
    bool is_complete;

    l.limit = (unsigned)draw_scale(1, 16);
    l.is_flat = chance(500);
    do
        is_complete = fetch_page(t, via, &l);
    while (is_complete && l.cursor.len > 0);
    buf_fini(&l.cursor);
    for (unsigned place = 0; is_complete && place < N_PLACES; place++)
        if (covers(&l, place) &&
            !((l.found[place].is_damaged || (via == VIA_S3 && l.found[place].has_file)) &&
              may_list_damage(begun_us)))
            check_place(t, &l, place, (struct observer){.horizon_us = begun_us, vt_now()});
}
