/* conditions.c - conditional and range requests. */
#include "node/http/conditions.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define US_PER_S 1000000
/* Allowance for clock skew between writers, and for writes that are still in flight. */
#define SKEW_S 1

/* --- entity tags ------------------------------------------------------------------------------ */

static const char *skip_blanks(const char *p)
{
    return p + strspn(p, " \t");
}

/*
 * Reads one tag at *p: its text without quotes, and whether it is weak. Moves *p past it. Returns
 * false if there is no tag.
 */
static bool take_tag(const char **p, struct span *text, bool *weak)
{
    const char *s = *p, *end;

    *weak = strncmp(s, "W/", 2) == 0;
    if (*weak)
        s += 2;
    if (*s != '"' || (end = strchr(s + 1, '"')) == NULL)
        return false;
    *text = span_of(s + 1, (size_t)(end - s - 1));
    *p = end + 1;
    return true;
}

/* Steps through a list. Returns 1 for a tag, 0 at the end, or -EINVAL. */
static int next_tag(const char **p, struct span *text, bool *weak)
{
    *p += strspn(*p, " \t,");
    if (**p == '\0')
        return 0;
    if (!take_tag(p, text, weak))
        return -EINVAL;
    *p = skip_blanks(*p);
    return **p == ',' || **p == '\0' ? 1 : -EINVAL;
}

static bool is_any(const char *list)
{
    const char *p = skip_blanks(list);

    return *p == '*' && *skip_blanks(p + 1) == '\0';
}

int etags_check(const char *list)
{
    struct span text;
    bool weak;
    int r, n = 0;

    if (is_any(list))
        return 0;
    while ((r = next_tag(&list, &text, &weak)) == 1)
        n++;
    return r == 0 && n > 0 ? 0 : -EINVAL;
}

bool etags_match(const char *list, struct ballot version, bool weak_ok)
{
    char own[BALLOT_TEXT_LEN];
    struct span text;
    bool weak;

    if (is_any(list))
        return true;
    ballot_text(version, own);
    while (next_tag(&list, &text, &weak) == 1)
        if ((weak_ok || !weak) && span_eq(text, span_str(own)))
            return true;
    return false;
}

/* Returns the newest of `newest` and the versions in this list. */
static struct ballot newest_of(const char *list, struct ballot newest)
{
    struct span text;
    bool weak;

    while (list != NULL && next_tag(&list, &text, &weak) == 1) {
        char version[BALLOT_TEXT_LEN];
        struct ballot b;

        if (text.len >= sizeof(version))
            continue;
        memcpy(version, text.data, text.len);
        version[text.len] = '\0';
        if (ballot_parse(version, &b) == 0 && ballot_cmp(b, newest) > 0)
            newest = b;
    }
    return newest;
}

struct ballot conditions_newest(const struct conditions *c)
{
    return newest_of(c->if_range, newest_of(c->if_match, newest_of(c->if_none_match, BALLOT_NONE)));
}

/* --- dates ------------------------------------------------------------------------------------ */

static int64_t whole_seconds(int64_t ns)
{
    return ns / 1000000000 - (ns % 1000000000 < 0);
}

void http_date(int64_t ns, char out[HTTP_DATE_LEN])
{
    time_t t = (time_t)whole_seconds(ns);
    struct tm tm;

    if (gmtime_r(&t, &tm) == NULL ||
        strftime(out, HTTP_DATE_LEN, "%a, %d %b %Y %H:%M:%S GMT", &tm) == 0)
        out[0] = '\0';
}

int http_date_parse(const char *s, int64_t *out)
{
    static const char *const forms[] = {"%a, %d %b %Y %H:%M:%S GMT", "%A, %d-%b-%y %H:%M:%S GMT",
                                        "%a %b %d %H:%M:%S %Y", "%a, %d %b %Y %H:%M:%S UTC",
                                        "%a, %d %b %Y %H:%M:%S %z"};

    for (size_t i = 0; i < sizeof(forms) / sizeof(forms[0]); i++) {
        struct tm tm = {0};
        const char *end = strptime(s, forms[i], &tm);
        long offset_s = tm.tm_gmtoff; /* which timegm() clears */

        if (end != NULL && *skip_blanks(end) == '\0') {
            *out = timegm(&tm) - offset_s;
            return 0;
        }
    }
    return -EINVAL;
}

static uint64_t written_us(const struct record *rec)
{
    return ballot_time_us(rec->version.counter);
}

/*
 * True if the record replaced another, and its version is ahead of its writer's clock. The version
 * may then be just above the previous one, however much time passed between them. An early ctime
 * suggests that, but also results from write-back; writers of format 2 tell the two apart.
 */
static bool writer_lagged(const struct record *rec)
{
    if (rec->generation != 0 && ballot_is_from_clock(rec->version))
        return false;
    return rec->seq > 1 &&
           (int64_t)(written_us(rec) / US_PER_S) > whole_seconds(rec->ctime_ns) + SKEW_S;
}

/*
 * Returns the earliest date that gets a 304. It comes from the version, a time in
 * microseconds that rises with every write to the key; mtime can be set to anything. An overwrite
 * is rounded up, since the key had another value earlier in that second.
 */
static int64_t valid_from(const struct record *rec)
{
    return (int64_t)(written_us(rec) / US_PER_S) + (rec->seq > 1) + writer_lagged(rec);
}

int64_t conditions_last_modified(const struct record *rec, uint64_t now_us)
{
    int64_t date = valid_from(rec), now = (int64_t)(now_us / US_PER_S);

    if (rec->seq > 1 && now < date + SKEW_S)
        date--;
    return date < now ? date : now;
}

/*
 * True if If-Unmodified-Since is before the second of the write, so that every Last-Modified of the
 * record passes. Like that, the second is capped at the present, unless the date shows that the
 * clocks have been further. An invalid date is ignored.
 */
static bool modified_since(const struct conditions *c, const struct record *rec)
{
    int64_t t;

    return http_date_parse(c->if_unmodified_since, &t) == 0 &&
           (int64_t)(written_us(rec) / US_PER_S) > t && t != (int64_t)(c->now_us / US_PER_S);
}

/* True if If-Modified-Since shows that the client has this value. In doubt, it is sent again. */
static bool copy_is_current(const struct conditions *c, const struct record *rec)
{
    int64_t t;

    return http_date_parse(c->if_modified_since, &t) == 0 && valid_from(rec) <= t &&
           t <= (int64_t)(c->now_us / US_PER_S) && !writer_lagged(rec);
}

/* --- conditions ------------------------------------------------------------------------------- */

int conditions_write(const struct conditions *c, const struct record *cur)
{
    bool live = record_is_live(cur);

    if (c->if_match != NULL) {
        if (!live || !etags_match(c->if_match, cur->version, false))
            return -ECANCELED;
    } else if (c->if_unmodified_since != NULL && live && modified_since(c, cur)) {
        return -ECANCELED;
    }
    if (c->if_none_match != NULL && live && etags_match(c->if_none_match, cur->version, true))
        return -ECANCELED;
    return 0;
}

unsigned conditions_read(const struct conditions *c, const struct record *rec)
{
    if (c->if_match != NULL) {
        if (!etags_match(c->if_match, rec->version, false))
            return 412;
    } else if (c->if_unmodified_since != NULL && modified_since(c, rec)) {
        return 412;
    }
    if (c->if_none_match != NULL)
        return etags_match(c->if_none_match, rec->version, true) ? 304 : 0;
    if (c->if_modified_since != NULL && copy_is_current(c, rec))
        return 304;
    return 0;
}

bool conditions_range(const struct conditions *c, const struct record *rec)
{
    if (c->if_range == NULL)
        return true;
    /* A date is never enough: other bytes may have had the same one. */
    return strchr(c->if_range, '"') != NULL && strchr(c->if_range, ',') == NULL &&
           etags_check(c->if_range) == 0 && etags_match(c->if_range, rec->version, false);
}

void conditions_fini(struct conditions *c)
{
    free(c->if_match);
    free(c->if_none_match);
    free(c->if_modified_since);
    free(c->if_unmodified_since);
    free(c->if_range);
    *c = (struct conditions){0};
}

/* --- ranges ----------------------------------------------------------------------------------- */

/*
 * Reads digits into *out. Saturates, as positions beyond 64 bits are beyond every value. Returns
 * false if there is no digit.
 */
static bool take_number(const char **p, uint64_t *out)
{
    uint64_t v = 0;
    const char *s = *p;

    if (!isdigit((unsigned char)*s))
        return false;
    for (; isdigit((unsigned char)*s); s++) {
        unsigned d = (unsigned)(*s - '0');

        v = v > (UINT64_MAX - d) / 10 ? UINT64_MAX : v * 10 + d;
    }
    *p = s;
    *out = v;
    return true;
}

struct range range_parse(const char *header)
{
    const struct range none = {0};
    struct range r = {.kind = RANGE_FROM, .last = UINT64_MAX};
    const char *p = header;

    if (p == NULL || strncasecmp(p, "bytes=", 6) != 0)
        return none;
    p = skip_blanks(p + 6);
    if (*p == '-') {
        p++;
        r.kind = RANGE_SUFFIX;
        if (!take_number(&p, &r.suffix))
            return none;
    } else {
        if (!take_number(&p, &r.first) || *p != '-')
            return none;
        p++;
        if (take_number(&p, &r.last) && r.last < r.first)
            return none;
    }
    return *skip_blanks(p) == '\0' ? r : none;
}

unsigned range_resolve(const struct range *r, uint64_t size, uint64_t *offset, uint64_t *length)
{
    uint64_t first, end = size;

    switch (r->kind) {
    case RANGE_NONE:
        *offset = 0;
        *length = size;
        return 200;
    case RANGE_SUFFIX:
        if (r->suffix == 0)
            return 416;
        first = r->suffix < size ? size - r->suffix : 0;
        break;
    default:
        if (r->first >= size)
            return 416;
        first = r->first;
        if (r->last < size)
            end = r->last + 1;
    }
    *offset = first;
    *length = end - first;
    return size > 0 ? 206 : 200; /* no Content-Range can describe the end of an empty value */
}
