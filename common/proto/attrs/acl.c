/*
 * acl.c - an ACL is a u32 version, and entries of u16 tag, u16 permissions and u32 id, in the order
 * of their tags. libacl does not convert this form, and works on paths.
 */
#include "common/proto/attrs/acl.h"

#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <sys/stat.h>

#define HEAD_LEN sizeof(struct posix_acl_xattr_header)
#define ENTRY_LEN sizeof(struct posix_acl_xattr_entry)
#define PERM_AT offsetof(struct posix_acl_xattr_entry, e_perm)
#define REQUIRED_TAGS (ACL_USER_OBJ | ACL_GROUP_OBJ | ACL_OTHER)
#define NAMED_TAGS (ACL_USER | ACL_GROUP)
#define PERM_BITS 07U

bool acl_is_valid(struct span acl)
{
    struct cursor c = cursor_of(acl);
    unsigned tags = 0, last = 0;

    if (cursor_u32(&c) != POSIX_ACL_XATTR_VERSION)
        return false;
    while (c.err == 0 && cursor_left(&c) > 0) {
        unsigned tag = cursor_u16(&c), perm = cursor_u16(&c);

        (void)cursor_u32(&c);
        if (tag == 0 || (tag & (tag - 1)) != 0 || tag > ACL_OTHER || perm > PERM_BITS ||
            tag < last || (tag == last && !(tag & NAMED_TAGS)))
            return false;
        tags |= last = tag;
    }
    return c.err == 0 && (tags & REQUIRED_TAGS) == REQUIRED_TAGS &&
           (!(tags & NAMED_TAGS) || (tags & ACL_MASK));
}

/*
 * Returns the offset of the permissions that stand for a class of the mode: 0 for others, 1 for the
 * group, 2 for the owner. The entry before the last is the mask, or else the owning group.
 */
static size_t class_at(struct span acl, unsigned who)
{
    return (who == 2 ? HEAD_LEN : acl.len - (who + 1) * ENTRY_LEN) + PERM_AT;
}

static uint32_t mode_of(struct span acl)
{
    uint32_t mode = 0;

    for (unsigned who = 0; who < 3; who++)
        mode |= (uint32_t)acl.data[class_at(acl, who)] << 3 * who;
    return mode;
}

int acl_set_access(struct buf *attrs, struct span acl, uint32_t *mode)
{
    *mode = (*mode & ~(uint32_t)ACCESSPERMS) | mode_of(acl);
    if (acl.len > HEAD_LEN + 3 * ENTRY_LEN)
        return xattr_set(attrs, ACL_ACCESS_ATTR, acl);
    xattr_remove(attrs, ACL_ACCESS_ATTR);
    return 0;
}

void acl_apply_mode(struct buf *attrs, uint32_t mode)
{
    struct span acl;

    if (!xattr_find(buf_span(attrs), ACL_ACCESS_ATTR, &acl) || !acl_is_valid(acl))
        return;
    for (unsigned who = 0; who < 3; who++)
        attrs->data[(size_t)(acl.data - attrs->data) + class_at(acl, who)] =
            mode >> 3 * who & PERM_BITS;
}

int acl_inherit(struct buf *attrs, struct span dir_attrs, uint32_t umask, uint32_t *mode)
{
    uint32_t asked = *mode;
    struct span acl;
    int err;

    if (S_ISLNK(asked))
        return 0;
    if (!xattr_find(dir_attrs, ACL_DEFAULT_ATTR, &acl) || !acl_is_valid(acl)) {
        *mode &= ~(umask & ACCESSPERMS);
        return 0;
    }
    err = acl_set_access(attrs, acl, mode);
    *mode &= asked;
    acl_apply_mode(attrs, *mode);
    return err == 0 && S_ISDIR(asked) ? xattr_set(attrs, ACL_DEFAULT_ATTR, acl) : err;
}

/* --- comparing rights ------------------------------------------------------------------------- */

/* The owner and the owning group count as named ones. perm is after the mask. */
struct grant {
    unsigned tag, perm;
    uint32_t id;
};

/* Linux ignores an ACL whose mask is empty. */
static bool uses_acl(const struct rights *r)
{
    return r->acl.len > 0 && (r->mode & S_IRWXG) != 0;
}

/* The first grant is the owner's, and the last that of the others. */
static size_t n_grants(const struct rights *r)
{
    return uses_acl(r) ? (r->acl.len - HEAD_LEN) / ENTRY_LEN : 3;
}

static struct grant grant_at(const struct rights *r, size_t i)
{
    struct grant g = {ACL_GROUP_OBJ, PERM_BITS, 0};

    if (i == 0)
        return (struct grant){ACL_USER, r->mode >> 6 & PERM_BITS, r->uid};
    if (i == n_grants(r) - 1)
        return (struct grant){ACL_OTHER, r->mode & PERM_BITS, 0};
    if (uses_acl(r)) {
        struct cursor c = cursor_of(span_of(r->acl.data + HEAD_LEN + i * ENTRY_LEN, ENTRY_LEN));

        g.tag = cursor_u16(&c);
        g.perm = cursor_u16(&c);
        g.id = cursor_u32(&c);
    }
    g.perm &= r->mode >> 3;
    return g.tag == ACL_GROUP_OBJ ? (struct grant){ACL_GROUP, g.perm, r->gid} : g;
}

static bool names(const struct rights *r, struct grant who)
{
    for (size_t i = 0; i < n_grants(r); i++)
        if (grant_at(r, i).tag == who.tag && grant_at(r, i).id == who.id)
            return true;
    return false;
}

/*
 * Returns what r permits each user to whom `who` applies, which is a grant of `among`. Their other
 * groups are not known. r's owner needs no limit, since an owner can change the mode.
 */
static unsigned surely_permitted(const struct rights *r, struct grant who,
                                 const struct rights *among)
{
    unsigned as_user = PERM_BITS, as_member = 0, as_stranger = r->mode & PERM_BITS;
    bool is_member = false;

    if (who.tag == ACL_USER && (who.id == r->uid || who.id == 0))
        return PERM_BITS;
    for (size_t i = 1; i < n_grants(r) - 1; i++) {
        struct grant g = grant_at(r, i);
        bool is_same = g.tag == who.tag && g.id == who.id;

        if (g.tag == ACL_USER && is_same)
            return g.perm;
        if (g.tag == ACL_USER && who.tag != ACL_USER && !names(among, g))
            as_user &= g.perm;
        if (g.tag == ACL_GROUP && is_same) {
            is_member = true;
            as_member |= g.perm;
        }
        if (g.tag == ACL_GROUP && (who.tag != ACL_OTHER || !names(among, g)))
            as_stranger &= g.perm;
    }
    return as_user & (is_member ? as_member : as_stranger);
}

struct rights acl_rights_of(const struct record *rec)
{
    struct rights r = {rec->mode & (S_ISVTX | ACCESSPERMS), rec->uid, rec->gid, {0}};

    if (!xattr_find(rec->attrs, ACL_ACCESS_ATTR, &r.acl) || !acl_is_valid(r.acl))
        r.acl = (struct span){0};
    return r;
}

static bool is_in_group(const struct acl_user *user, uint32_t group)
{
    for (size_t i = 0; i < user->n_groups; i++)
        if (user->groups[i] == group)
            return true;
    return false;
}

/* The grants of users precede those of groups. */
bool acl_admits(const struct rights *r, const struct acl_user *user, unsigned wanted)
{
    bool admits_stranger = true;

    for (size_t i = 0; i < n_grants(r); i++) {
        struct grant g = grant_at(r, i);
        bool grants = (g.perm & wanted) == wanted;

        if (g.tag == ACL_USER && user->uid != UID_ANY && g.id == user->uid)
            return grants;
        if (g.tag == ACL_USER && user->uid == UID_ANY && !grants)
            return false;
        if (g.tag == ACL_GROUP && is_in_group(user, g.id)) {
            if (grants)
                return true;
            admits_stranger = false;
        }
        if (g.tag == ACL_OTHER || (g.tag == ACL_GROUP && !user->has_no_other_group))
            admits_stranger &= grants;
    }
    return admits_stranger;
}

bool acl_surely_admits(const struct rights *r, uint32_t uid, unsigned wanted)
{
    return (surely_permitted(r, (struct grant){ACL_USER, 0, uid}, r) & wanted) == wanted;
}

bool acl_is_as_closed(const struct rights *dir, const struct rights *other)
{
    for (size_t i = 0; i < n_grants(dir); i++) {
        struct grant g = grant_at(dir, i);

        if (g.tag != ACL_MASK && (i == 0 || (g.perm & ACL_EXECUTE)) &&
            !(surely_permitted(other, g, dir) & ACL_EXECUTE))
            return false;
    }
    return true;
}

void acl_limit(struct buf *attrs, struct record *rec, const struct rights *limit,
               enum acl_limit how)
{
    struct rights r = {rec->mode, rec->uid, rec->gid, {0}};
    unsigned group_class = 0, others = 0;

    if (how == LIMIT_ALL)
        r.mode &= limit->mode | ~(uint32_t)ACCESSPERMS;
    (void)xattr_find(buf_span(attrs), ACL_ACCESS_ATTR, &r.acl);
    for (size_t i = 1; i < n_grants(&r); i++) {
        struct grant g = grant_at(&r, i);
        unsigned allowed = surely_permitted(limit, g, &r);

        if (how == LIMIT_SEARCH)
            allowed = allowed & ACL_EXECUTE ? PERM_BITS : 0;
        if (g.tag == ACL_OTHER) {
            others = g.perm & allowed;
        } else if (g.tag != ACL_MASK) {
            size_t at = HEAD_LEN + i * ENTRY_LEN + PERM_AT;

            group_class |= g.perm & allowed;
            if (uses_acl(&r) && (g.perm & ~allowed) != 0)
                attrs->data[(size_t)(r.acl.data - attrs->data) + at] &= (uint8_t)allowed;
        }
    }
    /* The mask stays unless all is closed: without one, the others' rights would apply to all. */
    if (uses_acl(&r) && (group_class | others) != 0)
        group_class = r.mode >> 3 & PERM_BITS;
    rec->mode = (r.mode & ~(uint32_t)(S_IRWXG | S_IRWXO)) | group_class << 3 | others;
    acl_apply_mode(attrs, rec->mode);
}
