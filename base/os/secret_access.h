#ifndef BASE_OS_SECRET_ACCESS_H
#define BASE_OS_SECRET_ACCESS_H

/*
 * Decides whether a file may hold a secret. Every program that checks a secret
 * file's permissions does it here.
 *
 * On an ordinary file system, the mode and the owner must keep other users out.
 * A mounted secret is accepted with any mode and owner, because the container
 * isolates it and orchestrators default to 0644 or 0444. A file is a mounted
 * secret if it is on a read-only tmpfs or ramfs, and either
 *  - is in the "..TIMESTAMP" directory of a Kubernetes volume, or
 *  - is itself a mount point, as with Docker Swarm and Kubernetes' subPath.
 * A read-only mount alone is not enough: systemd's ProtectSystem=strict makes
 * /etc and /run read-only for a service while the host's users still read them.
 */

#include "base/base.h"

/* What a kind of secret tolerates on an ordinary file system; a set of bits. */
enum secret_tolerance {
	SECRET_OWNER_ONLY = 0,
	SECRET_GROUP_READS = 1,
	SECRET_ANY_OWNER = 2, /* otherwise only root or the process's user */
};

enum secret_access {
	SECRET_PRIVATE,
	SECRET_EXPOSED, /* its mode lets others in, or cannot be read */
	SECRET_FOREIGN, /* it belongs to another user */
};

/* `fd` is the file, opened from `path`. */
enum secret_access secret_access_of(int fd, const char *path,
				    unsigned tolerance);

#endif
