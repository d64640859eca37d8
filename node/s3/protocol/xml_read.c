/* xml_read.c - turns expat's events into elements with their paths. */
#include "node/s3/protocol/xml_read.h"

#include <expat.h>
#include <string.h>

/* Bounds what expat itself allocates, such as for an element with a million attributes. */
#define MARKUP_LEN_MAX (64u << 10)

#if XML_MAJOR_VERSION * 100 + XML_MINOR_VERSION < 209
#define XML_GetCurrentLineNumber64 XML_GetCurrentLineNumber
#define XML_GetCurrentColumnNumber64 XML_GetCurrentColumnNumber
#endif

struct reader {
    XML_Parser parser;
    xml_element_fn *element;
    void *arg;
    enum s3_code code;
    struct err *why;
    size_t path_len, text_len;
    char path[XML_PATH_MAX + 2]; /* begins with a '/' */
    char text[XML_TEXT_MAX];
};

static void stop(struct reader *r, enum s3_code code)
{
    r->code = code;
    (void)XML_StopParser(r->parser, XML_FALSE);
}

static void on_start(void *arg, const char *name, const char **attributes)
{
    struct reader *r = arg;
    const char *colon = strrchr(name, ':'), *local = colon != NULL ? colon + 1 : name;
    size_t len = strlen(local);

    (void)attributes;
    if (r->path_len + len > XML_PATH_MAX) {
        stop(r, err_set(r->why, S3_MALFORMED_XML, "an element is too deep, or its name too long"));
        return;
    }
    r->path[r->path_len] = '/';
    memcpy(r->path + r->path_len + 1, local, len + 1);
    r->path_len += 1 + len;
    r->text_len = 0;
}

static void on_text(void *arg, const char *text, int len)
{
    struct reader *r = arg;

    if ((size_t)len > XML_TEXT_MAX - r->text_len) {
        stop(r, err_set(r->why, S3_MALFORMED_XML, "%s has over %u bytes of text", r->path + 1,
                        XML_TEXT_MAX));
        return;
    }
    memcpy(r->text + r->text_len, text, (size_t)len);
    r->text_len += (size_t)len;
}

static void on_end(void *arg, const char *name)
{
    struct reader *r = arg;
    enum s3_code code;

    (void)name;
    if (r->code != S3_OK) /* expat ends an empty element even after a stop */
        return;
    code = r->element(r->arg, r->path + 1, span_of(r->text, r->text_len), r->why);
    if (code != S3_OK)
        stop(r, code);
    r->path_len = (size_t)(strrchr(r->path, '/') - r->path);
    r->path[r->path_len] = '\0';
    r->text_len = 0;
}

static void on_doctype(void *arg, const char *name, const char *system_id, const char *public_id,
                       int has_subset)
{
    struct reader *r = arg;

    (void)name, (void)system_id, (void)public_id, (void)has_subset;
    stop(r, err_set(r->why, S3_MALFORMED_XML, "a document type declaration is not allowed"));
}

static bool has_long_markup(struct span document)
{
    size_t start = 0;

    for (size_t i = 0; i < document.len; i++) {
        if (document.data[i] == '<')
            start = i;
        else if (i - start > MARKUP_LEN_MAX)
            return true;
    }
    return false;
}

enum s3_code xml_parse(struct span document, xml_element_fn *element, void *arg, struct err *why)
{
    struct reader r = {.element = element, .arg = arg, .why = why};

    if (document.len > XML_LEN_MAX || has_long_markup(document))
        return err_set(why, S3_MALFORMED_XML, "the document, or a tag or text in it, is too long");
    r.parser = XML_ParserCreate("UTF-8");
    if (r.parser == NULL)
        return s3_no_memory(why);
    XML_SetUserData(r.parser, &r);
    XML_SetElementHandler(r.parser, on_start, on_end);
    XML_SetCharacterDataHandler(r.parser, on_text);
    XML_SetStartDoctypeDeclHandler(r.parser, on_doctype);
    if (XML_Parse(r.parser, (const char *)document.data, (int)document.len, XML_TRUE) !=
            XML_STATUS_OK &&
        r.code == S3_OK)
        r.code = err_set(why, S3_MALFORMED_XML, "line %lu, column %lu: %s",
                         (unsigned long)XML_GetCurrentLineNumber64(r.parser),
                         (unsigned long)XML_GetCurrentColumnNumber64(r.parser),
                         XML_ErrorString(XML_GetErrorCode(r.parser)));
    XML_ParserFree(r.parser);
    return r.code;
}

enum s3_code xml_unexpected(const char *path, struct err *why)
{
    return err_set(why, S3_MALFORMED_XML, "unexpected element %s", path);
}
