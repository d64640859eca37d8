/* quantity.c - parses and prints sizes and counts. */
#include "common/base/quantity.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define DIGITS "0123456789"

static const char prefixes[] = "KMGTPE";

/* Returns what the unit multiplies by; 0 if it is none. */
static int64_t factor_of(const char *unit, enum quantity_kind kind)
{
    const char *prefix = unit[0] != '\0' ? strchr(prefixes, toupper((unsigned char)unit[0])) : NULL;
    const char *rest = unit + (prefix != NULL);
    bool is_size = kind == QUANTITY_BYTES;
    int64_t base, factor = 1;

    if (rest[0] == '\0')
        base = is_size ? 1024 : 1000;
    else if (is_size && strcasecmp(rest, "B") == 0)
        base = 1000;
    else if (is_size && prefix != NULL &&
             (strcasecmp(rest, "iB") == 0 || strcasecmp(rest, "i") == 0))
        base = 1024;
    else
        return 0;
    for (const char *p = prefixes; prefix != NULL && p <= prefix; p++)
        factor *= base;
    return factor;
}

int quantity_parse(const char *text, enum quantity_kind kind, int64_t *out)
{
    size_t n_whole = strspn(text, DIGITS);
    const char *fraction = text + n_whole + (text[n_whole] == '.');
    size_t n_fraction = strspn(fraction, DIGITS);
    const char *unit = fraction + n_fraction;
    int64_t factor = factor_of(unit + (unit[0] == ' '), kind), whole = 0, part = 0;

    if (factor == 0 || n_whole + n_fraction == 0 || (factor == 1 && n_fraction > 0))
        return -EINVAL;
    for (size_t i = 0; i < n_whole; i++) {
        if (whole > QUANTITY_MAX / 10)
            return -ERANGE;
        whole = whole * 10 + (text[i] - '0');
    }
    for (size_t i = n_fraction; i-- > 0;) /* in integers, since a double would round 1.1P */
        part = (int64_t)(((uint64_t)part + (uint64_t)(fraction[i] - '0') * (uint64_t)factor) / 10);
    if (whole > (QUANTITY_MAX - part) / factor)
        return -ERANGE;
    *out = whole * factor + part;
    return 0;
}

struct quantity_text quantity_grouped(int64_t n)
{
    struct quantity_text out = {{0}};
    char digits[24], *to = out.text;
    int len = snprintf(digits, sizeof(digits), "%" PRId64, n);

    for (int i = 0; i < len; i++) {
        if (i > (n < 0) && (len - i) % 3 == 0)
            *to++ = ',';
        *to++ = digits[i];
    }
    return out;
}

struct size_text quantity_size(uint64_t n)
{
    static const char *const units[] = {"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"};
    struct size_text out;
    double amount = (double)n;
    unsigned unit = 0;

    for (; n >= 1024; n /= 1024, unit++)
        amount /= 1024;
    snprintf(out.text, sizeof(out.text), "%.*f %s", unit > 0, amount, units[unit]);
    return out;
}

struct quantity_text quantity_exact(int64_t n)
{
    struct quantity_text out;

    if (n < 1024)
        snprintf(out.text, sizeof(out.text), "%.26s bytes", quantity_grouped(n).text);
    else
        snprintf(out.text, sizeof(out.text), "%.11s (%.26s bytes)", quantity_size((uint64_t)n).text,
                 quantity_grouped(n).text);
    return out;
}
