/* pax.c - walks the headers that precede a member's own. */
#include "ctl/archive/pax.h"

#include <errno.h>
#include <string.h>

#include "common/base/text.h"
#include "ctl/archive/ustar.h"

#define PAX_TYPES "xX"
#define PRECEDING_TYPES PAX_TYPES "gAKLV" /* of the headers that another one follows */

/* Each record is "LENGTH KEYWORD=VALUE\n", and LENGTH counts all of that. */
static int find_in_records(struct span records, struct span keyword, struct span *value)
{
    while (records.len > 0) {
        struct span rest = records;
        struct span digits = text_until(&rest, ' ');
        uint64_t len;

        if (!text_number(digits, records.len, &len) || len < digits.len + strlen(" \n"))
            return -EBADMSG;
        rest.len = len - digits.len - strlen(" \n");
        if (span_has_prefix(rest, keyword)) {
            *value = text_from(rest, keyword.len);
            return 1;
        }
        records = text_from(records, len);
    }
    return 0;
}

int pax_find(struct span headers, const char *keyword, struct span *value, uint8_t *type)
{
    struct cursor c = cursor_of(headers);
    int rc = 0;

    while (rc == 0) {
        struct span block = cursor_bytes(&c, TAR_BLOCK_LEN), body;

        if (c.err < 0)
            return -EBADMSG;
        *type = block.data[USTAR_TYPE];
        if (*type == 0 || strchr(PRECEDING_TYPES, *type) == NULL)
            return 0;
        body = cursor_bytes(&c, ustar_size(block.data));
        (void)cursor_bytes(&c, ustar_padding(body.len));
        if (strchr(PAX_TYPES, *type) != NULL)
            rc = find_in_records(body, span_str(keyword), value);
    }
    return rc;
}
