/* capability.c - the pair of a response that announces each capability. */
#include "common/client/round/capability.h"

static const struct {
    enum capability capability;
    uint32_t pair;
} announcements[] = {
    {CAN_BOUND_WALKS, KNOWN_BOUNDED_WALKS},
    {CAN_REPORT_ROOM, KNOWN_DISK_ROOM},
    {CAN_FLUSH_FEED, KNOWN_FEED},
    {CAN_PULL, KNOWN_PULLS},
    {CAN_OMIT_VALUES, KNOWN_CONDITIONS},
    {CAN_QUEUE, KNOWN_TURNS},
    {CAN_EXTEND_TURNS, KNOWN_EXTENDED_TURNS},
    {CAN_LEND_FOR_ACCESS, KNOWN_ACCESS_LOANS},
    {CAN_NOTE_UNSTAMPED, KNOWN_UNSTAMPED},
    {CAN_SKIP_CACHE, KNOWN_UNCACHED},
    {CAN_SHORTEN_BLOCKS, KNOWN_READ_TIME},
};

/* A REFUSE announces turns too, so that a new client can queue before its first HELLO. */
unsigned capabilities_after(unsigned before, const struct answer *a)
{
    unsigned covered = a->kind == ANS_HELLO ? ~0U : a->kind == ANS_REFUSE ? CAN_QUEUE : 0;
    unsigned announced = 0;

    for (size_t i = 0; covered != 0 && i < sizeof(announcements) / sizeof(announcements[0]); i++)
        if (answer_find_known(a, announcements[i].pair, &(uint64_t){0}))
            announced |= announcements[i].capability;
    return (before & ~covered) | (announced & covered);
}
