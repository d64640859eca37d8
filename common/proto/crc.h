/*
 * crc.h - the three CRCs of S3, one of which RocksDB's logs use too. Pure. Debian 12 has no library
 * for CRC-64/NVME, and the code for one reflected CRC serves all.
 */
#ifndef KVFS_COMMON_PROTO_CRC_H
#define KVFS_COMMON_PROTO_CRC_H

#include "common/base/buf.h"

enum crc_kind { CRC_32, CRC_32C, CRC_64_NVME, N_CRC_KINDS };

/* Continues a CRC with more bytes; that of none is 0. */
uint64_t crc_add(enum crc_kind kind, uint64_t crc, struct span bytes);
/* Returns the CRC of two values back to back, from theirs and the length of the second. */
uint64_t crc_join(enum crc_kind kind, uint64_t first, uint64_t second, uint64_t second_len);

#endif
