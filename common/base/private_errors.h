/*
 * private_errors.h - all error codes that are not errnos.
 * No system call, node or library returns them, so each has only the meaning given here.
 *
 * A result that the code itself must recognize belongs here, and not in a macro for an errno, which
 * a real failure could also return (tests/tidy.sh). None may be shown, sent or stored.
 */
#ifndef KVFS_COMMON_BASE_PRIVATE_ERRORS_H
#define KVFS_COMMON_BASE_PRIVATE_ERRORS_H

/* Defines `name` as -number. It fails to compile if the number is taken, or could be an errno. */
/* NOLINTBEGIN(bugprone-macro-parentheses): an enumerator cannot be put in parentheses */
#define PRIVATE_ERROR(name, number)                                                                \
    enum { PRIVATE_ERROR_##number = (number), name = -PRIVATE_ERROR_##number };                    \
    static_assert((number) > 4095, #name " is in the range of errnos")
/* NOLINTEND(bugprone-macro-parentheses) */

/* --- common/client: results of edits --- */

/*
 * Ends the write without settling the current record, if nothing was sent yet. The result then has
 * no record, and a reservation is left to the next write. Only for the client's own edits.
 */
PRIVATE_ERROR(WRITE_WITHDRAWN, 5000);
/* The write that is being resumed has not taken effect on this key. */
PRIVATE_ERROR(WRITE_NOT_APPLIED, 5001);
/* Another writer has aborted this attempt of a rename. The transaction goes on. */
PRIVATE_ERROR(ATTEMPT_ABORTED, 5010);
/* A rename's target has no room for another receipt. The transaction goes on. */
PRIVATE_ERROR(RECEIPTS_FULL, 5011);
/* A step that changes hard links has found other records than it expected. */
PRIVATE_ERROR(LINKS_CHANGED, 5020);
/* The marker is soft-deleted, and a READ must first find out whether its directory is empty. */
PRIVATE_ERROR(MARKER_NEEDS_READ, 5030);
/* The lease of the writer's locks is overdue. The write tries again, until its deadline. */
PRIVATE_ERROR(EDIT_AWAITS_LEASE, 5040);
/* The key was written since it was read or listed for a rename. */
PRIVATE_ERROR(KEY_CHANGED, 5051);
/* The key has not expired. */
PRIVATE_ERROR(NOT_DUE, 5052);
/* The record already is as the edit wants it. For the edits of any program. */
PRIVATE_ERROR(NOTHING_TO_DO, 5053);

/* --- common/client: results of writes --- */

/* The new key would turn a symlink into a directory (inherit.h). */
PRIVATE_ERROR(HIDES_SYMLINK, 5060);

/* --- common/client/listing --- */

/* A page that was asked for with list_args.is_ahead has an alias, which is not worth settling. */
PRIVATE_ERROR(PAGE_UNCACHEABLE, 5062);

/* --- common/client/move: results of steps --- */

/* Another directory move is in the way, so the attempt is repeated. */
PRIVATE_ERROR(OBSTRUCTED, 5065);
/* Somebody else has completed or withdrawn the move. */
PRIVATE_ERROR(CLAIM_LOST, 5066);

/* --- csi/provisioner --- */

/* Waiting will not make the volume's deletion safe. */
PRIVATE_ERROR(MUST_RETAIN, 5075);
/* It is not yet known whether a mount of the volume is alive (holders.h). */
PRIVATE_ERROR(HOLDERS_UNDECIDED, 5076);

/* --- node/routes: results of edits --- */

/* A condition of a copy or move has failed. */
PRIVATE_ERROR(TARGET_DIFFERS, 6000);
PRIVATE_ERROR(SOURCE_DIFFERS, 6001);
/* /kv/ stores no value at the key of a special file (special_files.h). */
PRIVATE_ERROR(BREAKS_SPECIAL_FILE, 6002);
/* Append-only credentials would replace, delete or hide an object. */
PRIVATE_ERROR(ONLY_APPENDS, 6003);

/* --- fs --- */

/* A concurrent change has outdated a result, so the caller repeats its step. */
PRIVATE_ERROR(LOOK_AGAIN, 7000);
/* The key of a bound write (bound.h) has another file than the inode's, or none. */
PRIVATE_ERROR(OTHER_FILE, 7010);
/* A bound write was begun before inode_divert(). It must begin again. */
PRIVATE_ERROR(BOUND_DIVERTED, 7011);
/* Another client has overwritten the file that is being committed. Callers get -ESTALE. */
PRIVATE_ERROR(OVERWRITTEN, 7020);

/* --- ctl: results of edits --- */

/* The key to be deleted was written after it was listed. */
PRIVATE_ERROR(DELETION_OVERTAKEN, 8000);
/* The name to be replaced has hard links, and must be deleted first. */
PRIVATE_ERROR(NAME_IS_LINKED, 8001);
/* The marker to be replaced has a claim or an origin. */
PRIVATE_ERROR(DIRECTORY_MOVING, 8002);

/* --- ctl: failures that come with a message, which is all that a command shows of them --- */

/* The path of an imported member has a name that stands for no key, such as a file "%00". */
PRIVATE_ERROR(MEMBER_RESERVED, 8010);
/* A part of a backup is damaged, but reader_next() can go on with the rest. */
PRIVATE_ERROR(READER_DAMAGED, 8011);
/* Another run has taken over the repository, or the job was disabled. */
PRIVATE_ERROR(LEASE_IS_LOST, 8020);
/* The backup is too damaged to be restored, and nothing has been changed. */
PRIVATE_ERROR(BACKUP_REFUSED, 8021);
/* What restic has said (restic.h). */
PRIVATE_ERROR(RESTIC_NO_REPOSITORY, 8030);
PRIVATE_ERROR(RESTIC_NO_BACKUP, 8031);
PRIVATE_ERROR(RESTIC_LOCKED, 8032);
PRIVATE_ERROR(RESTIC_APPEND_ONLY, 8033);

#undef PRIVATE_ERROR

#endif
