/* versions.c - the rules of visibility in docs/guide/mount.md. */
#include "tests/whole/trees/versions.h"

#include "common/base/minmax.h"
#include "common/base/text.h"
#include "tests/whole/checks/history.h"
#include "tests/whole/report/trace.h"

#define EXPLAINED_MAX 8U

bool is_same_party(struct party a, struct party b)
{
    return a.session != NULL && a.session == b.session && !a.is_apart && !b.is_apart;
}

bool is_stored(const struct version *v)
{
    return v->stored_us != VT_NEVER;
}

void versions_confirm(struct version *newest)
{
    while (newest != NULL && newest->is_doubtful)
        newest = newest->older;
    if (newest != NULL)
        newest->shown_us = min_u64(newest->shown_us, vt_now());
    for (struct version *v = newest; v != NULL && !is_stored(v); v = v->older)
        v->stored_us = vt_now();
}

/* A party's own change hides the older versions only if it has seen them, or has replaced them. */
struct choice choice_of(const struct version *newest, struct observer o)
{
    const struct version *v = newest, *own = NULL;

    for (; v->older != NULL && v->stored_us > o.horizon_us; v = v->older) {
        if (!is_same_party(v->by, o.party) || v->is_doubtful)
            own = NULL;
        else if (own == NULL)
            own = v;
        if (own != NULL && v->is_whole)
            break;
    }
    return (struct choice){newest, own != NULL ? own : v, o};
}

/* limits.md, Overwrites: a stopped kvfs "publishes what has been written so far". */
static bool is_visible(const struct choice *w, const struct version *v)
{
    const struct session *s = v->by.session;

    if (v == w->oldest || v->shown_us <= w->of.ended_us)
        return true;
    return s != NULL &&
           (s == w->of.party.session || s->has_got_signal ||
            (v->withheld_us != 0 && may_have_published(s, v->withheld_us, w->of.ended_us)));
}

const struct version *next_version(const struct choice *w, const struct version *v)
{
    do {
        if (v == w->oldest)
            return NULL;
        v = v == NULL ? w->newest : v->older;
    } while (!is_visible(w, v));
    return v;
}

bool is_current(const struct version *newest, struct observer o)
{
    return choice_of(newest, o).oldest == newest;
}

/* --- contents --- */

struct bounds {
    size_t size_min, size_max;
    size_t zeros_from;   /* limits.md: a read that meets a truncation "may return zeros" */
    size_t placed_until; /* limits.md, A program reads its own mount's appends: "they move" */
};

static struct bounds bounds_of(const struct choice *w)
{
    struct bounds b = {SIZE_MAX, 0, SIZE_MAX, SIZE_MAX};
    bool may_pad = false;
    size_t appended_len = 0;

    FOR_EACH_VERSION (v, w) {
        bool is_own = v != w->oldest && v->by.session == w->of.party.session;

        may_pad |= is_own || (v != w->oldest && v->bytes.size < v->older->bytes.size);
        if (is_own && v->is_append)
            appended_len += v->bytes.size - v->older->bytes.size;
        b.size_min = min_u64(b.size_min, v->bytes.size);
        b.size_max = max_u64(b.size_max, v->bytes.size);
    }
    if (w->of.party.session != NULL) {
        b.size_max += appended_len;
        b.zeros_from = may_pad ? b.size_min : SIZE_MAX;
        b.placed_until = appended_len > 0 ? b.size_min : SIZE_MAX;
    }
    return b;
}

size_t choice_size_min(const struct choice *w)
{
    return bounds_of(w).size_min;
}

bool choice_has_size(const struct choice *w, size_t size)
{
    struct bounds b = bounds_of(w);

    return size >= b.size_min && size <= b.size_max;
}

bool choice_has_bytes(const struct choice *w, size_t offset, size_t len, struct span bytes)
{
    struct bounds b = bounds_of(w);
    size_t end = offset + bytes.len;

    if ((bytes.len < len && end < b.size_min) || (bytes.len > 0 && end > b.size_max))
        return false;
    while (bytes.len > 0 && offset < b.placed_until) {
        size_t n = 0;

        FOR_EACH_VERSION (v, w)
            n = n < bytes.len ? max_u64(n, contents_match(v->bytes, offset, bytes)) : n;
        while (n < bytes.len && offset + n >= b.zeros_from && bytes.data[n] == 0)
            n++;
        if (n == 0)
            return false;
        offset += n;
        bytes = text_from(bytes, n);
    }
    return true;
}

/* limits.md: "Only appends are atomic", and Very large appends. */
static bool is_half_written(const struct version *v, struct span bytes)
{
    struct contents old = v->older->bytes;
    size_t n = contents_match(v->bytes, 0, bytes);

    return v->by.session != NULL && (!v->is_atomic || v->is_doubtful) &&
           bytes.len == max_u64(n, old.size) &&
           contents_match(old, n, text_from(bytes, n)) == bytes.len - n;
}

bool choice_has_value(const struct choice *w, struct span bytes)
{
    FOR_EACH_VERSION (v, w)
        if (contents_are(v->bytes, bytes) ||
            (v != w->oldest && (v->is_doubtful || is_visible(w, v->older)) &&
             is_half_written(v, bytes)))
            return true;
    return false;
}

void choice_explain(const struct choice *w, size_t offset, struct span bytes)
{
    const struct version *v = w->newest;

    for (unsigned i = 0; v != NULL && i < EXPLAINED_MAX; i++, v = v->older)
        trace(TRACE_CALLS, "after call %u, the file has %zu bytes, and %zu match%s%s", v->call,
              v->bytes.size, contents_match(v->bytes, offset, bytes),
              is_visible(w, v) ? "" : "; not published",
              v == w->oldest ? "; older versions are outdated" : "");
}
