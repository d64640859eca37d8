/* ustar.h - the few fields of tar's header block that libarchive gives no access to. No I/O. */
#ifndef KVFS_CTL_ARCHIVE_USTAR_H
#define KVFS_CTL_ARCHIVE_USTAR_H

#include "common/base/buf.h"

#define TAR_BLOCK_LEN 512U
#define END_MARKER_LEN 1024U

/* Offsets in the block. */
enum {
    USTAR_MODE = 100,
    USTAR_SIZE = 124,
    USTAR_SUM = 148,
    USTAR_TYPE = 156,
    USTAR_LINK = 157,
    USTAR_MAGIC = 257,
    USTAR_PREFIX = 345,
};

static inline size_t ustar_padding(uint64_t len)
{
    return -len % TAR_BLOCK_LEN;
}

/* Makes the header of `len` bytes of global pax records. */
void ustar_init_global(uint8_t block[TAR_BLOCK_LEN], unsigned len);
/* Call ustar_set_checksum() after any change. */
void ustar_set_mode(uint8_t block[TAR_BLOCK_LEN], unsigned mode);
void ustar_set_checksum(uint8_t block[TAR_BLOCK_LEN]);
bool ustar_is_header(const uint8_t block[TAR_BLOCK_LEN]);
uint64_t ustar_size(const uint8_t block[TAR_BLOCK_LEN]); /* if that field is octal */
/* Appends the path, which is abbreviated if it was too long for the block. */
void ustar_path(struct buf *out, const uint8_t block[TAR_BLOCK_LEN]);

#endif
