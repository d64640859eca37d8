/* blob_reports.c - a name may have any text, so a report is parsed from its ends. */
#include "ctl/offsite/restore/blob_reports.h"

#include <jansson.h>
#include <stdio.h>
#include <string.h>

#include "common/base/text.h"
#include "ctl/offsite/history.h"

#define FOUND_END "\n ... in snapshot "

bool report_is_id(struct span text)
{
    uint8_t bytes[RESTIC_ID_LEN / 2];

    return text_unhex(text, bytes, sizeof(bytes));
}

/* Removes the suffix if the text has it. */
static bool cut_suffix(struct span *text, const char *suffix)
{
    size_t len = strlen(suffix);

    if (text->len < len || !span_eq(text_from(*text, text->len - len), span_str(suffix)))
        return false;
    text->len -= len;
    return true;
}

static bool cut_final_id(struct span *text, struct span *id)
{
    if (text->len < RESTIC_ID_LEN)
        return false;
    text->len -= RESTIC_ID_LEN;
    *id = span_of(text->data + text->len, RESTIC_ID_LEN);
    return report_is_id(*id);
}

/* Removes all up to the end of the mark, if the text has it. */
static bool cut_through(struct span *text, const char *mark)
{
    const uint8_t *at = text->len > 0 ? memmem(text->data, text->len, mark, strlen(mark)) : NULL;

    if (at != NULL)
        *text = text_from(*text, (size_t)(at - text->data) + strlen(mark));
    return at != NULL;
}

bool report_of_unknown_blob(struct span line, struct span *file, struct span *blob)
{
    *file = line;
    return cut_suffix(file, " not found in index") && cut_final_id(file, blob) &&
           cut_suffix(file, "\" blob ") && cut_through(file, "file \"");
}

bool report_of_pack_len(struct span line, struct span *pack, uint64_t *len)
{
    if (!text_is(text_until(&line, ' '), "pack"))
        return false;
    *pack = text_until(&line, ':');
    return report_is_id(*pack) && cut_through(&line, "unexpected file size: got ") &&
           text_number(text_until(&line, ','), UINT64_MAX, len);
}

/* No path can imitate the end of a result, since the snapshot's id depends on all paths. */
bool report_of_found_blob(struct span *output, const char *backup_id, struct span *path)
{
    char end[sizeof(FOUND_END) + BACKUP_SHORT_ID_LEN];
    struct span tree;

    snprintf(end, sizeof(end), FOUND_END "%.*s", BACKUP_SHORT_ID_LEN, backup_id);
    for (*path = *output; cut_through(output, end); *path = *output) {
        path->len -= output->len + strlen(end);
        if (cut_suffix(path, ")") && cut_final_id(path, &tree) &&
            cut_suffix(path, "\n     (tree ") && cut_through(path, "\n ... in file "))
            return true;
    }
    return false;
}

static struct span text_at(const json_t *object, const char *name)
{
    const json_t *text = json_object_get(object, name);

    return span_of(json_string_value(text), json_string_length(text));
}

static uint64_t number_at(const json_t *object, const char *name)
{
    return (uint64_t)json_integer_value(json_object_get(object, name));
}

int report_of_index(struct span json, int (*visit)(void *ctx, const struct indexed_blob *blob),
                    void *ctx)
{
    json_t *index = json_loadb((const char *)json.data, json.len, 0, NULL);
    const json_t *packs = json_object_get(index, "packs");
    int rc = json_is_array(packs) ? 0 : -EBADMSG;

    for (size_t i = 0; rc == 0 && i < json_array_size(packs); i++) {
        const json_t *pack = json_array_get(packs, i), *blobs = json_object_get(pack, "blobs");

        for (size_t k = 0; rc == 0 && k < json_array_size(blobs); k++) {
            const json_t *blob = json_array_get(blobs, k);
            struct indexed_blob found = {text_at(blob, "id"), text_at(pack, "id"),
                                         number_at(blob, "offset") + number_at(blob, "length")};

            if (!report_is_id(found.id) || !report_is_id(found.pack))
                rc = -EBADMSG;
            else if (text_is(text_at(blob, "type"), "data"))
                rc = visit(ctx, &found);
        }
    }
    json_decref(index);
    return rc;
}
