/* invariants.c - turns the expensive checks on for the sanitizers. */
#include "common/base/invariants.h"

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define IS_SANITIZED true
#elif defined(__has_feature)
#define IS_SANITIZED (__has_feature(address_sanitizer) | __has_feature(thread_sanitizer))
#else
#define IS_SANITIZED false
#endif

bool checks_invariants = IS_SANITIZED;
