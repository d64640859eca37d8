/* date.h - the text of a record's time, as listings and mounts show it. Pure. */
#ifndef KVFS_COMMON_BASE_DATE_H
#define KVFS_COMMON_BASE_DATE_H

#include <stdint.h>

#define LIST_DATE_LEN 40
/* Writes a time like "1994-11-06T08:49:37.000000000Z" (RFC 3339). */
void list_date(int64_t ns, char out[LIST_DATE_LEN]);
/* Reads such a time, in any zone, as whole seconds. False: the text is something else. */
bool date_parse(const char *text, int64_t *out_s);

#endif
