/* Signs kvbench's S3 requests as a client would, with $KVBENCH_S3_KEY and $KVBENCH_S3_SECRET. */
#ifndef KVFS_BENCH_SIGN_H
#define KVFS_BENCH_SIGN_H

enum { SIGN_HEADERS_CAP = 512 };

/* Call once, before any thread starts. Exits the process if it fails. */
void sign_setup(void);
/* Writes the header lines for a request to the host "localhost". Any thread. */
void sign_request(const char *method, const char *path, const char *content,
                  char out[SIGN_HEADERS_CAP]);

#endif
