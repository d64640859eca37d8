/* cors.c - parses rules one at a time, to write them again or to match them. */
#include "node/s3/protocol/cors.h"

#include <ctype.h>
#include <inttypes.h>
#include <string.h>
#include <strings.h>

#include "common/base/text.h"
#include "common/text/saved.h"
#include "node/s3/protocol/xml_read.h"
#include "node/s3/protocol/xml_write.h"

#define ROOT "CORSConfiguration"
#define RULE_PATH ROOT "/CORSRule"

enum list { ORIGINS, METHODS, HEADERS, EXPOSED, N_LISTS };
static const char *const elements[N_LISTS] = {"AllowedOrigin", "AllowedMethod", "AllowedHeader",
                                              "ExposeHeader"};

struct rule {
    struct buf id;
    struct buf lists[N_LISTS]; /* separated by ", " */
    bool has_max_age;
    uint64_t max_age_s;
};

typedef void rule_fn(void *arg, const struct rule *rule);

struct parser {
    rule_fn *visit;
    void *arg;
    struct rule rule;
    unsigned n_rules;
};

static struct span next_item(struct span *list)
{
    return text_trim(text_until(list, ','));
}

/* --- parsing ---------------------------------------------------------------------------------- */

/* Returns NULL, or what is wrong. */
static const char *check_item(enum list list, struct span text)
{
    static const char *const methods[] = {"GET", "HEAD", "PUT", "POST", "DELETE"};
    unsigned n_stars = 0;

    for (size_t i = 0; list == METHODS && i < sizeof(methods) / sizeof(methods[0]); i++)
        if (span_eq(text, span_str(methods[i])))
            return NULL;
    if (list == METHODS)
        return "is GET, HEAD, PUT, POST or DELETE";
    for (size_t i = 0; i < text.len; i++) {
        if (!isgraph(text.data[i]) || text.data[i] == ',')
            return "is one word of ASCII, without a comma";
        n_stars += text.data[i] == '*';
    }
    if (text.len == 0)
        return "is empty";
    return n_stars > 1 ? "may have only one *" : NULL;
}

static enum s3_code take_item(struct rule *r, enum list list, struct span text, struct err *why)
{
    const char *wrong = check_item(list, text);
    struct buf *items = &r->lists[list];

    if (wrong != NULL)
        return err_set(why, S3_INVALID_REQUEST, "%s %s", elements[list], wrong);
    buf_add_str(items, items->len > 0 ? ", " : "");
    buf_add_span(items, text);
    if ((list == EXPOSED || list == METHODS) && items->len > CORS_HEADERS_MAX)
        return err_set(why, S3_INVALID_REQUEST, "a rule has over %u bytes of %s", CORS_HEADERS_MAX,
                       elements[list]);
    return items->err < 0 ? s3_no_memory(why) : S3_OK;
}

static enum s3_code take_field(struct rule *r, const char *name, struct span text, struct err *why)
{
    if (text.len > CORS_TEXT_MAX)
        return err_set(why, S3_INVALID_REQUEST, "%s has over %u bytes", name, CORS_TEXT_MAX);
    for (enum list list = 0; list < N_LISTS; list++)
        if (strcmp(name, elements[list]) == 0)
            return take_item(r, list, text, why);
    if (strcmp(name, "ID") == 0) {
        buf_set(&r->id, text);
        return r->id.err < 0 ? s3_no_memory(why) : S3_OK;
    }
    if (strcmp(name, "MaxAgeSeconds") != 0)
        return xml_unexpected(name, why);
    r->has_max_age = text_number(text, INT32_MAX, &r->max_age_s);
    return r->has_max_age ? S3_OK : err_set(why, S3_MALFORMED_XML, "MaxAgeSeconds is no number");
}

static void rule_fini(struct rule *r)
{
    buf_fini(&r->id);
    for (enum list list = 0; list < N_LISTS; list++)
        buf_fini(&r->lists[list]);
    r->has_max_age = false;
}

static enum s3_code take_element(void *arg, const char *path, struct span text, struct err *why)
{
    struct parser *p = arg;

    if (span_has_prefix(span_str(path), span_str(RULE_PATH "/"))) {
        enum s3_code code =
            take_field(&p->rule, path + strlen(RULE_PATH "/"), saved_trim(text), why);

        return code == S3_OK ? S3_OK : err_wrap(why, (int)code, "rule %u", p->n_rules + 1);
    }
    if (strcmp(path, ROOT) == 0)
        return p->n_rules > 0 ? S3_OK : err_set(why, S3_MALFORMED_XML, "there is no CORSRule");
    if (strcmp(path, RULE_PATH) != 0)
        return xml_unexpected(path, why);
    if (++p->n_rules > CORS_RULES_MAX)
        return err_set(why, S3_INVALID_REQUEST, "there are over %u rules", CORS_RULES_MAX);
    if (p->rule.lists[ORIGINS].len == 0 || p->rule.lists[METHODS].len == 0)
        return err_set(why, S3_MALFORMED_XML, "rule %u lacks an AllowedOrigin or AllowedMethod",
                       p->n_rules);
    p->visit(p->arg, &p->rule);
    rule_fini(&p->rule);
    return S3_OK;
}

static enum s3_code check_length(size_t len, struct err *why)
{
    if (len <= CORS_LEN_MAX)
        return S3_OK;
    return err_set(why, S3_MAX_MESSAGE_LENGTH_EXCEEDED, "the rules have over %u bytes",
                   CORS_LEN_MAX);
}

static enum s3_code parse(struct span document, rule_fn *visit, void *arg, struct err *why)
{
    struct parser p = {.visit = visit, .arg = arg};
    enum s3_code code = check_length(document.len, why);

    if (code == S3_OK)
        code = xml_parse(document, take_element, &p, why);
    rule_fini(&p.rule);
    return code;
}

/* --- writing ---------------------------------------------------------------------------------- */

static void write_rule(void *out, const struct rule *r)
{
    xml_open(out, "CORSRule");
    if (r->id.len > 0)
        xml_text(out, "ID", buf_span(&r->id));
    for (enum list list = 0; list < N_LISTS; list++)
        for (struct span items = buf_span(&r->lists[list]); items.len > 0;)
            xml_text(out, elements[list], next_item(&items));
    if (r->has_max_age)
        xml_number(out, "MaxAgeSeconds", r->max_age_s);
    xml_close(out, "CORSRule");
}

enum s3_code cors_normalize(struct span document, struct buf *out, struct err *why)
{
    enum s3_code code;

    xml_begin(out, ROOT);
    code = parse(document, write_rule, out, why);
    xml_close(out, ROOT);
    if (code != S3_OK)
        return code;
    return out->err < 0 ? s3_no_memory(why) : check_length(out->len, why);
}

/* --- matching --------------------------------------------------------------------------------- */

struct search {
    const struct cors_request *rq;
    struct response found;
};

static bool same_letters(const uint8_t *a, const uint8_t *b, size_t len)
{
    return len == 0 || strncasecmp((const char *)a, (const char *)b, len) == 0;
}

static bool matches(struct span pattern, struct span text)
{
    struct span tail = pattern, head = text_until(&tail, '*');

    if (head.len == pattern.len ? text.len != head.len : text.len < head.len + tail.len)
        return false;
    return same_letters(head.data, text.data, head.len) &&
           same_letters(tail.data, text_from(text, text.len - tail.len).data, tail.len);
}

/* Returns the first pattern that matches; empty: none. */
static struct span find(const struct buf *patterns, struct span text)
{
    for (struct span rest = buf_span(patterns); rest.len > 0;) {
        struct span pattern = next_item(&rest);

        if (matches(pattern, text))
            return pattern;
    }
    return (struct span){0};
}

static bool allows_headers(const struct rule *r, struct span names)
{
    while (names.len > 0) {
        struct span name = next_item(&names);

        if (name.len > 0 && find(&r->lists[HEADERS], name).len == 0)
            return false;
    }
    return true;
}

static void try_rule(void *arg, const struct rule *rule)
{
    struct search *s = arg;
    struct response *r = &s->found;
    struct span pattern = find(&rule->lists[ORIGINS], s->rq->origin);
    bool is_public = text_is(pattern, "*");

    if (r->headers.len > 0 || pattern.len == 0 ||
        find(&rule->lists[METHODS], s->rq->method).len == 0 ||
        !allows_headers(rule, s->rq->headers))
        return;
    response_header_span(r, "Access-Control-Allow-Origin", is_public ? pattern : s->rq->origin);
    if (!is_public)
        response_header_span(r, "Access-Control-Allow-Credentials", span_str("true"));
    response_header_span(r, "Access-Control-Allow-Methods", buf_span(&rule->lists[METHODS]));
    if (s->rq->headers.len > 0)
        response_header_span(r, "Access-Control-Allow-Headers", s->rq->headers);
    if (rule->lists[EXPOSED].len > 0)
        response_header_span(r, "Access-Control-Expose-Headers", buf_span(&rule->lists[EXPOSED]));
    if (rule->has_max_age)
        response_header(r, "Access-Control-Max-Age", "%" PRIu64, rule->max_age_s);
}

bool cors_allows(struct span document, const struct cors_request *rq, struct response *r)
{
    struct search s = {.rq = rq};
    bool allowed = document.len > 0 && rq->origin.len > 0 && rq->origin.len <= CORS_TEXT_MAX &&
                   rq->headers.len <= CORS_HEADERS_MAX &&
                   parse(document, try_rule, &s, NULL) == S3_OK && s.found.headers.len > 0 &&
                   s.found.headers.err == 0;

    if (allowed)
        buf_add_span(&r->headers, buf_span(&s.found.headers));
    response_fini(&s.found);
    return allowed;
}
