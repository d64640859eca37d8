/* dumpdir.c - finds the list in a member's raw headers, because libarchive drops it. */
#include "ctl/archive/dumpdir.h"

#include <errno.h>
#include <string.h>

#include "common/base/text.h"
#include "ctl/archive/pax.h"

#define DUMPDIR_KEYWORD "GNU.dumpdir="
#define DUMPDIR_TYPE 'D'

static bool is_one_of(uint8_t letter, const char *letters)
{
    return letter != 0 && strchr(letters, letter) != NULL;
}

enum dumpdir_place dumpdir_find(struct span headers, struct span *list)
{
    uint8_t type;
    int rc = pax_find(headers, DUMPDIR_KEYWORD, list, &type);

    if (rc != 0)
        return rc == 1 ? DUMPDIR_IN_HEADER : DUMPDIR_UNKNOWN;
    return type == DUMPDIR_TYPE ? DUMPDIR_IN_DATA : DUMPDIR_NONE;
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
