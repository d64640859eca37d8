/*
 * private_errors.h - all error codes that are not errnos.
 * No system call, node or library returns them, so each has only the meaning given here.
 */
#ifndef KVFS_COMMON_BASE_PRIVATE_ERRORS_H
#define KVFS_COMMON_BASE_PRIVATE_ERRORS_H

/* Defines `name` as -number. It fails to compile if the number is taken, or could be an errno. */
/* NOLINTBEGIN(bugprone-macro-parentheses): an enumerator cannot be put in parentheses */
#define PRIVATE_ERROR(name, number)                                                                \
    enum { PRIVATE_ERROR_##number = (number), name = -PRIVATE_ERROR_##number };                    \
    _Static_assert((number) > 4095, #name " is in the range of errnos")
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
/* The edit of a copy cannot decide without the source's bytes. */
PRIVATE_ERROR(COPY_NEEDS_BYTES, 5050);

/* --- common/client: results of writes --- */

/* The new key would turn a symlink into a directory (inherit.h). */
PRIVATE_ERROR(HIDES_SYMLINK, 5060);

/* --- csi/provisioner --- */

/* Waiting will not make the volume's deletion safe. */
PRIVATE_ERROR(MUST_RETAIN, 5075);
/* It is not yet known whether a mount of the volume is alive (holders.h). */
PRIVATE_ERROR(HOLDERS_UNDECIDED, 5076);

/* --- node/routes: results of edits --- */

/* A condition of a copy or move has failed. */
PRIVATE_ERROR(TARGET_DIFFERS, 6000);
PRIVATE_ERROR(SOURCE_DIFFERS, 6001);
/* The value does not suit the type of the file (special_files.h). */
PRIVATE_ERROR(BREAKS_SPECIAL_FILE, 6002);

#undef PRIVATE_ERROR

#endif
