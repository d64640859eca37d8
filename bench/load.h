/* The closed-loop load generator of fsbench and kvbench: one operation in flight per thread. */
#ifndef KVFS_BENCH_LOAD_H
#define KVFS_BENCH_LOAD_H

#define LOAD_USAGE "THREADS COUNT MILLISECONDS"

/* Performs operation number index, on any thread. Exits the process if it fails. */
typedef void load_op(long index);

/* Parses a decimal argument from 1 to max; exits with a message on anything else. */
long load_number(const char *text, long max);

/*
 * Runs op for 0, 1, 2 ... until COUNT are done or the time is up; args are those of LOAD_USAGE.
 * No index is skipped, and at least one runs. Each thread first calls prepare, untimed, unless it
 * is NULL. barrier, unless it is NULL, runs once after the last operation, and counts for the rate.
 * Blocks, then prints the count, rates and latencies as one JSON object.
 */
void load_run(char *const args[3], void (*prepare)(void), load_op *op, void (*barrier)(void));

#endif
