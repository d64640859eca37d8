/* deletions.h - holds what `kvctl deletions` reports against what programs have done. */
#ifndef KVFS_TESTS_WHOLE_CHECKS_DELETIONS_H
#define KVFS_TESTS_WHOLE_CHECKS_DELETIONS_H

#include "tests/whole/workloads/program.h"

void deletions_note_program(const struct program *p);
/* A program on a default mount has removed this file from a healthy cluster. */
void deletions_expect(const struct program *p, const char *key);
/*
 * Each expected deletion must appear exactly once, with its client. Whatever faults there were, no
 * deletion by a process may name another client unless it is marked.
 */
void deletions_check(void);

#endif
