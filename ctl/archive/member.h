/*
 * member.h - a key as a member of an archive (docs/operations/kvctl.md). A tar header can express
 * only some keys and attributes, so each member of a backup also carries them exactly, in
 * MEMBER_XATTR.
 */
#ifndef KVFS_CTL_ARCHIVE_MEMBER_H
#define KVFS_CTL_ARCHIVE_MEMBER_H

#include <errno.h>

#include "common/base/private_errors.h"
#include "common/proto/record.h"
#include "ctl/archive/ustar.h"

#define MEMBER_XATTR "kvfs.record"
/* Headers of their own, which older programs pass over. */
#define DIGESTS_XATTR "kvfs.digests"
#define ABOVE_XATTR "kvfs.above"
#define ROOT_XATTR "kvfs.root" /* in place of MEMBER_XATTR, if the root is above the backup */
#define PREFIX_XATTR "kvfs.prefix"
#define SETTINGS_XATTR "kvfs.settings"
#define SETTINGS_LEN_MAX (384u << 10) /* libarchive reads no header over 1 MiB */
#define TRAILER_MAGIC "kvfs backup xxh3="
#define TRAILER_TEXT_LEN (sizeof(TRAILER_MAGIC) + 16) /* with the digits and a newline */
#define NS_PER_S 1000000000

/* All bytes are borrowed. */
struct tar_member {
    struct span key;
    struct record rec;   /* only size, mode, owner, device number, times, expiry and attrs */
    struct span symlink; /* unless empty, this is the value, and the member has no data */
    struct span copy_of; /* of a hard link: the key of an earlier member, which has all the rest */
    /*
     * What S3 knows of the value: more attributes, of which the last is the integrity attribute.
     * May be empty.
     */
    struct span digests;
    bool is_above;        /* a directory that is no part of the backup, but has its keys inside */
    bool is_substitute;   /* see member_substitute() */
    bool is_shadowed;     /* the backup also has a directory of its name */
    struct span lost;     /* unless empty, names something of the member that a key cannot have */
    struct span settings; /* of the cluster, in the first member of a full backup; else empty */
    bool is_imported;     /* the archive is no backup */
    const char *refusal;  /* unless NULL, why it cannot be restored */
    bool has_dumpdir;     /* it is a directory of `tar -g`, whose names are in ... */
    struct span dumpdir;  /* ... this list, which may be malformed */
    bool has_prefix;      /* it is the first member of a backup, which is of ... */
    struct span prefix;   /* ... all keys that begin with this */
};

/* True if the record has the root directory's attributes, and is no user's file of that name. */
bool member_is_root(struct span key, const struct record *rec);
/* Returns what stands in for a directory whose rights are lost. It admits only the calling user. */
struct tar_member member_substitute(struct span key);
/* Returns the directory's record without the value that HTTP may have given its marker. */
struct record member_without_value(const struct record *dir);
bool member_has_acl(const struct record *rec); /* of either kind */
/* True for the attributes that users can set. Others are bookkeeping of one cluster. */
bool member_keeps_attr(enum attr_kind kind, struct span name, struct span value);
/* Returns the device number without the inode number that shares its field. */
uint32_t member_device(const struct record *rec);
/* Appends the value of MEMBER_XATTR. 0 or -ENOMEM. */
int member_encode(struct buf *out, const struct tar_member *m);
/* *out borrows from *storage, which is overwritten. -EBADMSG, -EPROTO (newer format), -ENOMEM. */
int member_decode(struct span text, struct buf *storage, struct tar_member *out);

/*
 * Appends the digests of a record, if they still describe its value. head: as in writer_key. The
 * integrity attribute ends with the id that the value has here, which a restore must replace.
 */
void digests_of_record(struct buf *out, const struct record *rec, struct span head);
/* Decodes the value of DIGESTS_XATTR into *out, which is overwritten. -EBADMSG, -ENOMEM. */
int digests_decode(struct span text, struct buf *out);

/* Appends the value of PREFIX_XATTR. 0 or -ENOMEM. */
int prefix_encode(struct buf *out, struct span prefix);
/* *out borrows from *storage, which is overwritten. -EBADMSG, -ENOMEM. */
int prefix_decode(struct span text, struct buf *storage, struct span *out);

/* Makes the block that ends a backup, from the checksum of all bytes before it. */
void trailer_encode(char block[TAR_BLOCK_LEN], uint64_t checksum);

#endif
