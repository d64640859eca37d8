/*
 * feature.c - the states "features" and "format".
 *
 * The first use stores the list, and then raises the format. So a raised format always has a list,
 * and a list without it is left of a use that has failed, and written nothing.
 */
#include "node/store/feature.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

#define NAMES_SHOWN_LEN 160U /* leaves room in a struct err for the remedy */

/* 0.11.0 has compression but no list, so that feature stays in the format's second byte. */
static uint64_t listed_part(uint64_t set)
{
    return set & ~feature_bit(FEATURE_COMPRESSION);
}

/* --- reading ---------------------------------------------------------------------------------- */

uint64_t feature_set_known(void)
{
    uint64_t set = 0;

    for (enum feature f = 0; f < FEATURES_MAX; f++)
        if (feature_name(f) != nullptr)
            set |= feature_bit(f);
    return set;
}

/* 0 if the name is unknown. */
static uint64_t bit_of_name(struct span name)
{
    for (enum feature f = 0; f < FEATURES_MAX; f++)
        if (feature_name(f) != nullptr && span_eq(name, span_str(feature_name(f))))
            return feature_bit(f);
    return 0;
}

/* Returns the next name, or an empty span if the line is none. */
static struct span take_name(struct cursor *c)
{
    struct span name = span_of(c->pos, 0);
    uint8_t byte = cursor_u8(c);

    for (; (byte >= 'a' && byte <= 'z') || (byte >= '0' && byte <= '9') || byte == '_'; name.len++)
        byte = cursor_u8(c);
    return byte == '\n' && name.len <= FEATURE_NAME_LEN_MAX ? name : (struct span){};
}

static int refuse_damaged(struct err *err)
{
    return err_set(err, -EILSEQ,
                   "its list of features is damaged or missing, so it may need a newer kvnode. "
                   "Keep this store; on an empty one the node recovers from its peers");
}

/* The unknown names of a list, for a message. */
struct lacking {
    char names[NAMES_SHOWN_LEN];
    size_t len;
    bool has_more;
};

static void add_lacking(struct lacking *l, struct span name)
{
    struct span comma = span_str(l->len > 0 ? ", " : "");

    if (l->len + comma.len + name.len >= sizeof(l->names)) {
        l->has_more = true;
        return;
    }
    memcpy(l->names + l->len, comma.data, comma.len);
    memcpy(l->names + l->len + comma.len, name.data, name.len);
    l->len += comma.len + name.len;
}

int feature_list_decode(struct span list, uint64_t *out, struct err *err)
{
    struct cursor c = cursor_of(list);
    struct lacking lacking = {};
    uint64_t set = 0;

    for (unsigned n = 0; cursor_left(&c) > 0; n++) {
        struct span name = take_name(&c);
        uint64_t bit = bit_of_name(name);

        if (name.len == 0 || n == FEATURES_MAX)
            return refuse_damaged(err);
        if (bit == 0)
            add_lacking(&lacking, name);
        set |= bit;
    }
    if (lacking.len > 0)
        return err_set(err, -EPROTO,
                       "it uses features that this kvnode lacks: %s%s. It is unchanged; use the "
                       "release that last ran on it, or a later one",
                       lacking.names, lacking.has_more ? " and more" : "");
    *out = set;
    return 0;
}

int feature_set_in_use(struct span format, uint64_t listed, uint64_t *out, struct err *err)
{
    bool has_compressed = format.len == 2 && format.data[1] == 1;
    unsigned number = format.len == 1 || has_compressed ? format.data[0] : 0;

    if (number < STORE_FORMAT_FLAT || number > STORE_FORMAT_LISTED)
        return err_set(err, -EPROTO, "its data was written by a newer kvnode");
    if (number == STORE_FORMAT_LISTED && listed == 0)
        return refuse_damaged(err);
    *out = (number == STORE_FORMAT_LISTED ? listed : 0) |
           (has_compressed ? feature_bit(FEATURE_COMPRESSION) : 0);
    return 0;
}

/* --- writing ---------------------------------------------------------------------------------- */

static int put_format(struct store *s, enum store_format format, uint64_t set)
{
    const uint8_t bytes[] = {listed_part(set) != 0 ? STORE_FORMAT_LISTED : (uint8_t)format, 1};
    bool has_compressed = (set & feature_bit(FEATURE_COMPRESSION)) != 0;

    return s->ops->state_put(s, STATE_FORMAT, span_of(bytes, has_compressed ? 2 : 1));
}

int feature_put_format(struct store *s, enum store_format format)
{
    return put_format(s, format, s->features);
}

static int put_list(struct store *s, uint64_t set)
{
    struct buf list = {};
    int err;

    for (enum feature f = 0; f < FEATURES_MAX; f++)
        if ((set & feature_bit(f)) != 0)
            buf_addf(&list, "%s\n", feature_name(f));
    err = list.err < 0 ? list.err : s->ops->state_put(s, STATE_FEATURES, buf_span(&list));
    buf_fini(&list);
    return err;
}

/* The format's number stays, since an unconverted store may compress. */
static int put_second_byte(struct store *s, uint64_t set)
{
    struct buf format = {};
    int err = s->ops->state_get(s, STATE_FORMAT, &format);

    if (err == 0 || err == -ENOENT)
        err = put_format(s, format.len > 0 ? format.data[0] : STORE_FORMAT_FLAT, set);
    buf_fini(&format);
    return err;
}

static int put_set(struct store *s, uint64_t set)
{
    int err;

    if (listed_part(set) == 0)
        return put_second_byte(s, set);
    err = put_list(s, listed_part(set));
    return err < 0 ? err : put_format(s, STORE_FORMAT_LISTED, set);
}

int feature_use(struct store *s, enum feature feature)
{
    int err = 0;

    if (feature_is_used(s, feature))
        return 0;
    assert(feature_name(feature) != nullptr);
    pthread_mutex_lock(&s->features_lock);
    if (!feature_is_used(s, feature))
        err = put_set(s, s->features | feature_bit(feature));
    if (err == 0)
        s->features |= feature_bit(feature);
    pthread_mutex_unlock(&s->features_lock);
    return err;
}
