/*
 * log_format.h - how RocksDB frames the records of its write-ahead logs and its MANIFEST.
 *
 * A log consists of blocks of 32 KiB, and these of fragments of records. No fragment crosses the
 * end of a block; if there is no room for a header, the end stays empty.
 *
 *   u32 checksum (crc32c of type and bytes, masked), u16 length, u8 type, bytes
 */
#ifndef KVFS_NODE_STORE_DISK_WAL_LOG_FORMAT_H
#define KVFS_NODE_STORE_DISK_WAL_LOG_FORMAT_H

#include <stdint.h>

#define BLOCK_LEN 32768u
#define HEADER_LEN 7u

enum fragment_type { TYPE_FULL = 1, TYPE_FIRST, TYPE_MIDDLE, TYPE_LAST };

static inline uint32_t crc_masked(uint64_t crc)
{
    return (uint32_t)(crc >> 15 | crc << 17) + 0xa282ead8u;
}

#endif
