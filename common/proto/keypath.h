/*
 * keypath.h - maps URL paths to keys, and keys to files of the mount and back. The latter mapping
 * is one-to-one.
 */
#ifndef KVFS_COMMON_PROTO_KEYPATH_H
#define KVFS_COMMON_PROTO_KEYPATH_H

#include <stdbool.h>

#include "common/base/buf.h"
#include "common/proto/key_class.h"

/* Checks that this can be a key: 1..KEY_LEN_MAX bytes without NUL. 0, -EINVAL, -ENAMETOOLONG. */
int key_check(struct span key);

/*
 * Decodes text from a URL, once; '+' is a plus. -EINVAL: bad escape, NUL (%00). -ENAMETOOLONG: more
 * than max bytes. Appends to out only on success.
 */
int url_decode(struct buf *out, struct span text, size_t max);
/*
 * Decodes the raw bytes of a URL path to a key, once; '+' is a plus, and slashes are kept as they
 * are. -EINVAL: bad escape, NUL (%00), empty. -ENAMETOOLONG: over KEY_LEN_MAX. Appends to out only
 * on success.
 */
int key_from_url(struct buf *out, struct span path);

/*
 * File names. Slashes divide a key into parts, and each part shows as one name, almost always
 * itself. A directory is known by its *prefix*, the bytes that all keys in it begin with: "" for
 * the root, "a/b/" for a/b. Parts that cannot be names are escaped:
 *
 *   ""  -> %00     "."  -> %2E     ".."  -> %2E%2E
 *   a part over 255 bytes: pieces of KEY_PIECE_LEN bytes, each of which shows as a directory whose
 *   name is the piece's bytes and KEY_PIECE_MARK; the rest (never empty) is the name in the last of
 *   them. The prefix of such a directory does not end in '/'.
 *   ".kvfs", as the first part of a key -> %2Ekvfs: in the root, the name .kvfs is the mount's
 *   control directory
 *   a part that would read as one of these: each '%' in it becomes %25
 *
 * A name that is not an escape stands for itself, so every legal file name but .kvfs in the root
 * round-trips. keypath.c proves that the mapping is one-to-one. Inside the directory "a/",
 * KEY_SHADOWED names the key "a", which the directory hides.
 */
#define KEY_PIECE_LEN 240u
#define KEY_PIECE_MARK "%00+"
#define KEY_SHADOWED "%00key"
#define KEY_CONTROL ".kvfs"
#define ROOT_KEY ".kvfs-root" /* has the attributes of the top directory, see fs/core/root.h */

/*
 * Appends the key of `name` in the directory `prefix` or, with as_dir, the prefix of that
 * subdirectory. The prefix of an ordinary directory ends in '/', and is also the key of the marker
 * that mkdir stores; that of a piece does not. -EINVAL: key_name_in() makes no such name, so it
 * does not exist and cannot be created. -ENAMETOOLONG: name over 255 bytes or key over KEY_LEN_MAX.
 * Appends only on success.
 */
int key_of_name(struct buf *out, struct span prefix, struct span name, bool as_dir);
/*
 * Appends the name under which a key below `prefix` shows in that directory. *is_dir: it shows as a
 * directory, because more of the key follows. -ENOENT: the key does not show there, because it is
 * the prefix itself (the marker), does not start with it, or is not cut where this piece ends.
 * Appends only on success.
 */
int key_name_in(struct buf *out, struct span prefix, struct span key, bool *is_dir);
/*
 * Appends the whole path of a key below the mount root, names joined by '/' (a marker "a/" gives
 * "a"). For messages and the control directory.
 */
void key_to_path(struct buf *out, struct span key);

#endif
