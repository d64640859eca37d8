/* policy.c - each mode's answers. */
#include "fs/base/policy.h"

/* clang-format off */
static const struct policy policies[] = {
    /*                                trusts  defers   fenced */
    /*                                cache   changes         */
    [MOUNT_DEFAULT]                = {false,  false,   false},
    [MOUNT_NOCTO]                  = {true,   false,   false},
    [MOUNT_WRITE_BEHIND]           = {true,   true,    false},
    [MOUNT_EXCLUSIVE]              = {false,  false,   true},
    [MOUNT_EXCLUSIVE_WRITE_BEHIND] = {true,   true,    true},
};
/* clang-format on */

struct policy policy_of(enum mount_mode mode)
{
    return policies[mode];
}
