/* token_table.c - encodes, decodes and searches the token table. */
#include "common/cluster/token_table.h"

#include <ctype.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

enum row_format { ROW_BEARER = 1, ROW_S3 = 2, ROW_S3_TERMS = 3 };

bool token_name_is_valid(struct span name)
{
    for (size_t i = 0; i < name.len; i++)
        if (!isalnum(name.data[i]) && (name.data[i] == 0 || strchr("._-@", name.data[i]) == NULL))
            return false;
    return name.len > 0 && name.len <= TOKEN_NAME_MAX;
}

void token_row_encode(struct buf *out, const struct token_row *row)
{
    bool has_terms = token_row_has_terms(row);

    buf_u8(out, has_terms ? ROW_S3_TERMS : token_row_is_s3(row) ? ROW_S3 : ROW_BEARER);
    buf_add(out, row->hash, TOKEN_HASH_LEN);
    buf_u8(out, (uint8_t)row->scope.role);
    buf_bytes16(out, scope_prefix(&row->scope));
    buf_bytes16(out, span_str(row->name));
    buf_u64(out, row->created_s);
    if (has_terms)
        s3_terms_encode(out, &row->s3);
    else
        buf_add_str(out, row->s3.secret);
}

static int decode_row(struct cursor *c, struct buf *rows)
{
    unsigned format = cursor_u8(c);
    struct span hash = cursor_bytes(c, TOKEN_HASH_LEN);
    unsigned role = cursor_u8(c);
    struct span prefix = cursor_bytes16(c);
    struct span name = cursor_bytes16(c);
    struct token_row row = {.created_s = cursor_u64(c)};
    struct span secret = cursor_bytes(c, format == ROW_S3 ? SECRET_KEY_LEN : 0);

    if (c->err < 0 || format < ROW_BEARER || format > ROW_S3_TERMS || role > ROLE_ADMIN ||
        !token_name_is_valid(name) || scope_init(&row.scope, (enum role)role, prefix) < 0)
        return -EBADMSG;
    row.scope.created_s = row.created_s;
    for (size_t i = 0; i < secret.len; i++) {
        if (!isxdigit(secret.data[i]))
            return -EBADMSG;
        row.s3.secret[i] = (char)secret.data[i];
    }
    if (format == ROW_S3_TERMS &&
        (s3_terms_decode(c, &row.scope, &row.s3) < 0 || s3_terms_are_plain(&row.s3)))
        return -EBADMSG;
    memcpy(row.hash, hash.data, hash.len);
    memcpy(row.name, name.data, name.len);
    buf_add(rows, &row, sizeof(row));
    return rows->err;
}

static_assert(offsetof(struct token_row, hash) == 0, "a row compares as its hash");

static int compare_hashes(const void *a, const void *b)
{
    return memcmp(a, b, TOKEN_HASH_LEN);
}

int token_table_decode(struct span bytes, struct token_table *out)
{
    struct cursor c = cursor_of(bytes);
    struct buf rows = {0};
    int err = 0;

    while (err == 0 && cursor_left(&c) > 0)
        err = decode_row(&c, &rows);
    if (err < 0) {
        buf_fini(&rows);
        return err;
    }
    *out = (struct token_table){(struct token_row *)rows.data, rows.len / sizeof(*out->rows)};
    if (out->n > 0)
        qsort(out->rows, out->n, sizeof(*out->rows), compare_hashes);
    return 0;
}

void token_table_fini(struct token_table *t)
{
    free(t->rows);
    *t = (struct token_table){0};
}

bool token_table_has_terms(const struct token_table *t)
{
    for (size_t i = 0; i < t->n; i++)
        if (token_row_has_terms(&t->rows[i]))
            return true;
    return false;
}

const struct token_row *token_table_find(const struct token_table *t,
                                         const uint8_t hash[TOKEN_HASH_LEN])
{
    return t->n > 0 ? bsearch(hash, t->rows, t->n, sizeof(*t->rows), compare_hashes) : NULL;
}

bool token_table_favors(const struct token_table *t, struct span from, struct span to)
{
    bool gains = false;

    for (size_t i = 0; i < t->n; i++) {
        const struct token_row *row = &t->rows[i];
        /* One request has one scope, so credentials for both buckets may lose the file, too. */
        struct scope at_from = s3_terms_scope(&row->s3, &row->scope, from);
        struct scope at_to = s3_terms_scope(&row->s3, &row->scope, to);

        if (scope_allows_key(&at_from, ROLE_READ_ONLY, from) &&
            !scope_allows_key(&at_from, ROLE_READ_ONLY, to))
            return false;
        gains |= scope_allows_key(&at_to, ROLE_READ_ONLY, to) &&
                 !scope_allows_key(&at_to, ROLE_READ_ONLY, from);
    }
    return gains;
}
