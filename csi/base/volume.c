/* volume.c - accepts only listed characters and names, so that no later step needs quoting. */
#include "csi/base/volume.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/text.h"

#define DIGITS "0123456789"
#define ALNUM "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ" DIGITS
#define NAME_RULE "letters, digits, '.', '_' and '-', beginning with a letter or a digit"
#define SIZE_UNITS "KMGTIBkmgtib"
#define SHOWN_LEN_MAX 48u

/* None of these names a file, opens a port, grants a privilege or weakens the fencing. */
static const char plain_options[] =
    "ro noexec nosuid nodev noatime nosymfollow sync nocto local_lock allow_idmap async_dio hard "
    "overwrite=atomic overwrite=inplace overwrite=follow writebehind";
static const char numeric_options[] =
    "uid gid umask writeback attr_timeout memory max_names max_threads timeout hard lock_lease";

static const char *shown(const char *text)
{
    return log_quote(text, strnlen(text, SHOWN_LEN_MAX));
}

static size_t name_len(const char *text)
{
    return strspn(text, ALNUM) > 0 ? strspn(text, ALNUM "._-") : 0;
}

int volume_check_handle(const char *handle, struct err *why)
{
    size_t len = name_len(handle);

    if (len == 0 || len > VOLUME_HANDLE_LEN_MAX || handle[len] != '\0')
        return err_set(why, -EINVAL, "volume handle %s: it must be 1 to %u " NAME_RULE,
                       shown(handle), VOLUME_HANDLE_LEN_MAX);
    return 0;
}

int volume_check_prefix(const char *prefix, struct err *why)
{
    const char *rest = prefix;

    if (strlen(prefix) > VOLUME_PREFIX_LEN_MAX)
        return err_set(why, -EINVAL, "prefix %s: it is longer than %u bytes", shown(prefix),
                       VOLUME_PREFIX_LEN_MAX);
    do {
        size_t len = name_len(rest);

        if (len == 0 || rest[len] != '/')
            return err_set(why, -EINVAL,
                           "prefix %s: each name must end in '/', and consist of " NAME_RULE,
                           shown(prefix));
        rest += len + 1;
    } while (*rest != '\0');
    return 0;
}

static bool is_listed(const char *list, struct span word)
{
    for (struct span rest = span_str(list); rest.len > 0;) {
        if (span_eq(text_until(&rest, ' '), word))
            return true;
    }
    return false;
}

/* True for a decimal number that is followed only by letters of `units`. */
static bool is_decimal(const char *text, const char *units)
{
    size_t len = strspn(text, DIGITS);

    if (len > 0 && text[len] == '.')
        len += 1 + strspn(text + len + 1, DIGITS);
    return len > 0 && text[len + strspn(text + len, units)] == '\0';
}

int volume_check_mount_option(const char *option, struct err *why)
{
    size_t len = strcspn(option, "=");
    bool is_size = span_eq(span_of(option, len), span_str("memory"));

    if (strlen(option) > VOLUME_OPTION_LEN_MAX)
        return err_set(why, -EINVAL, "mount option %s: it is longer than %u bytes", shown(option),
                       VOLUME_OPTION_LEN_MAX);
    if (is_listed(plain_options, span_str(option)))
        return 0;
    if (!is_listed(numeric_options, span_of(option, len)))
        return err_set(why, -EINVAL,
                       "mount option %s is not allowed; these are: %s; and with a number: %s",
                       shown(option), plain_options, numeric_options);
    if (option[len] != '=' || !is_decimal(option + len + 1, is_size ? SIZE_UNITS : ""))
        return err_set(why, -EINVAL, "mount option %s: the value must be a number", shown(option));
    return 0;
}

static void append(char options[VOLUME_OPTIONS_CAP], const char *option)
{
    size_t len = strlen(options);

    (void)snprintf(options + len, VOLUME_OPTIONS_CAP - len, ",%s", option);
}

int volume_add_option(char options[VOLUME_OPTIONS_CAP], enum sharing *sharing, const char *option,
                      struct err *why)
{
    if (volume_check_mount_option(option, why) < 0)
        return -EINVAL;
    if (strcmp(option, "ro") == 0)
        *sharing = SHARING_READ_ONLY;
    else
        append(options, option);
    return 0;
}

/* One StorageClass may serve claims of all access modes. */
static void remove_write_behind(char options[VOLUME_OPTIONS_CAP])
{
    static const char option[] = ",writebehind";

    for (char *at; (at = strstr(options, option)) != NULL;)
        memmove(at, at + strlen(option), strlen(at + strlen(option)) + 1);
}

void volume_finish_options(char options[VOLUME_OPTIONS_CAP], enum sharing sharing,
                           bool writes_behind)
{
    if (sharing != SHARING_SHARED)
        remove_write_behind(options);
    if (sharing == SHARING_EXCLUSIVE)
        append(options, writes_behind ? "exclusive,writebehind" : "exclusive");
    if (sharing == SHARING_READ_ONLY)
        append(options, "ro");
}

int volume_check_parameter(const char *name, const char *value, struct err *why)
{
    if (strcmp(name, VOLUME_WRITE_BEHIND) != 0)
        return err_set(why, -EINVAL, "unknown parameter %s; the only one is " VOLUME_WRITE_BEHIND,
                       shown(name));
    if (strcmp(value, "true") != 0 && strcmp(value, "false") != 0)
        return err_set(why, -EINVAL, "parameter %s: %s is neither \"true\" nor \"false\"", name,
                       shown(value));
    return 0;
}
