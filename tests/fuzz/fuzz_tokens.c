/* fuzz_tokens.c - the token table's decoder, and the lines of a token file. */
#include <string.h>

#include "common/cluster/token_table.h"
#include "common/text/token_file.h"
#include "tests/fuzz/fuzz.h"

static void check_table(struct span bytes)
{
    struct token_table table;
    struct buf again = {0};

    if (token_table_decode(bytes, &table) < 0)
        return;
    for (size_t i = 0; i < table.n; i++) {
        const struct token_row *row = &table.rows[i];

        CLAIM(token_table_find(&table, row->hash) != NULL);
        CLAIM(scope_allows_list(&row->scope, TOKEN_TABLE_KEY) == (row->scope.role == ROLE_ADMIN));
        token_row_encode(&again, row);
    }
    CLAIM(again.len == bytes.len);
    buf_fini(&again);
    token_table_fini(&table);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct span text = span_of(data, size);
    struct buf tokens = {0};

    check_table(text);
    if (token_file_parse(text, &tokens, &(struct err){0}) == 0 && size < 4096)
        CLAIM(token_file_is_valid(buf_span(&tokens)));
    buf_fini(&tokens);
    for (struct span line; (line = token_next_line(&text)).len > 0;)
        CLAIM(!memchr(line.data, '\n', line.len) && !memchr(line.data, '\r', line.len));
    CLAIM(text.len == 0);
    return 0;
}
