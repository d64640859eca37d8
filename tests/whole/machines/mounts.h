/* mounts.h - starts and stops kvfs on a seat. */
#ifndef KVFS_TESTS_WHOLE_MACHINES_MOUNTS_H
#define KVFS_TESTS_WHOLE_MACHINES_MOUNTS_H

#include "tests/whole/world.h"

/* Starts kvfs, and waits until it has mounted. NULL: it has ended instead. */
struct session *session_start(struct seat *s);
void session_kill(struct session *s);
/* Unmounts, or sends SIGTERM. Does not wait. */
void session_stop(struct session *s, bool by_signal);
/* Waits until its process has ended, and checks that it had a reason. */
void session_await_end(struct session *s);

/* Starts a thread that keeps a session and its programs running, until PHASE_UNMOUNT. */
void seat_occupy(struct seat *s);
struct session *session_of_thread(void); /* NULL: the calling thread is not one of kvfs */

#endif
