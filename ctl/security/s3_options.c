/* s3_options.c - several prefixes, --append-only, --except and --from-env. */
#include "ctl/security/s3_options.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/text/saved.h"
#include "ctl/base/output.h"
#include "ctl/base/prefix_option.h"

#define SECRET_LEN_ADVISED 20U

static int add_prefix(struct prefix_list *l, const char *option, struct span prefix,
                      struct err *err)
{
    int rc = prefix_list_add(l, prefix);

    if (rc == -EINVAL)
        return err_set(err, EXIT_USAGE, "--%s needs a directory, of at most %u bytes", option,
                       SCOPE_PREFIX_MAX);
    if (rc == -E2BIG)
        return err_set(err, EXIT_USAGE, "the values of --%s have over %u bytes together", option,
                       PREFIX_LIST_LEN_MAX);
    return rc;
}

/* A request has one scope, which its bucket selects. */
static int add_bucket(struct token_row *row, struct span prefix, struct err *err)
{
    struct scope there = s3_terms_scope(&row->s3, &row->scope, prefix);
    struct span bucket = s3_bucket_of(prefix);

    if (span_has_prefix(scope_prefix(&there), bucket))
        return err_set(err, EXIT_USAGE,
                       "two values of --prefix are in the bucket %.*s; name a directory that holds "
                       "both, or create two sets of credentials",
                       (int)bucket.len - 1, bucket.data);
    return add_prefix(&row->s3.more_prefixes, "prefix", prefix, err);
}

static int read_prefixes(struct ctl *ctl, struct token_row *row, struct err *err)
{
    int rc = EXIT_OK;
    size_t at = 0;

    for (unsigned n = 0; rc == EXIT_OK; n++) {
        const char *text = ctl_option_next(ctl, "prefix", &at);
        struct span prefix;

        if (text == nullptr)
            break;
        if (n > 0 && ctl_option(ctl, "s3") == nullptr)
            return err_set(err, EXIT_USAGE, "--prefix is given twice, which needs --s3");
        rc = prefix_option_resolve(ctl, text, SCOPE_PREFIX_MAX, PATH_CHANGES, &prefix, err);
        if (rc == EXIT_OK)
            rc = n == 0 ? scope_init(&row->scope, row->scope.role, prefix)
                        : add_bucket(row, prefix, err);
    }
    return rc;
}

static int add_exception(struct ctl *ctl, struct token_row *row, const char *text, struct err *err)
{
    struct scope there;
    struct span dir;
    int rc = path_resolve(ctl, text, PATH_DIRECTORY, PATH_CHANGES, &dir, err);

    if (rc != EXIT_OK)
        return err_wrap(err, rc, "--except");
    there = s3_terms_scope(&row->s3, &row->scope, dir);
    if (!span_has_prefix(dir, scope_prefix(&there)))
        return err_set(err, EXIT_USAGE,
                       "--except %.150s is not within --prefix; name it with its bucket", text);
    if (dir.len == scope_prefix(&there).len && dir.len > 0)
        return err_set(
            err, EXIT_USAGE,
            "--except %.150s is all of its --prefix, so nothing there would be append-only", text);
    return add_prefix(&row->s3.exceptions, "except", dir, err);
}

static int check_combination(const struct ctl *ctl, struct err *err)
{
    bool is_s3 = ctl_option(ctl, "s3") != nullptr;
    bool appends = ctl_option(ctl, "append-only") != nullptr;

    if (!is_s3 && ctl_option(ctl, "from-env") != nullptr)
        return err_set(err, EXIT_USAGE, "--from-env needs --s3");
    if (!is_s3 && appends)
        return err_set(err, EXIT_USAGE,
                       "--append-only needs --s3, because a mount stores a file in several writes");
    if (appends && ctl_option(ctl, "role") != nullptr)
        return err_set(err, EXIT_USAGE, "--append-only and --role cannot be combined");
    if (!appends && ctl_option(ctl, "except") != nullptr)
        return err_set(err, EXIT_USAGE, "--except needs --append-only");
    return EXIT_OK;
}

int s3_options_read(struct ctl *ctl, struct token_row *row, struct err *err)
{
    int rc = check_combination(ctl, err);
    const char *text;

    row->s3.appends = ctl_option(ctl, "append-only") != nullptr;
    if (row->s3.appends)
        row->scope.role = ROLE_READ_ONLY;
    if (rc == EXIT_OK)
        rc = read_prefixes(ctl, row, err);
    for (size_t at = 0; rc == EXIT_OK && (text = ctl_option_next(ctl, "except", &at)) != nullptr;)
        rc = add_exception(ctl, row, text, err);
    return rc;
}

/* A file with CRLF that the shell has read leaves a CR in each variable. */
static struct span variable(const char *name)
{
    const char *value = getenv(name);

    return saved_trim(span_str(value != nullptr ? value : ""));
}

int s3_options_import(struct token_row *row, struct err *err)
{
    struct span access_key = variable("AWS_ACCESS_KEY_ID");
    struct span secret = variable("AWS_SECRET_ACCESS_KEY");
    char name[TOKEN_NAME_MAX + 1];

    if (!token_name_is_valid(access_key))
        return err_set(err, EXIT_USAGE,
                       "AWS_ACCESS_KEY_ID must be 1 to %u letters, digits or characters of ._-@, "
                       "but %s",
                       TOKEN_NAME_MAX,
                       access_key.len == 0               ? "is not set"
                       : access_key.len > TOKEN_NAME_MAX ? "is longer"
                                                         : "has another character");
    if (!s3_secret_is_valid(secret))
        return err_set(err, EXIT_USAGE,
                       "AWS_SECRET_ACCESS_KEY must be %u to %u printable ASCII characters, but has "
                       "%zu bytes%s",
                       SECRET_KEY_LEN_MIN, SECRET_KEY_SIZE - 1, secret.len,
                       secret.len >= SECRET_KEY_LEN_MIN && secret.len < SECRET_KEY_SIZE
                           ? ", not all of them such"
                           : "");
    if (secret.len < SECRET_LEN_ADVISED)
        output_warn("the secret has under %u characters, so whoever sees one signed request may be "
                    "able to guess it",
                    SECRET_LEN_ADVISED);
    memcpy(row->s3.secret, secret.data, secret.len);
    (void)snprintf(name, sizeof(name), "%.*s", (int)access_key.len, (const char *)access_key.data);
    return token_hash_access_key(name, row->hash);
}
