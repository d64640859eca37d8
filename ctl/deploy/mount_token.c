/* mount_token.c - creates a machine's token once, and finds it again. */
#include "ctl/deploy/mount_token.h"

#include "common/text/token_file.h"
#include "ctl/base/connection.h"
#include "ctl/base/new_file.h"
#include "ctl/base/output.h"
#include "ctl/security/token.h"

static const struct {
    const char *name, *prefix;
} kinds[] = {
    [MOUNT_TOKEN_CLUSTER] = {"mount", ""},
    [MOUNT_TOKEN_VOLUMES] = {"csi", "volumes/"},
};

/* The file is staged first, so that a full disk does not leave a token that nobody has. */
static int create(struct ctl *ctl, struct token_row *row, struct new_file *file, struct err *err)
{
    char token[TOKEN_TEXT_SIZE];
    int rc;

    if (token_generate(token) < 0 || token_hash(span_str(token), row->hash) < 0)
        return err_set(err, -EIO, "GnuTLS cannot generate a token");
    buf_addf(&file->text, "%s\n", token);
    rc = new_file_stage(file, err);
    if (rc == 0)
        rc = tokens_add(ctl, row, err);
    if (rc == -EEXIST) {
        output_warn("the token %s exists, but %s does not, so the machine keeps the token that it "
                    "has. For a new one, first run 'kvctl token revoke %s'",
                    row->name, file->path, row->name);
        buf_clear(&file->text);
        return 0;
    }
    if (rc == 0)
        rc = new_files_create(file, 1, err);
    if (rc == 0)
        output_warn("created the token %s", row->name);
    return rc;
}

/* A revoked token is not replaced unasked, or a routine renewal would let its machine back in. */
static int check_saved(struct ctl *ctl, const struct new_file *file, struct err *err)
{
    struct span lines = buf_span(&file->text);
    struct token_table table = {0};
    const struct token_row *row;
    uint8_t hash[TOKEN_HASH_LEN];
    int rc = token_hash(token_next_line(&lines), hash);

    if (rc == 0)
        rc = tokens_read(ctl, &table, err);
    row = rc == 0 ? token_table_find(&table, hash) : NULL;
    if (rc == 0 && row == NULL)
        rc = err_set(err, -EKEYREVOKED,
                     "the token in %s is revoked or unknown; delete that file to get a new one",
                     file->path);
    else if (rc == 0 && row->scope.role == ROLE_ADMIN)
        rc = err_set(err, -EINVAL, "%s contains an admin token", file->path);
    token_table_fini(&table);
    return rc;
}

int mount_token_get(struct ctl *ctl, enum mount_token_kind kind, const char *machine,
                    bool has_quorum, struct buf *out, struct err *err)
{
    struct token_row row = {0};
    struct new_file file = {.secret = true};
    int rc;

    if (snprintf(row.name, sizeof(row.name), "%s-%s", kinds[kind].name, machine) >=
        (int)sizeof(row.name))
        return err_set(err, -ENAMETOOLONG, "the token name %s-%s has over %u characters",
                       kinds[kind].name, machine, TOKEN_NAME_MAX);
    rc = scope_init(&row.scope, ROLE_READ_WRITE, span_str(kinds[kind].prefix));
    if (rc == 0)
        rc = new_file_init(&file, ctl->cfg->path, row.name, ".token", err);
    if (rc < 0)
        return rc;
    rc = token_file_read(file.path, &file.text, err);
    if (rc == 0 && has_quorum)
        rc = check_saved(ctl, &file, err);
    else if (rc == -ENOENT && has_quorum)
        rc = create(ctl, &row, &file, err);
    else if (rc == -ENOENT)
        rc = err_set(err, -EHOSTDOWN, "a mount's token needs a running cluster");
    if (rc == 0)
        rc = buf_set(out, buf_span(&file.text));
    new_files_fini(&file, 1);
    return rc;
}
