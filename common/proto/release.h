/*
 * release.h - the numbers of releases, and which of them work together. A node names its release in
 * HELLO. CONTRIBUTING.md says how to mark the code that goes when RELEASE_PREVIOUS is raised.
 */
#ifndef KVFS_COMMON_PROTO_RELEASE_H
#define KVFS_COMMON_PROTO_RELEASE_H

#include "common/proto/message.h"

#define RELEASE(major, minor) ((major)*1000U + (minor))
#define RELEASE_UNKNOWN 0U
/* The release that this source is, or will become. It is raised before KVFS_VERSION. */
#define RELEASE_THIS RELEASE(0, 12)
#define RELEASE_PREVIOUS RELEASE(0, 11)

/* Send a message only to a peer that is at least of the release that introduced it. */
static inline bool release_is_at_least(unsigned peer, unsigned wanted)
{
    return peer >= wanted;
}

static inline bool release_is_too_old(unsigned peer)
{
    return peer != RELEASE_UNKNOWN && !release_is_at_least(peer, RELEASE_PREVIOUS);
}

unsigned release_of_hello(const struct answer *hello);
/* For a text such as KVFS_VERSION; RELEASE_UNKNOWN if it is no version. */
unsigned release_of_version(const char *version);

#endif
