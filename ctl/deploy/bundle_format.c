/* bundle_format.c - encodes, decodes and checks bundles. */
#include "ctl/deploy/bundle_format.h"

#include <jansson.h>
#include <stdlib.h>

#include "common/text/saved.h"
#include "common/text/token_file.h"
#include "common/tls/identity.h"
#include "common/base/json.h"
#include "common/base/token.h"
#include "ctl/base/connection.h"
#include "ctl/security/authority.h"

#define BUNDLE_VERSION 1
#define CA_FILE "ca.pem"
#define NODE_TOKEN_FILE "node.token"

enum presence { FOR_ALL, FOR_NODES, OPTIONAL };

static const struct {
    const char *name; /* one that begins with a dot follows the node's id */
    enum presence presence;
    bool is_token;
} kinds[N_BUNDLE_FILES] = {
    [BUNDLE_CA] = {CA_FILE, FOR_ALL, false},
    [BUNDLE_NODE_TOKEN] = {NODE_TOKEN_FILE, FOR_NODES, true},
    [BUNDLE_CERTIFICATE] = {".pem", FOR_NODES, false},
    [BUNDLE_KEY] = {".key", FOR_NODES, false},
    [BUNDLE_MOUNT_TOKEN] = {MOUNT_TOKEN_FILE, OPTIONAL, true},
    [BUNDLE_CSI_TOKEN] = {CSI_TOKEN_FILE, OPTIONAL, true},
    [BUNDLE_CONFIG] = {"cluster.json", FOR_ALL, false},
};

struct bundle_file_name bundle_file_name(const struct bundle *b, enum bundle_file file)
{
    const char *name = kinds[file].name;
    struct bundle_file_name out;

    (void)snprintf(out.text, sizeof(out.text), "%s%s", name[0] == '.' ? b->name : "", name);
    return out;
}

int bundle_set_config(struct bundle *b, struct span text)
{
    json_t *top = json_loadb((const char *)text.data, text.len, 0, NULL);
    json_t *paths = json_pack("{s{ss}s{ss}}", "tls", "ca_file", CA_FILE, "auth", "node_token_file",
                              NODE_TOKEN_FILE);
    char *changed = NULL;

    if (json_object_update_recursive(top, paths) == 0)
        changed = json_dumps(top, JSON_INDENT(2) | JSON_REAL_PRECISION(15));
    json_decref(paths);
    json_decref(top);
    if (changed == NULL)
        return -ENOMEM;
    buf_addf(&b->files[BUNDLE_CONFIG], "%s\n", changed);
    free(changed);
    return b->files[BUNDLE_CONFIG].err;
}

/* --- checks ----------------------------------------------------------------------------------- */

static int check_config(struct bundle *b, struct err *err)
{
    struct span text = buf_span(&b->files[BUNDLE_CONFIG]);
    int rc = config_parse(INSTALL_DIR "/cluster.json", text, &b->cfg, err);
    const char *ca, *token;

    if (rc < 0)
        return rc;
    ca = b->cfg->tls.ca_file;
    token = b->cfg->auth.node_token_file;
    if (ca == NULL || strcmp(ca, INSTALL_DIR "/" CA_FILE) != 0 || token == NULL ||
        strcmp(token, INSTALL_DIR "/" NODE_TOKEN_FILE) != 0)
        return err_set(err, -EINVAL, "cluster.json must name " CA_FILE " and " NODE_TOKEN_FILE);
    return 0;
}

static int check_tokens(const struct bundle *b, enum bundle_file file, struct err *err)
{
    struct span text = buf_span(&b->files[file]);
    uint8_t hash[TOKEN_HASH_LEN];

    if (!token_file_is_valid(text))
        return err_set(err, -EINVAL, "%s: expected one token per line", kinds[file].name);
    for (struct span token; (token = token_next_line(&text)).len > 0;) {
        if (token_hash(token, hash) < 0)
            return -ENOMEM;
        if (memcmp(hash, b->cfg->auth.admin_sha256, sizeof(hash)) == 0)
            return err_set(err, -EINVAL, "%s contains the admin token", kinds[file].name);
    }
    return 0;
}

static int check_identity(const struct bundle *b, struct err *err)
{
    struct bundle_file_name chain_name = bundle_file_name(b, BUNDLE_CERTIFICATE);
    struct bundle_file_name key_name = bundle_file_name(b, BUNDLE_KEY);
    struct identity *identity = NULL;
    char *host = NULL;
    uint16_t port;
    int rc = config_split_addr(b->addr, &host, &port, err);

    if (rc == 0)
        rc = identity_parse((struct pem_file){chain_name.text, &b->files[BUNDLE_CERTIFICATE]},
                            (struct pem_file){key_name.text, &b->files[BUNDLE_KEY]}, &b->cas, host,
                            &identity, err);
    identity_free(identity);
    free(host);
    return rc;
}

int bundle_check(struct bundle *b, struct err *err)
{
    int rc = check_config(b, err);

    if (rc == 0)
        rc = certificates_parse(CA_FILE, &b->files[BUNDLE_CA], &b->cas, err);
    for (enum bundle_file file = 0; file < N_BUNDLE_FILES && rc == 0; file++)
        if (kinds[file].is_token && b->files[file].len > 0)
            rc = check_tokens(b, file, err);
    return rc == 0 && b->addr != NULL ? check_identity(b, err) : rc;
}

/* --- the document ----------------------------------------------------------------------------- */

int bundle_encode(const struct bundle *b, struct buf *out, struct err *err)
{
    struct json j = {.out = out};

    json_begin(&j, '{');
    field_number(&j, "kvfs_bundle", BUNDLE_VERSION);
    field_text(&j, "name", b->name);
    if (b->addr != NULL)
        field_text(&j, "addr", b->addr);
    field_begin(&j, "files", '{');
    for (enum bundle_file file = 0; file < N_BUNDLE_FILES; file++) {
        struct span text = buf_span(&b->files[file]);

        if (text.len == 0)
            continue;
        if (!json_is_utf8(text))
            return err_set(err, -EINVAL, "%s is not UTF-8", bundle_file_name(b, file).text);
        json_key(&j, bundle_file_name(b, file).text);
        json_str(&j, text);
    }
    json_end(&j, '}');
    json_end(&j, '}');
    return out->err;
}

/* Removes each file that it takes, so that only unexpected ones remain. */
static int take_files(json_t *files, struct bundle *b, struct err *err)
{
    for (enum bundle_file file = 0; file < N_BUNDLE_FILES; file++) {
        struct bundle_file_name name = bundle_file_name(b, file);
        const json_t *text = json_object_get(files, name.text);
        enum presence presence = kinds[file].presence;

        if ((presence == FOR_NODES && b->addr == NULL) || (presence == OPTIONAL && text == NULL))
            continue;
        if (json_string_length(text) == 0)
            return err_set(err, -EINVAL, "%s is missing", name.text);
        if (buf_set(&b->files[file], span_str(json_string_value(text))) < 0)
            return -ENOMEM;
        json_object_del(files, name.text);
    }
    if (json_object_size(files) > 0)
        return err_set(err, -EINVAL, "unexpected file '%s'",
                       json_object_iter_key(json_object_iter(files)));
    return 0;
}

static int take_document(json_t *top, struct bundle *b, struct err *err)
{
    json_int_t version = json_integer_value(json_object_get(top, "kvfs_bundle"));
    const char *name, *addr = NULL;
    json_t *files;

    if (version > BUNDLE_VERSION)
        return err_set(err, -EINVAL, "it needs a newer kvctl on this machine");
    if (version != BUNDLE_VERSION ||
        json_unpack(top, "{s:I, s:s, s?s, s:o !}", "kvfs_bundle", &version, "name", &name, "addr",
                    &addr, "files", &files) < 0)
        return err_set(err, -EINVAL, "it is not the output of 'kvctl bundle'");
    if (authority_check_name(name, err) < 0)
        return -EINVAL;
    b->name = strdup(name);
    b->addr = addr != NULL ? strdup(addr) : NULL;
    if (b->name == NULL || (addr != NULL && b->addr == NULL))
        return -ENOMEM;
    return take_files(files, b, err);
}

int bundle_decode(struct span text, struct bundle *out, struct err *err)
{
    json_error_t why; /* its text would quote the input */
    json_t *top;
    int rc;

    if (saved_check_encoding(text, err) < 0)
        return -EINVAL;
    text = saved_without_bom(text);
    if (text.len == 0)
        return err_set(err, -EINVAL, "it is empty");
    top = json_loadb((const char *)text.data, text.len, JSON_REJECT_DUPLICATES, &why);
    if (top == NULL && strchr("{\r\n", text.data[0]) == NULL)
        return err_set(err, -EINVAL, "it begins with other text, such as a login banner");
    if (top == NULL)
        return err_set(err, -EINVAL, "it is truncated or damaged at byte %d", why.position);
    rc = take_document(top, out, err);
    json_decref(top);
    return rc;
}

void bundle_fini(struct bundle *b)
{
    for (enum bundle_file file = 0; file < N_BUNDLE_FILES; file++)
        buf_fini(&b->files[file]);
    certificates_fini(&b->cas);
    config_free(b->cfg);
    free(b->addr);
    free(b->name);
}
