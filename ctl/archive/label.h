/*
 * label.h - the checksums and the position of one member of a backup, in places that tar and older
 * releases ignore (docs/internals/archive.md, Checksums). No I/O.
 */
#ifndef KVFS_CTL_ARCHIVE_LABEL_H
#define KVFS_CTL_ARCHIVE_LABEL_H

#include "ctl/archive/ustar.h"

#define LABEL_DEPTHS 64U
#define FOOTER_LEN 1024U

enum label_kind {
    LABEL_WITH_SUM = 1, /* a member whose data_sum is set */
    LABEL_WITH_FOOTER,  /* a member whose data's checksum follows the data */
    LABEL_OF_GAPS,      /* no member: its header lists the keys that the backup could not read */
};

struct label {
    enum label_kind kind;
    uint64_t offset, index;          /* how many bytes, and how many members, precede it */
    uint64_t header_len, header_sum; /* of the blocks between the label's and the data */
    uint64_t data_len, data_sum;     /* without holes and padding */
    uint64_t parents; /* bit n: the archive has the directory at depth n above it; 0 is the root */
};

/* Puts the label into the first block of a pax header. */
void label_encode(uint8_t block[TAR_BLOCK_LEN], const struct label *label);
/* False if the block has no label, or if any of its bytes has changed. */
bool label_decode(const uint8_t block[TAR_BLOCK_LEN], struct label *out);
/* True if the block seems to have a label, intact or not. */
bool label_is_present(const uint8_t block[TAR_BLOCK_LEN]);

void footer_encode(uint8_t footer[FOOTER_LEN], uint64_t data_sum);
bool footer_has_sum(const uint8_t footer[FOOTER_LEN], uint64_t data_sum);

#endif
