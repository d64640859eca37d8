/* fuzz_acl.c - POSIX ACLs. Input: a u16 mode, and an ACL, which also serves as ceilings. */
#include "tests/fuzz/fuzz.h"

#include <sys/stat.h>

#include "common/proto/attrs/rights.h"

static void check_ceilings(struct span ceilings, uint32_t mode)
{
    const struct creation c = {&(struct record){0}, mode, .ceilings = ceilings};
    struct buf attrs = {0}, passed = {0};
    struct record made;

    if (rights_of_new_key(&c, &made, &attrs) == 0)
        CLAIM((made.mode & (S_ISUID | S_ISGID)) == 0);
    buf_set(&passed, ceilings);
    ceilings_pass(&passed, 1, c.dir);
    CLAIM(passed.len <= ceilings.len);
    buf_fini(&attrs);
    buf_fini(&passed);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct cursor c = cursor_of(span_of(data, size));
    uint32_t asked = S_IFDIR | (cursor_u16(&c) & ALLPERMS), mode = asked, shown = asked;
    struct span acl = cursor_bytes(&c, cursor_left(&c)), access;
    struct buf dir = {0}, made = {0}, again = {0};

    if (c.err != 0 || acl.len > ATTR_VALUE_LEN_MAX / 2)
        return 0;
    check_ceilings(acl, asked);
    CLAIM(xattr_set(&dir, ACL_DEFAULT_ATTR, acl) == 0);
    CLAIM(acl_inherit(&made, buf_span(&dir), 022, &mode) == 0 && (mode & ~asked) == 0);
    CLAIM(xattr_find(buf_span(&made), ACL_DEFAULT_ATTR, NULL) == acl_is_valid(acl));
    if (xattr_find(buf_span(&made), ACL_ACCESS_ATTR, &access))
        CLAIM(acl_is_valid(access) && acl_set_access(&again, access, &shown) == 0 && shown == mode);
    buf_fini(&dir);
    buf_fini(&made);
    buf_fini(&again);
    return 0;
}
