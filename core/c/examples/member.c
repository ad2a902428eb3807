/* A member of a local cluster that keeps its state in a file. Start three, in separate terminals:
 *
 *     member 1 9001 9002 9003
 *     member 2 9001 9002 9003
 *     member 3 9001 9002 9003
 *
 * A line typed into one member is printed by all. Try killing and restarting any of them.
 *
 * Run `coracle key new > cluster.key`, and compile with -DCORACLE_KEY_FILE='"cluster.key"'. */
#if !defined CORACLE_KEY_FILE && !CORACLE_PLAIN
#error "without a key, this member would obey anybody: define CORACLE_KEY_FILE, or on a trusted network CORACLE_PLAIN"
#endif

#define _POSIX_C_SOURCE 200809L

#include <arpa/inet.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "coracle.h"

static coracle_node node;
static coracle_caller caller;
static int is_calling; /* whether a command is in progress */
static unsigned char buffer[CORACLE_SEALED_BYTES];

static void check(int is_good, const char *what) {
    if (is_good) return;
    perror(what);
    exit(1);
}

static void check_node(int error, const char *what) {
    if (error >= 0) return;
    fprintf(stderr, "%s: %s\n", what, coracle_error_text(error));
    exit(1);
}

static uint64_t now(void) {
    struct timespec time;
#ifdef __APPLE__
    clockid_t clock = CLOCK_MONOTONIC_RAW; /* CLOCK_MONOTONIC can step backwards there. */
#else
    clockid_t clock = CLOCK_MONOTONIC;
#endif
    check(!clock_gettime(clock, &time), "clock");
    return (uint64_t)time.tv_sec * 1000 + (uint64_t)time.tv_nsec / 1000000;
}

static uint64_t random_number(void *context) {
    uint64_t number;
    int file = open("/dev/urandom", O_RDONLY);
    (void)context;
    check(file >= 0 && read(file, &number, sizeof number) == sizeof number, "/dev/urandom");
    close(file);
    return number;
}

/* ---- The state machine: a line counter ---- */

static uint32_t lines;

static size_t apply(void *context, const void *command, size_t length, void *response, size_t room) {
    (void)context, (void)response, (void)room;
    lines++;
    printf("%u: %.*s\n", lines, (int)length, (const char *)command);
    fflush(stdout);
    return 0;
}

static int snapshot(void *context, coracle_sink *sink) {
    (void)context;
    return coracle_write(sink, &lines, sizeof lines);
}

static int restore(void *context, coracle_source *source) {
    (void)context;
    lines = 0;
    return coracle_take(source, &lines, sizeof lines);
}

/* ---- A file used as flash ---- */

static int file_read(void *context, uint32_t from, void *into, size_t length) {
    return pread(*(int *)context, into, length, from) != (ssize_t)length;
}

static int file_write(void *context, uint32_t at, const void *bytes, size_t length) {
    int file = *(int *)context;
    return pwrite(file, bytes, length, at) != (ssize_t)length || fsync(file);
}

static int file_erase(void *context, uint32_t from, uint32_t length) {
    static unsigned char page[CORACLE_FLASH_PAGE_BYTES];
    memset(page, 0xff, sizeof page);
    for (uint32_t at = from; at < from + length; at += sizeof page) {
        if (file_write(context, at, page, sizeof page)) return 1;
    }
    return 0;
}

/* A new file looks like erased flash. */
static int file_open(const char *name, uint32_t length) {
    int file = open(name, O_RDWR | O_CREAT, 0600);
    check(file >= 0, name);
    fchmod(file, 0600); /* it holds the whole state, and may have existed */
    if (lseek(file, 0, SEEK_END) < (off_t)length) {
        check(!file_erase(&file, 0, length), name);
    }
    return file;
}

/* ---- The member ---- */

static coracle_key read_key(void) {
    coracle_key key = {CORACLE_KEY_PLAIN, {0}};
#ifdef CORACLE_KEY_FILE
    char line[200] = "";
    FILE *file = fopen(CORACLE_KEY_FILE, "r");
    check(file != NULL, CORACLE_KEY_FILE);
    (void)!fgets(line, sizeof line, file);
    fclose(file);
    check_node(coracle_key_parse(&key, line), CORACLE_KEY_FILE);
#endif
    return key;
}

static void start(uint32_t id, uint32_t count) {
    static int file;
    static coracle_envelope envelope;
    coracle_key key = read_key();
    uint32_t others[CORACLE_MEMBERS];
    char name[32];
    coracle_options options;
    coracle_flash flash;
    coracle_options_default(&options);
    for (uint32_t other = 1; other <= count; other++) {
        if (other != id) others[options.others_count++] = other;
    }
    options.id = id;
    options.others = others;
    options.random = random_number;
    options.apply = apply;
    options.snapshot = snapshot;
    options.restore = restore;

    coracle_flash_default(&flash);
    snprintf(name, sizeof name, "member-%u.state", id);
    file = file_open(name, 2 * (flash.log_bytes + flash.snapshot_bytes));
    flash.context = &file;
    flash.read = file_read;
    flash.write = file_write;
    flash.erase = file_erase;
    flash.buffer = buffer;
    flash.buffer_size = sizeof buffer;
    check_node(coracle_start_with_flash(&node, sizeof node, &options, &flash), name);
    check_node(coracle_seal(&envelope, sizeof envelope, &node, &key, 1), "key");
    check_node(coracle_caller_start(&caller, sizeof caller, &node, 20), "caller");
}

static struct sockaddr_in address(const char *port) {
    struct sockaddr_in address;
    memset(&address, 0, sizeof address);
    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    address.sin_port = htons((uint16_t)atoi(port));
    return address;
}

static void call(void) {
    char line[200];
    ssize_t length = read(STDIN_FILENO, line, sizeof line);
    if (length > 1) {
        check_node(coracle_command(&node, line, (size_t)length - 1), "command");
        is_calling = 1;
    }
}

static void tell_leader(void) {
    coracle_status status;
    check_node(coracle_status_of(&node, &status), "status");
    if (status.has_leader) fprintf(stderr, "member %u leads\n", status.leader);
}

/* Drains the node's events. `ports` lists the members' ports in order of id. */
static void serve(int udp, char **ports) {
    coracle_event event;
    int status;
    while ((status = coracle_poll(&node, buffer, sizeof buffer, &event)) > 0) {
        struct sockaddr_in to;
        switch (event.kind) {
        case CORACLE_SEND_TO_PEER:
            to = address(ports[event.peer - 1]);
            /* Treat a failed send as packet loss. */
            (void)!sendto(udp, event.data, event.length, 0, (struct sockaddr *)&to, sizeof to);
            break;
        case CORACLE_SEND_TO_ADDRESS: /* a client, or a handshake */
            (void)!sendto(udp, event.data, event.length, 0, (const struct sockaddr *)event.address,
                          (socklen_t)event.address_length);
            break;
        case CORACLE_FAILED:
            fprintf(stderr, "%s\n", coracle_error_text(event.error));
            is_calling = 0;
            break;
        case CORACLE_DONE:
            is_calling = 0;
            break;
        case CORACLE_CHANGED:
            tell_leader();
            break;
        default:
            break;
        }
    }
    check_node(status, "the node has stopped");
}

int main(int count, char **arguments) {
    uint32_t id = count > 1 ? (uint32_t)atoi(arguments[1]) : 0;
    uint32_t members = (uint32_t)count - 2;
    char **ports = arguments + 2;
    struct pollfd inputs[2];
    if (id < 1 || id > members || members > CORACLE_MEMBERS) {
        fprintf(stderr, "usage: %s ID PORT...\n", arguments[0]);
        return 2;
    }
    struct sockaddr_in own = address(ports[id - 1]);
    int udp = socket(AF_INET, SOCK_DGRAM, 0);
    check(udp >= 0 && !bind(udp, (struct sockaddr *)&own, sizeof own), ports[id - 1]);
    start(id, members);

    inputs[0].fd = udp;
    inputs[1].fd = STDIN_FILENO;
    inputs[0].events = POLLIN;
    for (;;) {
        coracle_tell_time(&node, now());
        serve(udp, ports);
        uint64_t timeout = coracle_next_timeout(&node);
        inputs[1].events = is_calling ? 0 : POLLIN;
        poll(inputs, 2, timeout < 1000 ? (int)timeout : 1000);
        coracle_tell_time(&node, now());
        if (inputs[0].revents) {
            struct sockaddr_storage from;
            socklen_t from_length = sizeof from;
            ssize_t length;
            while ((length = recvfrom(udp, buffer, sizeof buffer, MSG_DONTWAIT,
                                      (struct sockaddr *)&from, &from_length)) >= 0) {
                coracle_receive(&node, &from, from_length, buffer, (size_t)length);
                from_length = sizeof from;
            }
        }
        if (inputs[1].revents & POLLIN) {
            call();
        } else if (inputs[1].revents) {
            inputs[1].fd = -1; /* end of input */
        }
    }
}
