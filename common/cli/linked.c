/*
 * linked.c - the default, which is no library. With -Dportable, a program has its own definition
 * from packaging/portable, and the linker then leaves out this file. So nothing else may be here.
 */
#include "common/cli/linked.h"

const char linked_libraries[] = "";
