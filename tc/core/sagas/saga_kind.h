#ifndef TC_CORE_SAGAS_SAGA_KIND_H
#define TC_CORE_SAGAS_SAGA_KIND_H

/*
 * The tables (kind.h) of the sagas that the coordinator runs itself.
 */

#include "tc/core/kind.h"

extern const struct kind_hooks saga_kind;
extern const struct sagas_hooks sagas_hooks;

#endif
