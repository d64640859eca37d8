/*
 * leftovers.h - the keys in a restored range that the backup lacks. A restore names them or, with
 * load->deletes, deletes them.
 *
 *     struct leftovers l = {.load = load};
 *
 *     leftovers_note(&l, key);            for each selected key of the backup
 *     leftovers_cover(&l, saved_prefix);  before or after those
 *     if (loader_finish(...) == 0)
 *         leftovers_finish(&l, selection, is_whole);
 *     leftovers_fini(&l);
 *
 * All keys and prefixes are named as in the cluster, and are not borrowed. One thread. Only
 * leftovers_finish() blocks. Memory: a slot of an id_map for each key of the backup.
 */
#ifndef KVFS_CTL_BACKUP_LEFTOVERS_H
#define KVFS_CTL_BACKUP_LEFTOVERS_H

#include "common/base/id_map.h"
#include "ctl/backup/load.h"

/* The caller sets the first two, and zeroes the others. */
struct leftovers {
    struct load *load;                  /* borrowed; gets the counts and the text of an error */
    int (*check_stop)(struct err *err); /* may be NULL; its error ends leftovers_finish() */
    struct id_map names;                /* by the hash of a key or prefix: enum name_flags */
    struct buf covered;                 /* prefixes, each as by buf_bytes16() */
    bool has_keys, has_spared_keys;
};

/*
 * Notes a key that the backup has in the restored range, even if it is skipped, has expired or is
 * damaged. Not for the directories above that range (is_above). 0 or -ENOMEM.
 */
int leftovers_note(struct leftovers *l, struct span key);
/*
 * Declares that the backup was made of all keys with this prefix, which is empty for a full backup.
 * No other key is ever a leftover, so call this at least once. Several prefixes must all be
 * directories. 0 or -ENOMEM.
 */
int leftovers_cover(struct leftovers *l, struct span prefix);
/*
 * Declares that this key was left out of the backup although it existed. For a directory, so were
 * the keys in it, unless it is covered itself. 0 or -ENOMEM.
 */
int leftovers_spare(struct leftovers *l, struct span key);
/*
 * Lists the keys that are both covered and in `range`, and names or deletes those that were not
 * noted or spared; load_report() prints the counts. Call it once, and only if the restore has
 * succeeded. It does nothing if no key was noted. It deletes only if the backup `is_whole`, and
 * *load counts no damaged, missing, refused or reserved keys and no broken links. A key for which
 * load->is_excluded() holds stays with its directories, at the cost of a second listing.
 *
 * 0, or -errno with a text in load->err. Without load->deletes, only check_stop() makes it fail.
 */
int leftovers_finish(struct leftovers *l, struct key_selection range, bool is_whole);
void leftovers_fini(struct leftovers *l);

#endif
