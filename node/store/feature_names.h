/*
 * feature_names.h - the features that this release knows. A new one is a line of FEATURES, a call
 * of feature_use(), and a row in docs/internals/formats.md.
 */
#ifndef KVFS_NODE_STORE_FEATURE_NAMES_H
#define KVFS_NODE_STORE_FEATURE_NAMES_H

/* Stores hold the names, not the numbers, so never change or reuse a name. */
#define FEATURES(X)                                                                                \
    X(FEATURE_COMPRESSION, "compression")                                                          \
    X(FEATURE_TRASH, "trash")                                                                      \
    X(FEATURE_SHARDS, "shards")                                                                    \
    X(FEATURE_CREDENTIALS, "credentials") X(FEATURE_EXPIRY_RULES, "expiry_rules")

#define FEATURES_MAX 64U
#define FEATURE_NAME_LEN_MAX 32U /* of a-z, 0-9 and _ */

#define FEATURE_CONSTANT(constant, name) constant,
enum feature : unsigned { FEATURES(FEATURE_CONSTANT) };
#undef FEATURE_CONSTANT

/* For any number below FEATURES_MAX. NULL: no feature has it. */
const char *feature_name(enum feature feature);

#endif
