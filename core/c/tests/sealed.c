/* Two members, a witness and a client, all with keys, on a simulated network. An address is the
 * party's number. */
#include <assert.h>
#include <string.h>

#include "coracle.h"

enum { WITNESS = 3, CLIENT = 4, PARTIES = 5, LETTERS = 256, FLASH_BYTES = 16 * CORACLE_FLASH_PAGE_BYTES };

enum { HANDSHAKE_BYTES = 50 };

#define OLD "member 00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff\n"
#define NEW "member ffeeddccbbaa99887766554433221100FFEEDDCCBBAA99887766554433221100"

struct party {
    coracle_node node; /* of parties 1 and 2 */
    coracle_envelope envelope;
    unsigned char flash[FLASH_BYTES];
    int is_up, is_flash_broken;
    unsigned char count; /* the replicated state: the number of commands */
    unsigned sent;
};

struct letter {
    uint32_t from, to;
    size_t length;
    unsigned char bytes[CORACLE_SEALED_BYTES];
};

static struct party parties[PARTIES];
static coracle_witness witness;
static coracle_client client;
static coracle_key keys[3]; /* old, new, old */
static struct letter letters[LETTERS], last_request;
static size_t letters_count;
static uint64_t now;
static int witness_error, witness_changes;
static coracle_event ended;
static unsigned char answer[8];
static const char command[] = "a secret command";

static uint64_t random_number(void *context) {
    static uint64_t state = 7;
    (void)context;
    state ^= state >> 12, state ^= state << 25, state ^= state >> 27;
    return state * UINT64_C(2685821657736338717);
}

static size_t query(void *context, const void *bytes, size_t length, void *into, size_t room) {
    (void)bytes, (void)length, (void)room;
    *(unsigned char *)into = ((struct party *)context)->count;
    return 1;
}

static size_t apply(void *context, const void *bytes, size_t length, void *into, size_t room) {
    assert(length == sizeof command && !memcmp(bytes, command, length));
    ((struct party *)context)->count++;
    return query(context, bytes, length, into, room);
}

static int snapshot(void *context, coracle_sink *sink) {
    return coracle_write(sink, &((struct party *)context)->count, 1);
}

static int restore(void *context, coracle_source *source) {
    return coracle_take(source, &((struct party *)context)->count, 1);
}

static int flash_read(void *context, uint32_t from, void *into, size_t length) {
    memcpy(into, ((struct party *)context)->flash + from, length);
    return 0;
}

static int flash_write(void *context, uint32_t at, const void *bytes, size_t length) {
    struct party *party = (struct party *)context;
    if (party == &parties[WITNESS]) assert(coracle_witness_tell_time(&witness, now) < 0);
    if (!party->is_flash_broken) memcpy(party->flash + at, bytes, length);
    return party->is_flash_broken;
}

static int flash_erase(void *context, uint32_t from, uint32_t length) {
    memset(((struct party *)context)->flash + from, 0xff, length);
    return 0;
}

static int seal(uint32_t id, const coracle_key *these, size_t count) {
    coracle_envelope *envelope = &parties[id].envelope;
    if (id == CLIENT) return coracle_client_seal(envelope, sizeof *envelope, &client, these, count);
    if (id == WITNESS) return coracle_witness_seal(envelope, sizeof *envelope, &witness, these, count);
    return coracle_seal(envelope, sizeof *envelope, &parties[id].node, these, count);
}

/* Starts a member or the witness from its flash. */
static int start(uint32_t id, uint32_t pages) {
    static unsigned char buffer[CORACLE_DATAGRAM_BYTES];
    struct party *party = &parties[id];
    uint32_t others[2];
    coracle_options options;
    coracle_flash flash;
    others[0] = id % 3 + 1, others[1] = (id + 1) % 3 + 1;
    coracle_options_default(&options);
    options.id = id, options.others = others, options.others_count = 2;
    options.random = random_number;
    coracle_flash_default(&flash);
    flash.context = party, flash.read = flash_read, flash.write = flash_write, flash.erase = flash_erase;
    party->is_up = 1, party->count = 0;
    if (id == WITNESS) return coracle_witness_start(&witness, sizeof witness, &options, &flash, pages);
    options.context = party, options.apply = apply, options.query = query;
    options.snapshot = snapshot, options.restore = restore;
    flash.buffer = buffer, flash.buffer_size = sizeof buffer;
    return coracle_start_with_flash(&party->node, sizeof party->node, &options, &flash);
}

static int start_client(const uint32_t *servers, size_t count, uint32_t is_raw) {
    coracle_client_options options;
    coracle_client_options_default(&options);
    options.servers = servers, options.server_size = sizeof *servers, options.servers_count = count;
    options.random = random_number, options.is_raw = is_raw;
    parties[CLIENT].is_up = 1;
    return coracle_client_start(&client, sizeof client, &options);
}

static int receive(const struct letter *it) {
    if (it->to == CLIENT) return coracle_client_receive(&client, &it->from, 4, it->bytes, it->length);
    if (it->to == WITNESS) return coracle_witness_receive(&witness, &it->from, 4, it->bytes, it->length);
    return coracle_receive(&parties[it->to].node, &it->from, 4, it->bytes, it->length);
}

static void post(uint32_t from, const coracle_event *event) {
    struct letter *letter = &letters[letters_count++];
    size_t at;
    assert(letters_count <= LETTERS && event->length <= sizeof letter->bytes);
    letter->from = from, letter->to = event->peer, letter->length = event->length;
    if (event->address_length > 0) memcpy(&letter->to, event->address, sizeof letter->to);
    assert(event->kind == CORACLE_SEND_TO_PEER ? letter->to == event->peer : letter->to != 0);
    memcpy(letter->bytes, event->data, event->length);
    for (at = 0; at + sizeof command <= letter->length; at++)
        assert(memcmp(letter->bytes + at, command, sizeof command));
    parties[from].sent++;
    if (from == CLIENT && letter->length > HANDSHAKE_BYTES) last_request = *letter;
}

static void drain(uint32_t id) {
    static unsigned char buffer[CORACLE_DATAGRAM_BYTES];
    coracle_event event;
    for (;;) {
        int polled = id == CLIENT    ? coracle_client_poll(&client, buffer, sizeof buffer, &event)
                     : id == WITNESS ? coracle_witness_poll(&witness, buffer, sizeof buffer, &event)
                                     : coracle_poll(&parties[id].node, buffer, sizeof buffer, &event);
        assert(polled >= 0 || id == WITNESS);
        if (polled < 0) witness_error = polled;
        if (polled <= 0) return;
        if (event.kind == CORACLE_SEND_TO_PEER || event.kind == CORACLE_SEND_TO_ADDRESS) post(id, &event);
        if (event.kind == CORACLE_CHANGED && id == WITNESS) witness_changes++;
        if (event.kind == CORACLE_DONE || event.kind == CORACLE_FAILED) {
            assert(event.length <= sizeof answer);
            ended = event;
            if (event.length > 0) memcpy(answer, event.data, event.length);
        }
    }
}

/* Runs for this many milliseconds, or until the client's operation ends. Returns whether it has. */
static int run(uint64_t duration) {
    uint64_t end = now + duration;
    ended.kind = 0;
    while (now < end && !ended.kind) {
        size_t at;
        uint32_t id;
        now++;
        for (id = 1; id <= 2; id++) assert(!coracle_tell_time(&parties[id].node, now));
        assert(!coracle_witness_tell_time(&witness, now) && !coracle_client_tell_time(&client, now));
        for (at = 0; at < letters_count; at++)
            if (parties[letters[at].to].is_up) receive(&letters[at]);
        letters_count = 0;
        for (id = 1; id < PARTIES; id++)
            if (parties[id].is_up) drain(id);
    }
    return ended.kind != 0;
}

/* Runs a command, which must take effect once. */
static void commit(void) {
    static unsigned char count;
    assert(!coracle_client_command(&client, command, sizeof command));
    assert(coracle_client_query(&client, "", 0) == CORACLE_ERROR_BUSY);
    assert(run(10000) && ended.kind == CORACLE_DONE && ended.term > 0);
    assert(ended.length == 1 && answer[0] == ++count);
    assert(!coracle_client_query(&client, "", 0));
    assert(run(10000) && ended.kind == CORACLE_DONE && ended.length == 1 && answer[0] == count);
}

static coracle_status witness_status(void) {
    coracle_status status;
    assert(!coracle_witness_status_of(&witness, &status));
    return status;
}

static const uint32_t servers[] = {1, 2, 2};

static void invalid_setups_are_refused(void) {
    coracle_key key = {0, {0}};
    assert(seal(WITNESS, keys, 1) == CORACLE_ERROR_NOT_STARTED);
    assert(start(WITNESS, 1) == CORACLE_ERROR_FLASH_LAYOUT);
    assert(start(WITNESS, UINT32_MAX) == CORACLE_ERROR_FLASH_LAYOUT);
    assert(coracle_witness_start(&witness, 8, NULL, NULL, 0) == CORACLE_ERROR_NODE_MEMORY);
    assert(start_client(servers, 0, 0) == CORACLE_ERROR_SERVERS);
    assert(start_client(servers, 3, 0) == CORACLE_ERROR_SERVERS);
    assert(coracle_client_command(&client, "", 0) == CORACLE_ERROR_NOT_STARTED);

    assert(!start(WITNESS, 2));
    assert(seal(WITNESS, &key, 1) == CORACLE_ERROR_KEYS);
    assert(seal(WITNESS, keys, 0) == CORACLE_ERROR_KEYS);
    assert(seal(WITNESS, keys, 3) == CORACLE_ERROR_KEYS);
    assert(coracle_witness_seal(&key, sizeof key, &witness, keys, 1) == CORACLE_ERROR_NODE_MEMORY);
    assert(coracle_key_parse(&key, "member 0011") == CORACLE_ERROR_KEYS);
    assert(coracle_key_parse(&key, NEW "0") == CORACLE_ERROR_KEYS);
    assert(coracle_key_parse(&key, OLD NEW) == CORACLE_ERROR_KEYS);
    assert(!coracle_key_parse(&key, "plain") && key.kind == CORACLE_KEY_PLAIN);
    key = keys[0], key.kind = CORACLE_KEY_CLIENT;
    assert(seal(WITNESS, &key, 1) == CORACLE_ERROR_KEYS);
}

static void the_cluster_forms_and_serves_the_client(void) {
    static const unsigned char large[CORACLE_COMMAND_BYTES] = {0};
    uint32_t id;
    for (id = 1; id <= WITNESS; id++) assert(!start(id, 2) && !seal(id, keys, 1));
    assert(!start_client(servers, 2, 0) && !seal(CLIENT, keys, 1));
    assert(witness_status().role == CORACLE_BLANK && coracle_witness_next_timeout(&witness) == 0);
    assert(coracle_client_command(&client, large, sizeof large) == CORACLE_ERROR_TOO_LARGE);
    commit();
    run(500);
    assert(witness_status().has_leader && witness_status().role == CORACLE_FOLLOWER && witness_changes);
}

static void replayed_and_changed_datagrams_are_dropped(void) {
    assert(receive(&last_request) == CORACLE_ERROR_DROPPED);
    assert(!coracle_client_query(&client, "", 0) && !run(1));
    letters_count = 0;
    last_request.bytes[last_request.length / 2] ^= 1;
    assert(receive(&last_request) == CORACLE_ERROR_DROPPED);
    last_request.bytes[last_request.length / 2] ^= 1;
    assert(coracle_receive(&parties[1].node, NULL, 0, last_request.bytes, 40) == CORACLE_ERROR_ARGUMENT);
    assert(!receive(&last_request) && run(10));
}

/* A greeting, its proof and the request: the request is not lost to the handshake. */
static void a_new_client_needs_no_retry(void) {
    uint32_t leader = witness_status().leader;
    assert(!start_client(&leader, 1, 1) && !seal(CLIENT, keys, 1));
    /* Raw bytes show the length prefix. */
    assert(!coracle_client_query(&client, "\0", 1) && run(19));
    assert(ended.kind == CORACLE_DONE && ended.length == 2 && answer[0] == 1);
    assert(!coracle_client_query(&client, "\5", 1) && run(1000));
    assert(ended.kind == CORACLE_FAILED && ended.error == CORACLE_ERROR_REFUSED);
}

static void a_client_without_the_key_gets_nothing(void) {
    assert(!start_client(servers, 2, 0) && !coracle_client_query(&client, "", 0) && !run(1000));
    assert(!start_client(servers, 2, 0) && !seal(CLIENT, keys + 1, 1));
    assert(!coracle_client_query(&client, "", 0) && !run(1000));
    assert(coracle_client_next_timeout(&client) < 1000 && coracle_client_cancel(&client) == 0);
    assert(coracle_client_next_timeout(&client) == UINT64_MAX && !seal(CLIENT, keys, 1));
}

static void keys_are_rotated_while_commands_run(void) {
    static const size_t steps[3][2] = {{0, 2}, {1, 2}, {1, 1}};
    uint32_t step, id;
    for (step = 0; step < 3; step++)
        for (id = 1; id < PARTIES; id++) {
            assert(!seal(id, keys + steps[step][0], steps[step][1]));
            commit();
        }
}

/* After a start, the next write needs a new page. */
static void the_witness_erases_ahead(void) {
    uint64_t before, after, life;
    int starts;
    assert(!coracle_witness_wear(&witness, 10000, 1, &before, NULL));
    for (starts = 0; starts < 2; starts++) {
        assert(!start(WITNESS, 2) && !seal(WITNESS, keys + 1, 1));
        run(3000);
    }
    assert(!coracle_witness_wear(&witness, 10000, 3000, &after, &life));
    assert(after == before + 1 && life == UINT64_MAX);
}

static void the_witness_votes_and_remembers(void) {
    coracle_status before = witness_status(), after;
    parties[before.leader].is_up = 0;
    commit();
    after = witness_status();
    assert(after.leader == 3 - before.leader && after.term > before.term && after.last > 0);
    assert(!start(WITNESS, 2) && !seal(WITNESS, keys + 1, 1));
    assert(witness_status().incarnation == before.incarnation && witness_status().last == after.last);
    assert(!coracle_witness_spare_flash(&witness, 300));
    commit();
    {
        uint64_t began = now;
        commit();
        commit();
        assert(now - began >= 300);
    }
}

static void a_witness_that_cannot_write_is_silent(void) {
    unsigned sent;
    parties[WITNESS].is_flash_broken = 1;
    assert(!coracle_client_command(&client, command, sizeof command) && !run(1000));
    assert(witness_error == CORACLE_ERROR_FLASH_FAILED && coracle_client_cancel(&client) == 1);
    parties[1].is_up = parties[2].is_up = 0;
    run(10);
    sent = parties[WITNESS].sent;
    run(1000);
    assert(parties[WITNESS].sent == sent);
}

int main(void) {
    uint32_t id;
    for (id = 1; id <= WITNESS; id++) memset(parties[id].flash, 0xff, FLASH_BYTES);
    assert(!coracle_key_parse(&keys[0], OLD) && !coracle_key_parse(&keys[1], NEW));
    keys[2] = keys[0];
    invalid_setups_are_refused();
    the_cluster_forms_and_serves_the_client();
    replayed_and_changed_datagrams_are_dropped();
    a_new_client_needs_no_retry();
    a_client_without_the_key_gets_nothing();
    keys_are_rotated_while_commands_run();
    the_witness_erases_ahead();
    the_witness_votes_and_remembers();
    a_witness_that_cannot_write_is_silent();
    return 0;
}
