#include "base/os/secret_access.h"

#include <limits.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <unistd.h>

static bool is_on_read_only_memory(int fd)
{
	struct statfs fs;

	return fstatfs(fd, &fs) == 0 && (fs.f_flags & ST_RDONLY) &&
	       ((uint32_t)fs.f_type == TMPFS_MAGIC ||
		(uint32_t)fs.f_type == RAMFS_MAGIC);
}

static bool is_mounted_secret(int fd, const char *path, const struct stat *st)
{
	char real[PATH_MAX];
	struct stat parent;

	if (!is_on_read_only_memory(fd) || !realpath(path, real))
		return false;
	if (strstr(real, "/.."))
		return true;
	strrchr(real, '/')[1] = '\0';
	return stat(real, &parent) == 0 && parent.st_dev != st->st_dev;
}

enum secret_access secret_access_of(int fd, const char *path,
				    unsigned tolerance)
{
	const mode_t forbidden =
		S_IRWXO | (tolerance & SECRET_GROUP_READS ? S_IWGRP : S_IRWXG);
	enum secret_access access = SECRET_PRIVATE;
	struct stat st;

	if (fstat(fd, &st) != 0)
		return SECRET_EXPOSED;
	if (st.st_mode & forbidden)
		access = SECRET_EXPOSED;
	else if (!(tolerance & SECRET_ANY_OWNER) && st.st_uid != 0 &&
		 st.st_uid != geteuid())
		access = SECRET_FOREIGN;
	if (access == SECRET_PRIVATE || is_mounted_secret(fd, path, &st))
		return SECRET_PRIVATE;
	return access;
}
