/* filter.c - reads times as kvctl deletions prints them, and as people type them. */
#include "ctl/undo/filter.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "common/base/minmax.h"
#include "ctl/base/operand.h"

#define US_PER_S UINT64_C(1000000)

/* Returns the rest of the text, or NULL. Fields that the text lacks keep their values. */
static const char *take_calendar(const char *text, struct tm *tm, uint64_t *unit_us)
{
    static const struct {
        const char *format;
        unsigned unit_s;
    } forms[] = {{"%Y-%m-%dT%T", 1},  {"%Y-%m-%d %T", 1}, {"%Y-%m-%dT%R", 60}, {"%Y-%m-%d %R", 60},
                 {"%Y-%m-%d", 86400}, {"%T", 1},          {"%R", 60}};

    for (size_t i = 0; i < sizeof(forms) / sizeof(*forms); i++) {
        struct tm found = *tm;
        const char *rest = strptime(text, forms[i].format, &found);

        if (rest != NULL) {
            *tm = found;
            *unit_us = forms[i].unit_s * US_PER_S;
            return rest;
        }
    }
    return NULL;
}

static bool parse_calendar(const char *text, uint64_t now_us, struct period *out)
{
    bool is_utc = text[strlen(text) - 1] == 'Z';
    time_t seconds = (time_t)(now_us / US_PER_S);
    uint64_t unit_us, fraction_us = 0;
    struct tm tm, typed;

    if ((is_utc ? gmtime_r(&seconds, &tm) : localtime_r(&seconds, &tm)) == NULL)
        return false;
    tm.tm_hour = tm.tm_min = tm.tm_sec = 0;
    text = take_calendar(text, &tm, &unit_us);
    if (text == NULL)
        return false;
    if (unit_us == US_PER_S && text[0] == '.' && isdigit((unsigned char)text[1])) {
        for (text++; unit_us > 1 && isdigit((unsigned char)*text); text++) {
            unit_us /= 10;
            fraction_us += (uint64_t)(*text - '0') * unit_us;
        }
    }
    tm.tm_isdst = -1;
    typed = tm;
    seconds = is_utc ? timegm(&tm) : mktime(&tm);
    out->first_us = (uint64_t)seconds * US_PER_S + fraction_us;
    out->last_us = out->first_us + unit_us - 1;
    return strcmp(text, is_utc ? "Z" : "") == 0 && seconds >= 0 && tm.tm_mday == typed.tm_mday;
}

int filter_parse_time(const char *option, const char *text, uint64_t now_us, struct period *out,
                      struct err *err)
{
    struct err ignored;
    int64_t seconds;

    if (operand_age(option, text, &seconds, &ignored) == EXIT_OK) {
        out->first_us = now_us - min_u64((uint64_t)seconds * US_PER_S, now_us);
        out->last_us = out->first_us;
        return EXIT_OK;
    }
    if (isdigit((unsigned char)text[0]) && parse_calendar(text, now_us, out))
        return EXIT_OK;
    return err_set(err, EXIT_USAGE,
                   "%s: '%.100s' is neither an age such as 90s, 30m or 2h, nor a time such as "
                   "14:02, '2027-01-09 14:02:11' or 2027-01-09T14:02:11.5Z",
                   option, text);
}

static int parse_uid(const char *text, uint32_t *out, struct err *err)
{
    char *end;
    unsigned long long n = strtoull(text, &end, 10);

    if (!isdigit((unsigned char)text[0]) || *end != '\0' || n >= UINT32_MAX)
        return err_set(err, EXIT_USAGE, "--uid: '%.100s' is not a user's number", text);
    *out = (uint32_t)n;
    return EXIT_OK;
}

int filter_parse(const struct ctl *ctl, uint64_t now_us, struct filter *out, struct err *err)
{
    const char *since = ctl_option(ctl, "since"), *until = ctl_option(ctl, "until");
    const char *uid = ctl_option(ctl, "uid");
    struct period from = {0}, to = {.last_us = UINT64_MAX};

    if ((since != NULL && filter_parse_time("--since", since, now_us, &from, err) != EXIT_OK) ||
        (until != NULL && filter_parse_time("--until", until, now_us, &to, err) != EXIT_OK))
        return EXIT_USAGE;
    if (from.first_us > to.last_us)
        return err_set(err, EXIT_USAGE, "--since %.100s is later than --until %.100s", since,
                       until);
    *out = (struct filter){.since_us = from.first_us,
                           .until_us = to.last_us,
                           .is_bounded = since != NULL && until != NULL,
                           .client = ctl_option(ctl, "client"),
                           .program = ctl_option(ctl, "program"),
                           .has_uid = uid != NULL,
                           .has_overwritten = ctl_option(ctl, "overwritten") != NULL,
                           .has_all = ctl_option(ctl, "all") != NULL};
    return uid != NULL ? parse_uid(uid, &out->uid, err) : EXIT_OK;
}

bool filter_has_author(const struct filter *f, const struct run_author *author)
{
    const struct remover *who = &author->who;

    return (f->client == NULL ||
            (author->is_known && strcmp(actor_name(&author->actor).text, f->client) == 0)) &&
           (!f->has_uid || (who->pid != 0 && who->uid == f->uid)) &&
           (f->program == NULL || strncmp(who->program, f->program, PROGRAM_NAME_MAX) == 0);
}
