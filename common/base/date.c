/* date.c - formats and parses times since the epoch. */
#include "common/base/date.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#define NS_PER_S 1000000000

void list_date(int64_t ns, char out[LIST_DATE_LEN])
{
    int64_t part = ns % NS_PER_S;
    time_t t = (time_t)(ns / NS_PER_S - (part < 0));
    struct tm tm;
    size_t n;

    if (part < 0)
        part += NS_PER_S;
    /* 64 bits of nanoseconds end in 2262, so this always succeeds. */
    n = gmtime_r(&t, &tm) == NULL ? 0 : strftime(out, LIST_DATE_LEN, "%Y-%m-%dT%H:%M:%S", &tm);
    (void)snprintf(out + n, LIST_DATE_LEN - n, ".%09" PRId64 "Z", part);
}

bool date_parse(const char *text, int64_t *out_s)
{
    struct tm tm = {}, zone = {};
    const char *end = strptime(text, "%Y-%m-%dT%H:%M:%S", &tm);
    int day = tm.tm_mday;

    if (end != nullptr && *end == '.')
        end += 1 + strspn(end + 1, "0123456789");
    end = end != nullptr ? strptime(end, "%z", &zone) : nullptr;
    *out_s = timegm(&tm) - zone.tm_gmtoff;
    return end != nullptr && *end == '\0' && tm.tm_mday == day; /* timegm() takes 30 February */
}
