/* filter.h - the options of kvctl undo that select removals. Nothing here blocks. */
#ifndef KVFS_CTL_UNDO_FILTER_H
#define KVFS_CTL_UNDO_FILTER_H

#include "common/activity/runs.h"
#include "ctl/base/command.h"

/* The strings are borrowed, and NULL if they were not given. */
struct filter {
    uint64_t since_us, until_us; /* both inclusive */
    bool is_bounded;             /* both were given */
    const char *client, *program;
    bool has_uid;
    uint32_t uid;
    bool has_overwritten, has_all;
};

/* Durations count back from now_us. Returns EXIT_OK or EXIT_USAGE, as does the next. */
int filter_parse(const struct ctl *ctl, uint64_t now_us, struct filter *out, struct err *err);

/* The first and last microsecond that a typed time stands for: "17:02" is a whole minute. */
struct period {
    uint64_t first_us, last_us;
};
int filter_parse_time(const char *option, const char *text, uint64_t now_us, struct period *out,
                      struct err *err);

bool filter_has_author(const struct filter *f, const struct run_author *author);

#endif
