/* admin_changes.c - reduces both versions of a table to names with a digest, and compares those. */
#include "node/activity/admin_changes.h"

#include <string.h>

#include "common/base/hash.h"
#include "common/base/log.h"
#include "common/cluster/token_table.h"
#include "common/proto/encodings/parity_setting.h"
#include "common/proto/snapshot/catalog.h"
#include "common/proto/trash/policy.h"
#include "common/proto/usage/usage_table.h"
#include "common/ring/layout.h"

#define REMOVED 0 /* the digest of an item that is not there */

static void add_item(struct buf *items, struct span name, struct span contents)
{
    buf_bytes16(items, name);
    buf_u64(items, hash_xxh3(contents) | 1);
}

static uint64_t find_item(struct span items, struct span name)
{
    for (struct cursor c = cursor_of(items); cursor_left(&c) > 0;) {
        bool is_it = span_eq(cursor_bytes16(&c), name);
        uint64_t digest = cursor_u64(&c);

        if (is_it)
            return digest;
    }
    return REMOVED;
}

/* The first admin token has a row only once it is revoked. */
static int list_tokens(struct value bytes, struct buf *items)
{
    struct token_table table = {0};
    bool has_first = true;
    int err = token_table_decode(value_span(bytes), &table);

    for (size_t i = 0; err == 0 && i < table.n; i++) {
        const struct token_row *row = &table.rows[i];

        if (row->scope.role != ROLE_NONE)
            add_item(items, span_str(row->name), span_of(row->hash, sizeof(row->hash)));
        has_first &= strcmp(row->name, FIRST_ADMIN_NAME) != 0;
    }
    if (has_first)
        add_item(items, span_str(FIRST_ADMIN_NAME), (struct span){0});
    token_table_fini(&table);
    return err;
}

static int list_quotas(struct value bytes, struct buf *items)
{
    struct usage_table table = {0};
    int err = usage_table_decode(value_span(bytes), &table);

    for (size_t i = 0; err == 0 && i < table.n; i++)
        add_item(items, table.rows[i].prefix, span_of(&table.rows[i].limit, sizeof(struct usage)));
    usage_table_fini(&table);
    return err;
}

/* A snapshot that is being created has heartbeats, and counts only once it is complete. */
static int list_snapshots(struct value bytes, struct buf *items)
{
    struct catalog catalog = {0};
    int err = catalog_decode(bytes, &catalog);

    add_item(items, span_str("(schedule)"), span_of(catalog.keep, sizeof(catalog.keep)));
    for (unsigned i = 0; err == 0 && i < catalog.n; i++)
        if (catalog.snaps[i].state == SNAP_COMPLETE)
            add_item(items, catalog.snaps[i].name,
                     span_of(&catalog.snaps[i].number, sizeof(uint64_t)));
    catalog_fini(&catalog);
    return err;
}

static int list_trash(struct value bytes, struct buf *items)
{
    struct trash_policy p = {0};
    struct trash_rule rule;
    int err = trash_policy_decode(value_span(bytes), &p);
    uint64_t retention[] = {p.mode, p.keep_us};

    add_item(items, span_str("(retention)"), span_of(retention, sizeof(retention)));
    for (struct cursor c = cursor_of(p.rules); trash_rule_next(&c, &rule);)
        add_item(items, rule.path.len > 0 ? rule.path : span_str("/"),
                 span_of(&rule.until_us, sizeof(rule.until_us)));
    return err;
}

struct table_type {
    const char *what;
    int (*list)(struct value bytes, struct buf *items); /* NULL: it has no items */
};

static struct table_type type_of(struct span key)
{
    if (span_eq(key, TOKEN_TABLE_KEY))
        return (struct table_type){"token", list_tokens};
    if (span_eq(key, QUOTAS_KEY))
        return (struct table_type){"quota", list_quotas};
    if (span_eq(key, TRASH_POLICY_KEY))
        return (struct table_type){"trash", list_trash};
    if (span_eq(key, PARITY_KEY))
        return (struct table_type){"parity", NULL};
    if (span_eq(key, EXPIRY_RULES_KEY))
        return (struct table_type){"expiry", NULL};
    if (span_eq(key, CATALOG_KEY))
        return (struct table_type){"snapshot", list_snapshots};
    return (struct table_type){span_eq(key, LAYOUT_KEY) ? "ring" : NULL, NULL};
}

bool admin_key_is_logged(struct span key)
{
    return key_is_internal(key) && type_of(key).what != NULL;
}

static void log_change(const struct actor *a, const char *what, const char *action,
                       struct span name)
{
    log_event(EVENT_ADMIN_CHANGE, "what=%s action=%s name=%s token=%s addr=%s client=%s", what,
              action, name.len > 0 ? log_quote(name.data, name.len) : "-",
              a->token[0] != '\0' ? log_text(a->token) : "-",
              a->peer->addr[0] != '\0' ? a->peer->addr : "-", log_text(actor_name(a).text));
}

static void log_differences(const struct actor *actor, const char *what, struct span before,
                            struct span after)
{
    for (struct cursor c = cursor_of(before); cursor_left(&c) > 0;) {
        struct span name = cursor_bytes16(&c);
        uint64_t digest = find_item(after, name);

        if (cursor_u64(&c) != digest)
            log_change(actor, what, digest == REMOVED ? "removed" : "changed", name);
    }
    for (struct cursor c = cursor_of(after); cursor_left(&c) > 0; (void)cursor_u64(&c)) {
        struct span name = cursor_bytes16(&c);

        if (find_item(before, name) == REMOVED)
            log_change(actor, what, "created", name);
    }
}

void admin_changes_log(const struct actor *actor, struct span key, const struct value *before,
                       const struct value *after)
{
    struct table_type type = type_of(key);
    struct buf old = {0}, new = {0};

    if (type.list != NULL && before != NULL && after != NULL && type.list(*before, &old) == 0 &&
        type.list(*after, &new) == 0 && old.err == 0 && new.err == 0)
        log_differences(actor, type.what, buf_span(&old), buf_span(&new));
    else
        log_change(actor, type.what, "changed", (struct span){0});
    buf_fini(&old);
    buf_fini(&new);
}
