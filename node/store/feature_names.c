/* feature_names.c - a file of its own, so that a test can play a release with other features. */
#include "node/store/feature_names.h"

#include <assert.h>

#define FEATURE_NAME(constant, name) [constant] = (name),

const char *feature_name(enum feature feature)
{
    static const char *const names[FEATURES_MAX] = {FEATURES(FEATURE_NAME)};

    assert(feature < FEATURES_MAX);
    return names[feature];
}
