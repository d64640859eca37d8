/* unit.c - follows the naming rules of systemd.unit(5), and parses `systemctl show`. */
#include "ctl/failover/unit.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/text.h"
#include "ctl/base/program.h"

#define TYPES "service socket timer path target mount automount swap device slice scope"

static const char properties[] = "--property=Id,LoadState,ActiveState,BindsTo,Upholds,WantedBy,"
                                 "Triggers,TriggeredBy,Accept,ProtectSystem,ProtectHome,"
                                 "ReadOnlyPaths";

static bool is_alnum_or(uint8_t c, const char *others)
{
    return isascii(c) && (isalnum(c) || strchr(others, c) != NULL);
}

const char *unit_type(const struct unit_name *name)
{
    const char *dot = strrchr(name->text, '.');

    return dot != NULL ? dot + 1 : "";
}

int unit_name_parse(struct span text, struct unit_name *out, struct err *err)
{
    bool is_valid = text.len > 0 && text.len + strlen(".service") <= UNIT_NAME_MAX;

    for (size_t i = 0; i < text.len; i++)
        is_valid &= is_alnum_or(text.data[i], ":_.-\\@");
    if (!is_valid)
        return err_set(err, -EINVAL, "'%.*s' is not the name of a unit", (int)text.len, text.data);
    memcpy(out->text, text.data, text.len);
    out->text[text.len] = '\0';
    if (!text_lists(TYPES, ' ', unit_type(out)))
        memcpy(out->text + text.len, ".service", sizeof(".service"));
    return 0;
}

void unit_name_escape(const char *path, struct buf *out)
{
    for (const char *p = path + 1; *p != '\0'; p++) {
        if (*p == '/')
            buf_u8(out, '-');
        else if (is_alnum_or((uint8_t)*p, p == path + 1 ? ":_" : ":_."))
            buf_u8(out, (uint8_t)*p);
        else
            buf_addf(out, "\\x%02x", (uint8_t)*p);
    }
    buf_u8(out, '\0');
}

/* In a list, systemctl prints the name a\x2db as "a\\x2db". */
static void unquote(struct buf *text)
{
    size_t len = 0;

    for (size_t i = 0; i < text->len; i++) {
        if (text->data[i] == '\\' && i + 1 < text->len && text->data[i + 1] == '\\')
            i++;
        if (text->data[i] != '"')
            text->data[len++] = text->data[i];
    }
    text->len = len;
}

int unit_load(struct unit *u, const char *name, struct err *err)
{
    const char *argv[] = {"systemctl", "show", properties, "--", name, NULL};
    int rc = program_capture(argv, STDOUT_FILENO, &u->properties, err);
    struct span id;

    if (rc < 0)
        return rc;
    unquote(&u->properties);
    id = unit_property(u, "Id");
    if (rc != 0 || id.len == 0)
        return err_set(err, -EIO, "cannot ask systemd about %s", name);
    (void)snprintf(u->name.text, sizeof(u->name.text), "%.*s", (int)id.len, id.data);
    return 0;
}

void unit_fini(struct unit *u)
{
    buf_fini(&u->properties);
}

struct span unit_property(const struct unit *u, const char *property)
{
    for (struct span rest = buf_span(&u->properties); rest.len > 0;) {
        struct span line = text_until(&rest, '\n');

        if (text_is(text_until(&line, '='), property))
            return line;
    }
    return span_str("");
}

bool unit_has(const struct unit *u, const char *property, const char *word)
{
    for (struct span rest = unit_property(u, property); rest.len > 0;)
        if (span_eq(text_until(&rest, ' '), span_str(word)))
            return true;
    return false;
}

bool unit_is_stopped(const struct unit *u)
{
    return unit_has(u, "ActiveState", "inactive") || unit_has(u, "ActiveState", "failed");
}
