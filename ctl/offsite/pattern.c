/* pattern.c - unlike fnmatch(), this depends on no locale, and reads invalid UTF-8 as Go does. */
#include "ctl/offsite/pattern.h"

#include <errno.h>
#include <string.h>

#include "common/base/json.h"
#include "common/base/text.h"
#include "ctl/offsite/restic.h"

#define REPLACEMENT_CHARACTER 0xfffdU
#define N_GAPS_MAX 3U /* each "**" doubles the options for restic */

/* --- one name --- */

static bool take_byte(struct span *rest, uint8_t wanted)
{
    if (rest->len == 0 || rest->data[0] != wanted)
        return false;
    *rest = text_from(*rest, 1);
    return true;
}

/* *rest is not empty. An invalid byte is a character of its own. */
static uint32_t take_character(struct span *rest)
{
    size_t len = utf8_char_len(*rest);
    uint32_t c = len > 1 ? rest->data[0] & (0x7fU >> len) : rest->data[0];

    for (size_t i = 1; i < len; i++)
        c = c << 6U | (rest->data[i] & 0x3fU);
    *rest = text_from(*rest, len > 0 ? len : 1);
    return len > 0 ? c : REPLACEMENT_CHARACTER;
}

static bool take_bound(struct span *rest, uint32_t *out)
{
    if (take_byte(rest, '-') || take_byte(rest, ']'))
        return false;
    (void)take_byte(rest, '\\');
    if (rest->len == 0 || utf8_char_len(*rest) == 0)
        return false;
    *out = take_character(rest);
    return true;
}

/* Takes what follows a '['. 1: the class has the character; 0; or -EINVAL. */
static int take_class(struct span *rest, uint32_t c)
{
    bool is_negated = take_byte(rest, '^'), is_listed = false;

    do {
        uint32_t low, high;

        if (!take_bound(rest, &low))
            return -EINVAL;
        high = low;
        if (take_byte(rest, '-') && !take_bound(rest, &high))
            return -EINVAL;
        is_listed |= low <= c && c <= high;
    } while (!take_byte(rest, ']'));
    return is_listed != is_negated;
}

/* Takes one item other than '*' from each. Neither is empty. */
static bool take_match(struct span *glob, struct span *name)
{
    if (take_byte(glob, '['))
        return take_class(glob, take_character(name)) == 1;
    if (take_byte(glob, '?')) {
        (void)take_character(name);
        return true;
    }
    (void)take_byte(glob, '\\');
    return take_byte(name, glob->data[0]) && take_byte(glob, glob->data[0]);
}

/* After a mismatch, only the last '*' needs to take more. */
static bool name_matches(struct span glob, struct span name)
{
    struct span after_star = {0}, untaken = {0};

    while (glob.len > 0 || name.len > 0) {
        if (take_byte(&glob, '*')) {
            after_star = glob;
            untaken = name;
        } else if (glob.len == 0 || name.len == 0 || !take_match(&glob, &name)) {
            if (untaken.len == 0)
                return false;
            glob = after_star;
            name = untaken = text_from(untaken, 1);
        }
    }
    return true;
}

static int check_name(struct span glob, struct err *err)
{
    if (text_is(glob, ".") || text_is(glob, ".."))
        return err_set(err, -EINVAL, "write it without . and ..; a first / stands for the root");
    while (glob.len > 0) {
        if (take_byte(&glob, '[')) {
            if (take_class(&glob, 0) < 0)
                return err_set(err, -EINVAL,
                               "a [ must begin a class such as [a-z]; write \\[ for the character");
        } else if (take_byte(&glob, '\\') && glob.len == 0) {
            return err_set(err, -EINVAL, "a name ends with a lone \\");
        } else {
            glob = text_from(glob, 1);
        }
    }
    return 0;
}

/* --- a path --- */

/* Returns an empty span after the last. */
static struct span take_name(struct span *rest)
{
    while (take_byte(rest, '/'))
        continue;
    return text_until(rest, '/');
}

static bool is_gap(struct span glob)
{
    return text_is(glob, "**");
}

static unsigned count_gaps(struct span pattern)
{
    unsigned n = 0;

    while (pattern.len > 0)
        n += is_gap(take_name(&pattern));
    return n;
}

bool pattern_is_negated(struct span pattern)
{
    return take_byte(&pattern, '!');
}

int pattern_check(struct span pattern, struct err *err)
{
    bool has_name = false;

    (void)take_byte(&pattern, '!');
    if (count_gaps(pattern) > N_GAPS_MAX)
        return err_set(err, -EINVAL, "it may have ** at most %u times", N_GAPS_MAX);
    if (pattern.len > 0 && memchr(pattern.data, 0, pattern.len) != NULL)
        return err_set(err, -EINVAL, "it has a NUL");
    for (struct span glob; (glob = take_name(&pattern)).len > 0;) {
        if (check_name(glob, err) < 0)
            return -EINVAL;
        has_name |= !is_gap(glob);
    }
    return has_name ? 0 : err_set(err, -EINVAL, "it needs a name, such as *.tmp or /home/*/.npm");
}

/* As name_matches(), with names for characters. A pattern without a root begins with a gap. */
size_t pattern_match(struct span pattern, struct span path)
{
    struct span rest = path, name = {0}, after_gap, untaken;

    (void)take_byte(&pattern, '!');
    untaken = take_byte(&pattern, '/') ? (struct span){0} : path;
    after_gap = pattern;
    for (struct span glob; (glob = take_name(&pattern)).len > 0;) {
        if (is_gap(glob)) {
            after_gap = pattern;
            untaken = rest;
        } else if ((name = take_name(&rest)).len == 0 || !name_matches(glob, name)) {
            if (take_name(&untaken).len == 0)
                return SIZE_MAX;
            pattern = after_gap;
            rest = untaken;
        }
    }
    return (size_t)(name.data - path.data) + name.len;
}

/* --- restic --- */

/* restic lets only one gap of a pattern be empty, so it also gets each variant that lacks some. */
void pattern_add_options(struct buf *out, struct span pattern, struct span root)
{
    const char *option = take_byte(&pattern, '!') ? "--exclude=!" : "--exclude=";
    bool is_anchored = take_byte(&pattern, '/');
    unsigned n_gaps = count_gaps(pattern) + !is_anchored;

    for (unsigned kept = n_gaps > 0; kept < 1U << n_gaps; kept++) {
        unsigned next = 0;

        buf_add_str(out, option);
        restic_add_literal(out, root);
        if (!is_anchored && (kept >> next++ & 1U))
            buf_add_str(out, "/**");
        for (struct span rest = pattern, glob; (glob = take_name(&rest)).len > 0;) {
            if (!is_gap(glob) || (kept >> next++ & 1U))
                buf_addf(out, "/%.*s", (int)glob.len, glob.data);
        }
        buf_u8(out, 0);
    }
}
