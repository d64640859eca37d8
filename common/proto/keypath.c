/*
 * keypath.c - maps URL paths to keys, and keys to files of the mount and back.
 *
 * THE GRAMMAR OF FILE NAMES
 *
 *   key      = part *( "/" part )      a part is any bytes but '/' and NUL, perhaps none
 *   path     = name *( "/" name )      a name is 1..255 bytes but '/' and NUL, not "." or ".."
 *
 *   base     = "%00" | "%2E" | "%2E%2E" | "%00key" | 240 bytes "%00+" | in the root: "%2Ekvfs"
 *   esc(s)   = s with every '%' written "%25"
 *   reserved = base | esc(reserved)    all names that mean something other than themselves
 *
 * A directory is known by its prefix, the bytes that its keys share. Its *stem* is the part of the
 * prefix after the last '/': nothing in an ordinary directory, whole pieces of 240 bytes in the
 * directory of a piece. The *rest* of a key is what follows the prefix, up to the next '/' or the
 * end. The rest is what gets a name in the directory:
 *
 *   name("") = "%00"   name(".") = "%2E"   name("..") = "%2E%2E"
 *   name(".kvfs") = "%2Ekvfs" in the root, where ".kvfs" is the name of no key
 *   name(r)  = esc(r)  if r is reserved
 *   name(r)  = r       otherwise
 *   If name(r) would be over 255 bytes, r is cut: it shows as the directory
 *   (first 240 bytes of r)"%00+", whose prefix is 240 bytes longer.
 *
 * If '/' follows the rest in the key, the name is that of a directory, whose prefix includes the
 * '/'. A key that ends in '/' is the marker of the directory whose prefix it is, and has no other
 * name. So only directories have the rest "": that of "a//b" in "a", that of "/b" in the root.
 *
 * WHY IT IS ONE-TO-ONE
 *
 * 1. esc is one-to-one, and no base is esc of anything, because each has a '%' that "25" does not
 *    follow. So a reserved name is esc^n(base) for exactly one n and one base. n is the least
 *    number of times that "25" follows a '%' in it.
 * 2. Short rests. A name that is a base stands for what the table says; 240 bytes and "%00+" stand
 *    for a piece. Any other reserved name is esc(r) with r reserved, and stands for r. All other
 *    names stand for themselves. These three sets are disjoint. name() maps "", ".", ".." (and in
 *    the root ".kvfs") into the first, reserved rests into the second and all others into the
 *    third, and is one-to-one in each. What is reserved depends on whether the directory is the
 *    root, which the prefix tells.
 * 3. Long rests. Whether a rest is cut depends only on the rest, and on whether it begins in the
 *    root. A rest that is cut has over 240 bytes: either it has over 255; or it is esc^n of a
 *    piece, and has over 243; or it is esc^n of another base, to which each esc adds only 2 or 4
 *    bytes, and one more would bring it over 255. So something is always left for the next
 *    directory: cutting ends, and always happens in the same places.
 *    In the other direction, a name in a piece's directory is accepted only if the last piece and
 *    the rest that the name stands for form a rest that is cut. A rest that begins with an earlier
 *    piece has at least 480 bytes, and so is cut in any case.
 * 4. "%00key" is the name of no rest: the part "%00key" is reserved and shows as "%2500key". So in
 *    the directory "a/" it is free to name the key "a", which the directory hides. It names nothing
 *    where the prefix without its '/' is not a key, or is itself a marker (the root, "/", "a//"),
 *    nor in the directory of a piece.
 */
#include "common/proto/keypath.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

#include "common/base/limits.h"
#include "common/base/text.h"

#define MARK_LEN (sizeof(KEY_PIECE_MARK) - 1)
#define CONTROL_ESCAPED "%2Ekvfs"

_Static_assert(KEY_PIECE_LEN + MARK_LEN <= FILE_NAME_LEN_MAX,
               "a piece and its mark are a legal name");

int key_check(struct span key)
{
    if (key.len == 0)
        return -EINVAL;
    if (key.len > KEY_LEN_MAX)
        return -ENAMETOOLONG;
    return memchr(key.data, 0, key.len) == NULL ? 0 : -EINVAL;
}

static bool is_str(struct span s, const char *str)
{
    return span_eq(s, span_str(str));
}

static bool is_dots(struct span s)
{
    return is_str(s, ".") || is_str(s, "..");
}

/* Returns the number of bytes before the next '/' or the end. */
static size_t part_len(struct span s)
{
    const uint8_t *slash = s.len > 0 ? memchr(s.data, '/', s.len) : NULL;

    return slash != NULL ? (size_t)(slash - s.data) : s.len;
}

/* --- URL paths -------------------------------------------------------------------------------- */

int url_decode(struct buf *out, struct span text, size_t max)
{
    size_t start = out->len;
    int err = 0;

    for (size_t i = 0; i < text.len && err == 0; i++) {
        uint8_t c = text.data[i];

        if (c == '%') {
            if (text.len - i <= 2 || !text_unhex(span_of(text.data + i + 1, 2), &c, 1))
                c = 0;
            i += 2;
        }
        if (c == 0)
            err = -EINVAL;
        else if (out->len - start == max)
            err = -ENAMETOOLONG;
        else
            buf_u8(out, c);
    }
    if (err == 0)
        err = out->err;
    if (err < 0)
        out->len = start;
    return err;
}

int key_from_url(struct buf *out, struct span path)
{
    return path.len == 0 ? -EINVAL : url_decode(out, path, KEY_LEN_MAX);
}

/* --- file names: the grammar ------------------------------------------------------------------ */

static size_t count_percent(struct span s)
{
    size_t n = 0;

    for (size_t i = 0; i < s.len; i++)
        n += s.data[i] == '%';
    return n;
}

/* Returns how often "25" follows the '%' at the start of s. */
static size_t n_escaped(struct span s)
{
    size_t n = 0;

    for (s = text_from(s, 1); s.len >= 2 && s.data[0] == '2' && s.data[1] == '5';
         s = text_from(s, 2))
        n++;
    return n;
}

/* Undoes esc `depth` times; "25" must follow every '%' at least that often. Returns the length. */
static size_t unescape(struct span s, size_t depth, uint8_t out[FILE_NAME_LEN_MAX])
{
    size_t len = 0;

    for (size_t i = 0; i < s.len; i++) {
        out[len++] = s.data[i];
        if (s.data[i] == '%')
            i += 2 * depth;
    }
    return len;
}

static bool is_piece(struct span s)
{
    return s.len == KEY_PIECE_LEN + MARK_LEN &&
           memcmp(s.data + KEY_PIECE_LEN, KEY_PIECE_MARK, MARK_LEN) == 0;
}

static bool is_base(struct span s, bool in_root)
{
    return is_str(s, "%00") || is_str(s, "%2E") || is_str(s, "%2E%2E") || is_str(s, KEY_SHADOWED) ||
           is_piece(s) || (in_root && is_str(s, CONTROL_ESCAPED));
}

/* True if s (255 bytes at most) is esc^n of a base; sets *n. */
static bool is_reserved(struct span s, bool in_root, size_t *n)
{
    uint8_t base[FILE_NAME_LEN_MAX];
    size_t depth = SIZE_MAX;

    assert(s.len <= FILE_NAME_LEN_MAX);
    for (size_t i = 0; i < s.len; i++) {
        if (s.data[i] == '%') {
            size_t here = n_escaped(text_from(s, i));

            depth = here < depth ? here : depth;
        }
    }
    if (depth == SIZE_MAX) /* nearly all names: no '%' */
        return false;
    *n = depth;
    return is_base(span_of(base, unescape(s, depth, base)), in_root);
}

/* True if one name for this rest would be too long. */
static bool is_cut(struct span rest, bool in_root)
{
    size_t depth;

    if (rest.len > FILE_NAME_LEN_MAX)
        return true;
    return is_reserved(rest, in_root, &depth) &&
           rest.len + 2 * count_percent(rest) > FILE_NAME_LEN_MAX;
}

/* Appends name(rest) for a rest that is not cut. */
static void add_name(struct buf *out, struct span rest, bool in_root)
{
    size_t depth;

    if (rest.len == 0) {
        buf_add_str(out, "%00");
    } else if (is_dots(rest)) {
        buf_add_str(out, rest.len == 1 ? "%2E" : "%2E%2E");
    } else if (in_root && is_str(rest, KEY_CONTROL)) {
        buf_add_str(out, CONTROL_ESCAPED);
    } else if (is_reserved(rest, in_root, &depth)) {
        for (size_t i = 0; i < rest.len; i++) {
            buf_u8(out, rest.data[i]);
            if (rest.data[i] == '%')
                buf_add_str(out, "25");
        }
    } else {
        buf_add_span(out, rest);
    }
}

enum name_kind { NAME_REST, NAME_PIECE, NAME_SHADOWED };

/* Decodes a legal name: puts the rest that it stands for, or the bytes of a piece, in out. */
static enum name_kind read_name(struct span name, bool in_root, uint8_t out[FILE_NAME_LEN_MAX],
                                size_t *len)
{
    size_t depth;

    *len = 0;
    if (!is_reserved(name, in_root, &depth)) {
        *len = unescape(name, 0, out);
    } else if (depth > 0) {
        *len = unescape(name, 1, out);
    } else if (is_str(name, KEY_SHADOWED)) {
        return NAME_SHADOWED;
    } else if (is_piece(name)) {
        *len = unescape(span_of(name.data, KEY_PIECE_LEN), 0, out);
        return NAME_PIECE;
    } else if (is_str(name, CONTROL_ESCAPED)) {
        *len = sizeof(KEY_CONTROL) - 1;
        memcpy(out, KEY_CONTROL, *len);
    } else if (!is_str(name, "%00")) {
        *len = name.len / 3; /* "%2E" or "%2E%2E" */
        memset(out, '.', *len);
    }
    return NAME_REST;
}

/* Finds the stem of a directory. False: there is no such directory. */
static bool stem_of(struct span prefix, struct span *stem)
{
    const uint8_t *slash = prefix.len > 0 ? memrchr(prefix.data, '/', prefix.len) : NULL;

    *stem = slash != NULL ? text_from(prefix, (size_t)(slash + 1 - prefix.data)) : prefix;
    return stem->len % KEY_PIECE_LEN == 0;
}

/*
 * True if a part that consists of `stem` and `rest` is cut behind the stem. Always true in an
 * ordinary directory, which has no stem. prefix: that of the directory.
 */
static bool belongs_behind(struct span prefix, struct span stem, struct span rest)
{
    uint8_t both[KEY_PIECE_LEN + FILE_NAME_LEN_MAX];

    if (stem.len == 0)
        return true;
    if (rest.len == 0 || rest.len > FILE_NAME_LEN_MAX)
        return rest.len > 0;
    memcpy(both, stem.data + stem.len - KEY_PIECE_LEN, KEY_PIECE_LEN);
    memcpy(both + KEY_PIECE_LEN, rest.data, rest.len);
    return is_cut(span_of(both, KEY_PIECE_LEN + rest.len), prefix.len == KEY_PIECE_LEN);
}

/* --- file names: one step --------------------------------------------------------------------- */

static int check_name(struct span name, bool in_root)
{
    if (name.len == 0 || is_dots(name) || (in_root && is_str(name, KEY_CONTROL)))
        return -EINVAL;
    if (name.len > FILE_NAME_LEN_MAX)
        return -ENAMETOOLONG;
    return memchr(name.data, '/', name.len) == NULL && memchr(name.data, 0, name.len) == NULL
               ? 0
               : -EINVAL;
}

/* Appends the key that the directory `prefix` hides. */
static int shadowed_key(struct buf *out, struct span prefix)
{
    if (prefix.len < 2 || prefix.data[prefix.len - 1] != '/' || prefix.data[prefix.len - 2] == '/')
        return -EINVAL;
    buf_add(out, prefix.data, prefix.len - 1);
    return out->err;
}

int key_of_name(struct buf *out, struct span prefix, struct span name, bool as_dir)
{
    uint8_t bytes[FILE_NAME_LEN_MAX];
    enum name_kind kind;
    struct span stem, rest;
    size_t len;
    int err;

    err = check_name(name, prefix.len == 0);
    if (err < 0)
        return err;
    if (!stem_of(prefix, &stem))
        return -EINVAL;
    kind = read_name(name, prefix.len == 0, bytes, &len);
    if (kind == NAME_SHADOWED)
        return as_dir ? -EINVAL : shadowed_key(out, prefix);
    if (!as_dir && (kind == NAME_PIECE || len == 0))
        return -EINVAL; /* pieces and empty parts are directories */
    rest = span_of(bytes, len);
    if (kind == NAME_REST && !belongs_behind(prefix, stem, rest))
        return -EINVAL;
    /* A directory's prefix adds a '/'; behind a piece at least one more byte follows. */
    if (prefix.len + len + as_dir > KEY_LEN_MAX)
        return -ENAMETOOLONG;
    buf_add_span(out, prefix);
    buf_add_span(out, rest);
    if (as_dir && kind == NAME_REST)
        buf_u8(out, '/');
    return out->err;
}

int key_name_in(struct buf *out, struct span prefix, struct span key, bool *is_dir)
{
    struct span stem, rest;
    size_t left;

    if (!stem_of(prefix, &stem) || key.len == prefix.len || !span_has_prefix(key, prefix))
        return -ENOENT;
    left = key.len - prefix.len;
    rest = text_from(key, prefix.len);
    rest.len = part_len(rest);
    if (!belongs_behind(prefix, stem, rest))
        return -ENOENT;
    if (is_cut(rest, prefix.len == 0)) {
        buf_add(out, rest.data, KEY_PIECE_LEN);
        buf_add_str(out, KEY_PIECE_MARK);
        *is_dir = true;
    } else {
        add_name(out, rest, prefix.len == 0);
        *is_dir = rest.len < left;
    }
    return out->err;
}

/* --- file names: whole paths ------------------------------------------------------------------ */

void key_to_path(struct buf *out, struct span key)
{
    size_t done = 0; /* bytes of the key that have names: the prefix of the directory reached */

    assert(key_check(key) == 0);
    while (done < key.len) {
        struct span rest = text_from(key, done);

        rest.len = part_len(rest);
        if (done > 0)
            buf_u8(out, '/');
        if (is_cut(rest, done == 0)) {
            buf_add(out, rest.data, KEY_PIECE_LEN);
            buf_add_str(out, KEY_PIECE_MARK);
            done += KEY_PIECE_LEN;
        } else {
            add_name(out, rest, done == 0);
            done += rest.len + 1; /* and its '/', or past the end */
        }
    }
}
