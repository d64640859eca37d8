/* routes_page.c - /, /page/{file} and /openapi.json: static files, which hold no data. */
#include "node/page/files.h"
#include "node/routes/routes.h"

/*
 * Trusted Types make the browser refuse to parse any string as markup or as a script's URL. That
 * matters here, because 'self' also covers the values that users store under /kv/.
 */
static const char policy[] = "default-src 'none'; script-src 'self'; style-src 'self'; "
                             "img-src 'self'; connect-src 'self'; base-uri 'none'; "
                             "form-action 'none'; frame-ancestors 'none'; "
                             "require-trusted-types-for 'script'; trusted-types 'none'";

static const struct page_file *find_file(struct span name)
{
    for (const struct page_file *file = page_files; file->name != NULL; file++)
        if (span_eq(name, span_str(file->name)))
            return file;
    return NULL;
}

struct task *page_begin(struct service *s, struct exchange *x, struct span rest)
{
    const struct page_file *file = find_file(rest);
    struct response r = {.status = 200};

    (void)s;
    if (!only_get(x))
        return NULL;
    if (file == NULL) {
        reply_problem(x, 404, "the status page has no such file");
        return NULL;
    }
    buf_add_span(&r.text, file->bytes);
    response_header(&r, "Content-Type", "%s", file->content_type);
    response_header(&r, "Content-Security-Policy", "%s", policy);
    response_header(&r, "X-Content-Type-Options", "nosniff");
    response_header(&r, "Cache-Control", "no-cache");
    if (r.text.err == 0 && r.headers.err == 0)
        exchange_reply(x, &r);
    else
        reply_problem(x, 503, "out of memory");
    response_fini(&r);
    return NULL;
}

struct task *page_begin_index(struct service *s, struct exchange *x, struct span rest)
{
    (void)rest;
    return page_begin(s, x, span_str("index.html"));
}

struct task *page_begin_openapi(struct service *s, struct exchange *x, struct span rest)
{
    (void)rest;
    return page_begin(s, x, span_str("openapi.json"));
}
