/*
 * hash.h - the hash functions of placement, which can never change (tests pin the ring by known
 * answers), and of integrity.
 */
#ifndef KVFS_COMMON_BASE_HASH_H
#define KVFS_COMMON_BASE_HASH_H

#include "common/base/buf.h"

/* FNV-1a, 64 bits (Fowler, Noll, Vo; draft-eastlake-fnv), over unsigned bytes. */
uint64_t hash_fnv1a(struct span s);
/* The 64-bit finaliser of MurmurHash3 (Appleby): spreads every input bit over the whole word. */
uint64_t hash_fmix64(uint64_t x);
/*
 * XXH3, 64 bits (libxxhash, which only hash.c uses): the checksum of records, values and messages.
 * Not for secrets.
 */
uint64_t hash_xxh3(struct span s);
#define HASH_XXH3_SECRET_LEN 192U
/* Writes the published constant with which that function keys its input. */
void hash_xxh3_secret(uint8_t out[HASH_XXH3_SECRET_LEN]);

/* The same checksum, computed piece by piece. */
struct hash_stream;
struct hash_stream *hash_stream_new(void); /* NULL: out of memory */
void hash_stream_reset(struct hash_stream *h);
void hash_stream_add(struct hash_stream *h, struct span s);
uint64_t hash_stream_sum(const struct hash_stream *h);
void hash_stream_free(struct hash_stream *h);

#endif
