/* Three members in one program, with a simulated network and clock, so every run is the same.
 * They replicate a sum. The leader is killed, and the others elect a new one. The killed member
 * restarts empty and receives a snapshot. A tenth of all datagrams is dropped. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "coracle.h"

enum { COUNT = 3, LETTERS = 256 };

struct member {
    coracle_node node;
    unsigned char snapshots[2 * 1024];
    uint32_t id;
    int is_alive;
    uint64_t sum; /* the replicated state */
};

/* A datagram in flight. */
struct letter {
    uint32_t to;
    size_t length;
    unsigned char datagram[CORACLE_DATAGRAM_BYTES];
};

static struct member members[COUNT];
static struct letter letters[LETTERS];
static size_t letters_count;
static uint64_t now; /* in milliseconds */
static unsigned restored;

static void fail(const char *what, int error) {
    fprintf(stderr, "%s: %s\n", what, coracle_error_text(error));
    exit(1);
}

/* xorshift64*. Real programs need a system or hardware source: every start must get new numbers. */
static uint64_t random_number(void *context) {
    uint64_t *state = (uint64_t *)context;
    *state ^= *state >> 12;
    *state ^= *state << 25;
    *state ^= *state >> 27;
    return *state * UINT64_C(2685821657736338717);
}

static uint64_t seed = 7;

/* ---- The state machine: a sum ---- */

static size_t apply(void *context, const void *command, size_t length, void *response, size_t room) {
    struct member *member = (struct member *)context;
    uint64_t number = 0;
    if (length != sizeof number || room < sizeof member->sum) return 0;
    memcpy(&number, command, sizeof number);
    member->sum += number;
    memcpy(response, &member->sum, sizeof member->sum);
    return sizeof member->sum;
}

static int snapshot(void *context, coracle_sink *sink) {
    const struct member *member = (const struct member *)context;
    return coracle_write(sink, &member->sum, sizeof member->sum);
}

static int restore(void *context, coracle_source *source) {
    struct member *member = (struct member *)context;
    member->sum = 0;
    return coracle_take(source, &member->sum, sizeof member->sum);
}

/* ---- The members ---- */

static void start(struct member *member) {
    uint32_t others[COUNT];
    size_t count = 0;
    for (size_t i = 0; i < COUNT; i++) {
        if (&members[i] != member) others[count++] = (uint32_t)i + 1;
    }
    coracle_options options;
    coracle_options_default(&options);
    options.id = member->id = (uint32_t)(member - members) + 1;
    options.others = others;
    options.others_count = count;
    options.random = random_number;
    options.random_context = &seed;
    options.context = member;
    options.apply = apply;
    options.snapshot = snapshot;
    options.restore = restore;
    options.snapshots = member->snapshots;
    options.snapshots_size = sizeof member->snapshots;
    int error = coracle_start(&member->node, sizeof member->node, &options);
    if (error) fail("coracle_start", error);
    member->sum = 0;
    member->is_alive = 1;
}

static void send(const coracle_event *event) {
    if (letters_count == LETTERS || random_number(&seed) % 10 == 0) return; /* dropped */
    struct letter *letter = &letters[letters_count++];
    letter->to = event->peer;
    letter->length = event->length;
    memcpy(letter->datagram, event->data, event->length);
}

/* Drains a member's events. */
static void serve(struct member *member) {
    static unsigned char buffer[CORACLE_DATAGRAM_BYTES];
    coracle_event event;
    int status;
    while ((status = coracle_poll(&member->node, buffer, sizeof buffer, &event)) > 0) {
        if (event.kind == CORACLE_SEND_TO_PEER) send(&event);
        if (event.kind == CORACLE_RESTORED) restored++;
    }
    if (status < 0) fail("coracle_poll", status);
}

/* Advances the clock by a millisecond, and delivers the datagrams sent before that. */
static void step(void) {
    static struct letter arrived[LETTERS];
    size_t count = letters_count;
    memcpy(arrived, letters, count * sizeof *letters);
    letters_count = 0;
    now++;
    for (size_t i = 0; i < COUNT; i++) {
        struct member *member = &members[i];
        if (!member->is_alive) continue;
        coracle_tell_time(&member->node, now);
        for (size_t at = 0; at < count; at++) {
            if (arrived[at].to != member->id) continue;
            /* The error for a dropped datagram can be ignored. */
            coracle_receive(&member->node, NULL, 0, arrived[at].datagram, arrived[at].length);
        }
        serve(member);
    }
}

static struct member *leader(void) {
    for (size_t i = 0; i < COUNT; i++) {
        coracle_status status;
        if (!members[i].is_alive) continue;
        int error = coracle_status_of(&members[i].node, &status);
        if (error) fail("coracle_status_of", error);
        if (status.role == CORACLE_LEADER) return &members[i];
    }
    return NULL;
}

/* Adds a number, and waits until every running member has applied it. */
static void add(uint64_t number, uint64_t expected) {
    int is_proposed = 0;
    for (int i = 0; i < 10000; i++) {
        struct member *at = leader();
        size_t done = 0, alive = 0;
        if (at && !is_proposed) {
            is_proposed = !coracle_propose(&at->node, &number, sizeof number, NULL, NULL);
        }
        step();
        for (size_t m = 0; m < COUNT; m++) {
            alive += members[m].is_alive != 0;
            done += members[m].is_alive && members[m].sum == expected;
        }
        if (done == alive) return;
    }
    fprintf(stderr, "no sum of %llu after 10 s\n", (unsigned long long)expected);
    exit(1);
}

int main(void) {
    uint64_t sum = 0;
    for (size_t i = 0; i < COUNT; i++) start(&members[i]);
    for (uint64_t number = 1; number <= 100; number++) add(number, sum += number);
    printf("%5llu ms: all have %llu\n", (unsigned long long)now, (unsigned long long)sum);

    struct member *killed = leader();
    if (!killed) return 1;
    killed->is_alive = 0;
    printf("%5llu ms: member %u, the leader, is killed\n", (unsigned long long)now, killed->id);
    for (uint64_t number = 1; number <= 400; number++) add(number, sum += number);
    printf("%5llu ms: the others have %llu\n", (unsigned long long)now, (unsigned long long)sum);

    start(killed);
    add(1, sum += 1);
    printf("%5llu ms: member %u is back, and all have %llu\n", (unsigned long long)now, killed->id,
           (unsigned long long)sum);
    if (!restored) {
        fprintf(stderr, "no snapshot was sent\n");
        return 1;
    }
    return 0;
}
