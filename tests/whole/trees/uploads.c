/* uploads.c - a multipart upload, which stays open while other operations change its tree. */
#include <stdlib.h>

#include "tests/whole/trees/requests.h"

#define PARTS_MAX 3U
#define PART_LEN_MIN (5U << 20) /* except the last */

struct upload {
    unsigned place, n_parts;
    struct key id;
    uint64_t begun_us;
    struct part {
        struct contents bytes;
        struct key etag;
        const struct attributes *source; /* of the file that it was copied from; may be NULL */
    } parts[PARTS_MAX];
};

/* A completion or an abort that has failed may have ended the upload, and left the parts behind. */
struct failed_end {
    struct failed_end *next;
    const struct area *area;
    const char *method;
    struct key key, query;
    struct buf xml;
};

static struct failed_end *failed_ends;

static struct key element_of(const struct tree *t, const char *name)
{
    struct span xml = buf_span(&t->response.body), text = take_element(&xml, name);

    EXPECT(t, CONSISTENT, text.len > 0, "returns no %s", name);
    return key_of("%.*s", (int)text.len, (const char *)text.data);
}

/* Sets the call's key and query. part: from 1, or 0 for the whole upload. */
static int send_for_upload(struct tree *t, unsigned part, struct http_call call)
{
    struct key key = key_at(t, t->upload->place),
               query = key_of("?uploadId=%s", t->upload->id.text);
    int err;

    if (part > 0)
        query = key_of("?partNumber=%u&%s", part, query.text + 1);
    call.key = key.text;
    call.query = query.text;
    err = send_request(t, VIA_S3, call);
    /* Wrong clocks can make the nodes take an upload for a week old. */
    return err == -ENOENT && (episode_touches(&world.clocks_ahead, t->upload->begun_us) ||
                              episode_touches(&world.clocks_behind, t->upload->begun_us))
               ? EXCUSED
               : err;
}

static void forget(struct tree *t)
{
    free(t->upload);
    t->upload = NULL;
}

static void begin(struct tree *t)
{
    unsigned place = draw_place(t, FOR_FILE);
    int err = send_request(t, VIA_S3,
                           (struct http_call){"POST", key_at(t, place).text, .query = "?uploads"});

    if (!has_result(t, err, 0))
        return;
    t->upload = malloc(sizeof(*t->upload));
    assert(t->upload != NULL);
    *t->upload = (struct upload){place, .id = element_of(t, "UploadId"), t->begun_us};
}

static bool send_part(struct tree *t, unsigned i)
{
    struct part *part = &t->upload->parts[i];
    size_t huge_len = take_huge_len();
    struct buf bytes;
    int err;

    part->source = NULL;
    part->bytes = contents_new(huge_len > 0 ? huge_len : draw_len(t));
    bytes = contents_bytes(part->bytes);
    err = send_for_upload(t, i + 1, (struct http_call){"PUT", .body = buf_span(&bytes)});
    buf_fini(&bytes);
    part->etag = header_of(t, "ETag");
    return has_result(t, err, 0);
}

static bool copy_part(struct tree *t, unsigned i, unsigned from)
{
    struct contents source = item_at(t, from)->data->bytes;
    size_t first = draw_offset(t, source.size) % source.size;
    size_t last = chance(500) ? source.size - 1 : draw_between(first, source.size - 1);
    struct key headers = key_of("x-amz-copy-source: %s\nx-amz-copy-source-range: bytes=%zu-%zu\n",
                                key_at(t, from).text, first, last);

    if (!has_result(
            t, send_for_upload(t, i + 1, (struct http_call){"PUT", .headers = headers.text}), 0))
        return false;
    t->upload->parts[i] = (struct part){contents_slice(source, first, last - first + 1),
                                        element_of(t, "ETag"), &item_at(t, from)->attrs->attrs};
    return true;
}

static bool may_grow(const struct upload *u)
{
    return u->n_parts == 0 ||
           (u->n_parts < PARTS_MAX && u->parts[u->n_parts - 1].bytes.size >= PART_LEN_MIN);
}

static const struct attributes *source_of(const struct upload *u)
{
    for (unsigned i = 0; i < u->n_parts; i++)
        if (u->parts[i].source != NULL)
            return u->parts[i].source;
    return NULL;
}

/* The model has neither the rights of a mix of files, nor a copy of a file onto itself. */
static bool may_copy(struct tree *t, unsigned from)
{
    const struct attributes *first = source_of(t->upload), *a = &item_at(t, from)->attrs->attrs;

    return from != t->upload->place &&
           (first == NULL ||
            (first->mode == a->mode && first->uid == a->uid && first->gid == a->gid));
}

/* Replaces the last part if that is too short to have a successor. */
static void add_part(struct tree *t)
{
    unsigned from = draw_place(t, FOR_FILE | TAKEN);
    const struct item *source = item_at(t, from);
    struct upload *u = t->upload;
    bool copies = chance(350) && source != NULL && source->data->bytes.size > 0 &&
                  prepare_store(t, from) && may_copy(t, from);

    u->n_parts += may_grow(u);
    if (!(copies ? copy_part(t, u->n_parts - 1, from) : send_part(t, u->n_parts - 1)))
        forget(t);
}

static int send_end(struct tree *t, const char *method, struct span xml)
{
    int err = send_for_upload(t, 0, (struct http_call){method, .body = xml});
    struct failed_end *c;

    if (err != EXCUSED)
        return err;
    c = malloc(sizeof(*c));
    assert(c != NULL);
    *c = (struct failed_end){failed_ends, t->area, method, key_at(t, t->upload->place),
                             .query = key_of("?uploadId=%s", t->upload->id.text)};
    buf_add_span(&c->xml, xml);
    failed_ends = c;
    return err;
}

static int send_completion(struct tree *t)
{
    struct buf xml = {0};
    int err;

    buf_add_str(&xml, "<CompleteMultipartUpload>");
    for (unsigned i = 0; i < t->upload->n_parts; i++)
        buf_addf(&xml, "<Part><PartNumber>%u</PartNumber><ETag>%s</ETag></Part>", i + 1,
                 t->upload->parts[i].etag.text);
    buf_add_str(&xml, "</CompleteMultipartUpload>");
    err = send_end(t, "POST", buf_span(&xml));
    buf_fini(&xml);
    return err;
}

static void complete(struct tree *t)
{
    const struct upload *u = t->upload;
    struct contents all = {0};

    for (unsigned i = 0; i < u->n_parts; i++)
        all = contents_write(all, all.size, u->parts[i].bytes);
    if (!takes_effect(t, send_completion(t), 0))
        return;
    note_store(t, u->place, all, &(struct attributes){0}, source_of(u));
    if (t->state == TREE_ACTIVE && chance(200)) /* it is safe to repeat */
        (void)takes_effect(t, send_completion(t), 0);
}

static void end(struct tree *t)
{
    if (chance(850) && prepare_store(t, t->upload->place))
        complete(t);
    else if (has_result(t, send_end(t, "DELETE", span_of(NULL, 0)), 0))
        (void)has_result(t, send_completion(t), -ENOENT);
    forget(t);
}

void op_upload(struct tree *t)
{
    if (t->area->kind != AREA_SHARED)
        return;
    do {
        if (t->upload == NULL)
            begin(t);
        else if (may_grow(t->upload) || chance(200))
            add_part(t);
        else
            end(t);
    } while (t->upload != NULL && t->state == TREE_ACTIVE && chance(650));
}

/* Returns one of the area's, which the caller frees; or NULL. */
static struct failed_end *take_failed_end(const struct area *area)
{
    for (struct failed_end **at = &failed_ends, *c; (c = *at) != NULL; at = &c->next)
        if (c->area == area) {
            *at = c->next;
            return c;
        }
    return NULL;
}

/* Call when no upload is open any more, so that this changes no object. */
static void repeat_failed_ends(struct tree *t)
{
    for (struct failed_end *c; (c = take_failed_end(t->area)) != NULL;) {
        struct http_call call = {c->method, c->key.text, .query = c->query.text,
                                 .body = buf_span(&c->xml)};
        int err = send_request(t, VIA_S3, call);

        if (err != -ENOENT) /* the upload has ended without an object */
            require_success(t->actor->program, err);
        buf_fini(&c->xml);
        free(c);
    }
}

void abort_uploads(struct tree *t)
{
    struct key bucket = bucket_of(t);
    struct buf listing = {0};
    struct span xml, upload;

    require_success(
        t->actor->program,
        send_request(t, VIA_S3, (struct http_call){"GET", bucket.text, .query = "?uploads"}));
    buf_add_span(&listing, buf_span(&t->response.body));
    for (xml = buf_span(&listing); (upload = take_element(&xml, "Upload")).len > 0;) {
        struct span name = take_element(&upload, "Key"), id = take_element(&upload, "UploadId");
        struct key key = key_of("%s/%.*s", bucket.text, (int)name.len, (const char *)name.data);
        struct key query = key_of("?uploadId=%.*s", (int)id.len, (const char *)id.data);
        int err =
            send_request(t, VIA_S3, (struct http_call){"DELETE", key.text, .query = query.text});

        if (err != -ENOENT) /* that of a failed completion may have been completed after all */
            require_success(t->actor->program, err);
    }
    buf_fini(&listing);
    repeat_failed_ends(t);
}
