/* dumpdir.c - reads the pax records itself, because libarchive drops those that it does not use. */
#include "ctl/archive/dumpdir.h"

#include <errno.h>
#include <string.h>

#include "common/base/text.h"
#include "ctl/archive/ustar.h"

#define DUMPDIR_KEYWORD "GNU.dumpdir="
#define DUMPDIR_TYPE 'D'
#define PAX_TYPES "xX"
#define PRECEDING_TYPES PAX_TYPES "gAKLV" /* of the headers that another one follows */

static bool is_one_of(uint8_t letter, const char *letters)
{
    return letter != 0 && strchr(letters, letter) != NULL;
}

/* Each record is "LENGTH KEYWORD=VALUE\n", and LENGTH counts all of that. */
static enum dumpdir_place find_in_records(struct span records, struct span *list)
{
    while (records.len > 0) {
        struct span rest = records;
        struct span digits = text_until(&rest, ' ');
        uint64_t len;

        if (!text_number(digits, records.len, &len) || len < digits.len + strlen(" \n"))
            return DUMPDIR_UNKNOWN;
        rest.len = len - digits.len - strlen(" \n");
        if (span_has_prefix(rest, span_str(DUMPDIR_KEYWORD))) {
            *list = text_from(rest, strlen(DUMPDIR_KEYWORD));
            return DUMPDIR_IN_HEADER;
        }
        records = text_from(records, len);
    }
    return DUMPDIR_NONE;
}

enum dumpdir_place dumpdir_find(struct span headers, struct span *list)
{
    struct cursor c = cursor_of(headers);
    enum dumpdir_place place = DUMPDIR_NONE;

    while (place == DUMPDIR_NONE) {
        struct span block = cursor_bytes(&c, TAR_BLOCK_LEN), body;
        uint8_t type;

        if (c.err < 0)
            return DUMPDIR_UNKNOWN;
        type = block.data[USTAR_TYPE];
        if (!is_one_of(type, PRECEDING_TYPES))
            return type == DUMPDIR_TYPE ? DUMPDIR_IN_DATA : DUMPDIR_NONE;
        body = cursor_bytes(&c, ustar_size(block.data));
        (void)cursor_bytes(&c, ustar_padding(body.len));
        if (is_one_of(type, PAX_TYPES))
            place = find_in_records(body, list);
    }
    return place;
}

/* Each entry is a letter, a name and a NUL. Another NUL ends the list. */
int dumpdir_next(struct span *list, struct dumpdir_entry *out)
{
    size_t len = list->len;
    struct span text = text_until(list, '\0');

    if (text.len == len)
        return -EBADMSG;
    if (text.len == 0)
        return 0;
    *out = (struct dumpdir_entry){text.data[0], text_from(text, 1)};
    if (is_one_of(text.data[0], "YND"))
        return out->name.len > 0 && memchr(text.data, '/', text.len) == NULL ? 1 : -EBADMSG;
    return is_one_of(text.data[0], "RTX") ? 1 : -EBADMSG;
}
