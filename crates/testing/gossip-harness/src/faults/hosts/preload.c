// Gives a process the network links and the clocks of a separate host. hosts.rs sets the variables.
//
//   HOST_PORTS      "FROM=TO FROM=TO ...": a connection to the IPv4 port FROM goes to the port TO instead
//   HOST_DRIFT_PPM  how much faster the clock runs that times leases
//   HOST_JUMP_S     how far the wall clock jumps, forwards and back in turn
//
// Both clocks are functions of the real ones, so all processes of a host agree on the time.
#define _DEFAULT_SOURCE
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

constexpr int JUMP_INTERVAL_S = 3;
constexpr int NANOS_PER_SECOND = 1'000'000'000;

static const char *ports = "";
static long drift_ppm;
static long jump_s;

static const char *variable(const char *name) {
    const char *value = getenv(name);
    return value ? value : "";
}

[[gnu::constructor]] static void start(void) {
    ports = variable("HOST_PORTS");
    drift_ppm = atol(variable("HOST_DRIFT_PPM"));
    jump_s = atol(variable("HOST_JUMP_S"));
}

static int redirected(int port) {
    int from, to, length;
    for (const char *rest = ports; sscanf(rest, "%d=%d%n", &from, &to, &length) == 2; rest += length) {
        if (from == port) return to;
    }
    return port;
}

int connect(int fd, const struct sockaddr *address, socklen_t length) {
    struct sockaddr_in target;
    if (length != sizeof target || address->sa_family != AF_INET) return syscall(SYS_connect, fd, address, length);
    target = *(const struct sockaddr_in *)address;
    target.sin_port = htons(redirected(ntohs(target.sin_port)));
    return syscall(SYS_connect, fd, &target, length);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    if (syscall(SYS_clock_gettime, clock, now) != 0) return -1;
    if (clock == CLOCK_REALTIME && now->tv_sec / JUMP_INTERVAL_S % 2 == 1) now->tv_sec += jump_s;
    if (clock == CLOCK_BOOTTIME) {
        long long nanos = ((double)now->tv_sec * NANOS_PER_SECOND + now->tv_nsec) * (1 + drift_ppm / 1e6);
        now->tv_sec = nanos / NANOS_PER_SECOND;
        now->tv_nsec = nanos % NANOS_PER_SECOND;
    }
    return 0;
}
