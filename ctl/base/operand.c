/* operand.c - parses the operands that describe nodes and rings. layout_begin() checks limits. */
#include "ctl/base/operand.h"

#include <ctype.h>
#include <limits.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/json.h"
#include "common/base/limits.h"
#include "common/base/text.h"
#include "common/ring/address.h"
#include "ctl/base/command.h"

#define DIGITS "0123456789"
#define DAY_S INT64_C(86400)
#define AGE_MAX_S (DAY_S * 365 * 200) /* in nanoseconds, it still fits */

static int parse_attribute(char *text, struct node_change *node, struct err *err)
{
    char *name = strsep(&text, "="), *end;

    if (text != NULL && strcmp(name, "zone") == 0 && node->zone == NULL) {
        node->zone = text;
        return EXIT_OK;
    }
    if (text == NULL || strcmp(name, "weight") != 0 || node->weight > 0)
        return err_set(err, EXIT_USAGE, "'%s': expected zone=NAME or weight=NUMBER, once", name);
    node->weight = strtod(text, &end);
    if (*end != '\0' || !isfinite(node->weight) || node->weight <= 0)
        return err_set(err, EXIT_USAGE, "weight: '%s' is not a positive number", text);
    return EXIT_OK;
}

int operand_node(char *text, bool has_addr, struct node_change *out, struct err *err)
{
    char *head, *host = NULL;
    uint16_t port;

    if (!json_is_utf8(span_str(text)))
        return err_set(err, EXIT_USAGE, "'%s' is not UTF-8", text);
    head = strsep(&text, ",");
    *out = (struct node_change){.id = strsep(&head, "=")};
    out->addr = head;
    if (has_addr != (head != NULL) || (!has_addr && text == NULL))
        return err_set(err, EXIT_USAGE, "'%s' is not %s", out->id,
                       has_addr ? "ID=HOST:PORT" : "followed by ,zone=NAME or ,weight=NUMBER");
    if (has_addr && config_split_addr(out->addr, &host, &port, err) < 0)
        return err_wrap(err, EXIT_USAGE, "%s", out->id);
    free(host);
    while (text != NULL)
        if (parse_attribute(strsep(&text, ","), out, err) != EXIT_OK)
            return err_wrap(err, EXIT_USAGE, "%s", out->id);
    return EXIT_OK;
}

static int parse_count(const char *text, unsigned *out, struct err *err)
{
    uint64_t n;

    if (!text_number(span_str(text), INT_MAX, &n) || n < 1)
        return err_set(err, EXIT_USAGE, "'%s' is not a number from 1 to %d", text, INT_MAX);
    *out = (unsigned)n;
    return EXIT_OK;
}

static int parse_rate(const char *text, uint64_t *out, struct err *err)
{
    static const char *const units[] = {"", "K", "M", "G"};
    uint64_t n = strtoull(text, NULL, 10);

    for (unsigned i = 0; i < sizeof(units) / sizeof(*units); i++) {
        if (strcmp(text + strspn(text, DIGITS), units[i]) == 0 && n > 0 && n <= UINT32_MAX) {
            *out = n << (10 * i);
            return EXIT_OK;
        }
    }
    if (strcmp(text, "default") != 0)
        return err_set(err, EXIT_USAGE, "'%s' is not a size such as 50M, or 'default'", text);
    *out = 0;
    return EXIT_OK;
}

static int parse_hash(const char *text, enum ring_hash *out, struct err *err)
{
    for (enum ring_hash hash = RING_FNV1A; hash <= RING_FNV1A_MIX; hash++) {
        if (strcmp(text, ring_hash_name(hash)) == 0) {
            *out = hash;
            return EXIT_OK;
        }
    }
    return err_set(err, EXIT_USAGE, "'%s' is not fnv1a or fnv1a-mix", text);
}

int operand_setting(char *text, struct ring_settings *settings, struct err *err)
{
    struct layout_change *change = &settings->change;
    const char *name = strsep(&text, "=");
    int rc;

    if (text == NULL)
        return err_set(err, EXIT_USAGE, "'%s' is not NAME=VALUE", name);
    if (strcmp(name, "replication_factor") == 0 && change->replication_factor == 0) {
        rc = parse_count(text, &change->replication_factor, err);
    } else if (strcmp(name, "virtual_nodes") == 0 && change->virtual_nodes == 0) {
        rc = parse_count(text, &change->virtual_nodes, err);
    } else if (strcmp(name, "hash") == 0 && change->hash == NULL) {
        rc = parse_hash(text, &settings->hash, err);
        change->hash = &settings->hash;
    } else if (strcmp(name, "copy_rate") == 0 && change->copy_rate == NULL) {
        rc = parse_rate(text, &settings->copy_rate, err);
        change->copy_rate = &settings->copy_rate;
    } else {
        rc = err_set(err, EXIT_USAGE,
                     "expected replication_factor, virtual_nodes, hash or copy_rate, once each");
    }
    return rc == EXIT_OK ? rc : err_wrap(err, rc, "%s", name);
}

int operand_age(const char *option, const char *text, int64_t *seconds, struct err *err)
{
    static const char units[] = "smhdwy";
    static const int64_t unit_s[] = {1, 60, 3600, DAY_S, 7 * DAY_S, 365 * DAY_S};
    char *end;
    long long n = strtoll(text, &end, 10);
    const char *unit = end[0] != '\0' && end[1] == '\0' ? strchr(units, end[0]) : NULL;

    if (!isdigit((unsigned char)text[0]) || unit == NULL || n > AGE_MAX_S / unit_s[unit - units])
        return err_set(err, EXIT_USAGE,
                       "%s: '%s' is not an age such as 90d; the units are s, m, h, d, w "
                       "and y, up to 200y",
                       option, text);
    *seconds = n * unit_s[unit - units];
    return EXIT_OK;
}
