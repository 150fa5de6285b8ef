// A library for LD_PRELOAD. It reports each change of a file below $CHANGES_FOLDER to the socket $CHANGES_SOCKET, and holds the calling
// thread until the other side closes that connection. So a test can kill a process between any two changes.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#define REAL(name) ((typeof(&name))dlsym(RTLD_NEXT, #name))

static void report(const char *what, const char *path) {
  const char *folder = getenv("CHANGES_FOLDER"), *address = getenv("CHANGES_SOCKET");
  if (!folder || !address || strncmp(path, folder, strlen(folder))) return;
  int saved_errno = errno, link = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
  struct sockaddr_un to = {.sun_family = AF_UNIX};
  snprintf(to.sun_path, sizeof to.sun_path, "%s", address);
  char byte;
  if (connect(link, (struct sockaddr *)&to, sizeof to) == 0 && dprintf(link, "%s %s\n", what, path + strlen(folder)) > 0)
    while (read(link, &byte, 1) < 0 && errno == EINTR) {}
  close(link);
  errno = saved_errno;
}

// Reports the file `name` in the folder `fd`, or the file `fd` itself if the name is empty.
static void report_at(const char *what, int fd, const char *name) {
  if (*name == '/') return report(what, name);
  char link[64], path[PATH_MAX] = "";
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  ssize_t length = readlink(link, path, sizeof path - 1);
  if (length > 0 && *name) snprintf(path + length, sizeof path - length, "/%s", name);
  report(what, path);
}

#define REPORTED(name, parameters, arguments, reporting) \
  int name parameters { \
    int result = REAL(name) arguments; \
    if (result == 0) reporting; \
    return result; \
  }

REPORTED(mkdir, (const char *path, mode_t mode), (path, mode), report("created", path))
REPORTED(rmdir, (const char *path), (path), report("removed", path))
REPORTED(unlink, (const char *path), (path), report("removed", path))
REPORTED(remove, (const char *path), (path), report("removed", path))
REPORTED(unlinkat, (int fd, const char *name, int flags), (fd, name, flags), report_at("removed", fd, name))
REPORTED(ftruncate, (int fd, off_t size), (fd, size), report_at("resized", fd, ""))
REPORTED(ftruncate64, (int fd, off64_t size), (fd, size), report_at("resized", fd, ""))

int rename(const char *from, const char *to) {
  report("renaming", from);
  int result = REAL(rename)(from, to);
  if (result == 0) report("renamed", to);
  return result;
}

#define OPEN(name) \
  int name(const char *path, int flags, ...) { \
    va_list rest; \
    va_start(rest, flags); \
    mode_t mode = va_arg(rest, int); \
    va_end(rest); \
    int creates = flags & O_TRUNC || (flags & O_CREAT && access(path, F_OK) != 0); \
    int fd = REAL(name)(path, flags, mode); \
    if (fd >= 0 && creates) report("created", path); \
    return fd; \
  }

OPEN(open)
OPEN(open64)
