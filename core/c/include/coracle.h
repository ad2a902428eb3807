/* coracle: Raft for datagrams and small machines. docs/embed/c.md explains how to use this.
 *
 * A node is one member of a cluster. It has no socket, clock, disk or thread: the program hands it
 * datagrams and the time, and does what coracle_poll() says. All its memory is in its coracle_node.
 *
 * Functions that return an int return zero, or a negative CORACLE_ERROR_..., unless they say otherwise;
 * coracle_error_text() explains it. After an error nothing has changed, unless the text says that the node
 * has stopped.
 *
 * One thread at a time may use a node. Callbacks must return, and must not use the node that calls them.
 *
 * What programs can rely on: functions, numbers and fields stay as they are. New fields come at the end of
 * a struct, and each struct is passed with its size, so that a program goes on working with a library that
 * is newer than its header. Make options with coracle_options_default(), and pass over events that you do
 * not know. */
#ifndef CORACLE_H
#define CORACLE_H

#include <stddef.h>
#include <stdint.h>

/* The capacities and sizes of the library that is installed with this header. */
#include "coracle_build.h"

#ifdef __cplusplus
extern "C" {
#endif

/* A node: a static of this type, or memory of coracle_node_size() bytes from malloc(). */
typedef struct coracle_node {
    uint64_t words[CORACLE_NODE_SIZE / 8];
} coracle_node;

/* ---- How a node is set up ---- */

/* Takes the bytes of a snapshot, and gives them back: only for the callbacks below. */
typedef struct coracle_sink coracle_sink;
typedef struct coracle_source coracle_source;

typedef struct coracle_options {
    size_t size;  /* set by coracle_options_default() */
    size_t build; /* the same */

    /* The same number on every member, so that clusters on one network do not mix. By default that of
     * the program `coracle`: its status, member and transfer work with this one then. */
    uint64_t cluster;
    uint32_t id;       /* this member: any number */
    uint32_t datagram; /* the largest datagram, in bytes; CORACLE_DATAGRAM_BYTES or less */
    const uint32_t *others; /* the ids of the other members of the first start */
    size_t others_count;

    /* Spans of time, in the unit that coracle_tell_time() has. By default that is a millisecond,
     * and the heartbeat 50 of them. What is zero follows from the heartbeat. */
    uint64_t heartbeat;
    uint64_t election_min; /* at least several round trips, and several of the slowest writes */
    uint64_t election_max;
    uint64_t retransmit_min;

    uint32_t priority;   /* 0 to 100: with less, others lead rather than this member */
    uint32_t is_joining; /* not zero: waits until a cluster that exists takes it in */
    const void *address; /* what others are told as its address; at most 18 bytes, or none */
    size_t address_length;

    /* Random numbers of 64 bits. They must differ from member to member and from start to start. */
    uint64_t (*random)(void *context);
    void *random_context;

    /* The state that all members share. Each applies the same commands in the same order, and must
     * come to the same state and the same responses. */
    void *context; /* the first argument of the functions below */
    /* Applies a command. It writes a response of at most `room` bytes, which is
     * CORACLE_RESPONSE_BYTES, and returns its length. */
    size_t (*apply)(void *context, const void *command, size_t length, void *response, size_t room);
    /* Answers a client's query in the same way, with CORACLE_ANSWER_BYTES, and changes nothing. May
     * be null. */
    size_t (*query)(void *context, const void *query, size_t length, void *answer, size_t room);
    /* Writes the whole state with coracle_write(), and returns what that has returned if it is not
     * zero. The same state must give the same bytes on every member. */
    int (*snapshot)(void *context, coracle_sink *sink);
    /* Replaces the whole state by what coracle_take() gives, and returns zero. If that is not a
     * snapshot, the state must be the initial one, and the result not zero. */
    int (*restore)(void *context, coracle_source *source);

    /* Memory for two snapshots, from which a member catches up that was away for long. Without it
     * and without flash, the others take no more commands when their logs are full, until the
     * member is back. It must stay as long as the node. */
    void *snapshots;
    size_t snapshots_size;
} coracle_options;

/* Flash, or a file that is used like it. The functions return zero when it is done, and durable. A
 * node that is started with the same flash goes on as the same member. */
typedef struct coracle_flash {
    size_t size; /* set by coracle_flash_default() */

    void *context; /* the first argument of the functions below */
    int (*read)(void *context, uint32_t from, void *into, size_t length);
    /* Whole words of CORACLE_FLASH_WORD_BYTES, each once after an erase, or a second time with
     * zeros. */
    int (*write)(void *context, uint32_t at, const void *bytes, size_t length);
    /* Whole pages of CORACLE_FLASH_PAGE_BYTES, which read as 0xff then. */
    int (*erase)(void *context, uint32_t from, uint32_t length);

    /* The node uses two logs and two snapshots from `offset` on. All are whole pages. */
    uint32_t offset;
    uint32_t log_bytes;
    uint32_t snapshot_bytes;
    uint32_t reserved;

    /* Only for the start: as many bytes as a datagram has, such as the buffer of coracle_poll(). */
    void *buffer;
    size_t buffer_size;
} coracle_flash;

/* The same as CORACLE_NODE_SIZE and CORACLE_NODE_ALIGN, unless the library is newer than the
 * header. */
size_t coracle_node_size(void);
size_t coracle_node_align(void);

void coracle_options_fill(coracle_options *options, size_t size, size_t build);
void coracle_flash_fill(coracle_flash *flash, size_t size);

/* Sets the defaults. Then set at least id, others, others_count, random and apply. */
static inline void coracle_options_default(coracle_options *options) {
    coracle_options_fill(options, sizeof *options, CORACLE_BUILD);
}

/* Sets the sizes that suit the log. Then set the functions, and the buffer. */
static inline void coracle_flash_default(coracle_flash *flash) {
    coracle_flash_fill(flash, sizeof *flash);
}

/* Starts a node in `size` bytes of memory, which must stay where it is as long as the node is used.
 * A node that has ended needs no call: its memory can be used again. The options are not needed any
 * more. */
int coracle_start(void *node, size_t size, const coracle_options *options);

/* Starts a node with what its flash holds, or as a new one if that is nothing. */
int coracle_start_with_flash(void *node, size_t size, const coracle_options *options,
                             const coracle_flash *flash);

/* ---- The loop ---- */

/* Tells the time, by any clock that never goes back. Call it before coracle_receive(). */
int coracle_tell_time(coracle_node *node, uint64_t now);

/* Takes a datagram. `from` is where its sender can be answered, such as a sockaddr: at most
 * CORACLE_ADDRESS_BYTES, which come back in an event. It may be null if there are no clients, and
 * no member calls coracle_command(). A datagram that is dropped is an error that needs no
 * attention. */
int coracle_receive(coracle_node *node, const void *from, size_t from_length, const void *datagram,
                    size_t length);

enum coracle_event_kind {
    CORACLE_SEND_TO_PEER = 1,   /* send data to the member `peer`; its address, if it has told one */
    CORACLE_SEND_TO_CLIENT = 2, /* send data to the address */
    CORACLE_APPLIED = 3,        /* the command of this term and index took effect; data is its response */
    CORACLE_READS_READY = 4,    /* the reads up to `read` may look at the state now */
    CORACLE_READS_FAILED = 5,   /* the leader was lost: begin the reads up to `read` again */
    CORACLE_RESTORED = 6,       /* a snapshot has replaced the state, up to this term and index */
    CORACLE_LEFT_EPOCH = 7,     /* the cluster begins anew; nothing that was proposed before is applied */
    CORACLE_CHANGED = 8,        /* the leader, role, term or condition: see coracle_status_of() */
    CORACLE_DONE = 9,           /* the command of coracle_command() has taken effect; data is its response */
    CORACLE_FAILED = 10         /* it has not, or that is not known: `error` says which */
};

typedef struct coracle_event {
    uint32_t kind;
    uint32_t peer;
    const void *address;
    size_t address_length;
    const void *data; /* this and the address stay until the next call for this node */
    size_t length;
    uint64_t term;
    uint64_t index;
    uint64_t read;
    int32_t error;
    uint32_t reserved;
} coracle_event;

int coracle_poll_into(coracle_node *node, void *buffer, size_t size, coracle_event *event,
                      size_t event_size);

/* Gives the next thing to be done, and returns 1, or returns 0 if nothing is left. Call it until
 * then after anything else. The buffer has room for a datagram. */
static inline int coracle_poll(coracle_node *node, void *buffer, size_t size, coracle_event *event) {
    return coracle_poll_into(node, buffer, size, event, sizeof *event);
}

/* After how much time something is due, if no datagram arrives; UINT64_MAX if nothing is. */
uint64_t coracle_next_timeout(coracle_node *node);

/* ---- Commands and reads ---- */

/* What sends commands to the leader: as coracle_node, a static or memory of this size. */
typedef struct coracle_caller {
    uint64_t words[(CORACLE_CALLER_SIZE + 7) / 8];
} coracle_caller;

/* Puts a caller beside a node that was started, for coracle_command(). Its memory must stay as long
 * as the node. A command is sent again after `repeat_after`, which is longer than an answer usually
 * takes, such as 20 ms. */
int coracle_caller_start(void *caller, size_t size, coracle_node *node, uint64_t repeat_after);

/* Has a command take effect once, whichever member leads, however long that takes. CORACLE_DONE or
 * CORACLE_FAILED is its end, and until then there is no other one. It has at most
 * CORACLE_COMMAND_BYTES, less some bytes. */
int coracle_command(coracle_node *node, const void *command, size_t length);

/* Proposes a command without a caller, on the leader only. It has taken effect when CORACLE_APPLIED
 * names its term and index. Both pointers may be null. */
int coracle_propose(coracle_node *node, const void *command, size_t length, uint64_t *term,
                    uint64_t *index);

enum coracle_fate_kind {
    CORACLE_FATE_PENDING = 0, /* not known yet: a leader decides it */
    CORACLE_FATE_APPLIED = 1,
    CORACLE_FATE_LOST = 2,    /* it will never take effect: propose it again */
    CORACLE_FATE_UNKNOWN = 3  /* too long ago */
};

/* Returns what has become of a proposal, or a negative error. A leader that loses office does not
 * know it, until the next one has committed something. */
int coracle_fate(coracle_node *node, uint64_t term, uint64_t index);

/* Begins a read on any member: when CORACLE_READS_READY names it or a later one, this member's own
 * state has everything that was committed before. */
int coracle_read(coracle_node *node, uint64_t *read);

/* ---- What a node says of itself ---- */

enum coracle_role {
    CORACLE_BLANK = 0, /* it waits for the others */
    CORACLE_FOLLOWER = 1,
    CORACLE_PRE_CANDIDATE = 2,
    CORACLE_CANDIDATE = 3,
    CORACLE_LEADER = 4
};

enum coracle_condition {
    CORACLE_HAS_NOTHING = 0,
    CORACLE_CATCHING_UP = 1,
    CORACLE_READY = 2,
    CORACLE_HOPELESS = 3, /* too many members have lost their data */
    CORACLE_HALTED = 4    /* there can be no leader again; the node keeps its data */
};

typedef struct coracle_status {
    uint32_t id;
    uint32_t role;
    uint32_t condition;
    uint32_t has_leader; /* whether `leader` is known */
    uint32_t leader;
    uint32_t members; /* how many there are; more than at the start while one takes the place of another */
    uint64_t incarnation;
    uint64_t term;
    uint64_t commit;  /* the last entry that is committed */
    uint64_t applied; /* the last one that has taken effect here */
    uint64_t last;    /* the last one of the log */
    uint32_t log_used; /* bytes */
    uint32_t log_bytes;
    /* How often this leader had no room for a member that came back: build with more CORACLE_MEMBERS. */
    uint32_t turned_away;
    uint32_t reserved;
} coracle_status;

int coracle_status_into(coracle_node *node, coracle_status *status, size_t size);

static inline int coracle_status_of(coracle_node *node, coracle_status *status) {
    return coracle_status_into(node, status, sizeof *status);
}

/* Hands leadership over to a member, on the leader only: before it is switched off, for example. */
int coracle_transfer(coracle_node *node, uint32_t to);

/* ---- For the callbacks `snapshot` and `restore` ---- */

/* Writes the next bytes. Not zero: there is no room, and the callback returns that. */
int coracle_write(coracle_sink *sink, const void *bytes, size_t length);

/* Fills `into` with the next bytes. Not zero: fewer are left. */
int coracle_take(coracle_source *source, void *into, size_t length);

/* ---- Errors ---- */

enum coracle_error {
    CORACLE_ERROR_NOT_STARTED = -1,
    CORACLE_ERROR_IN_USE = -2,
    CORACLE_ERROR_ARGUMENT = -3,
    CORACLE_ERROR_NODE_MEMORY = -4,
    CORACLE_ERROR_OTHER_HEADER = -5,
    CORACLE_ERROR_OPTIONS = -6,
    CORACLE_ERROR_CALLBACK = -7,
    CORACLE_ERROR_DUPLICATE_ID = -10,
    CORACLE_ERROR_TOO_MANY_MEMBERS = -11,
    CORACLE_ERROR_HEARTBEAT = -12,
    CORACLE_ERROR_ELECTION_TIMEOUT = -13,
    CORACLE_ERROR_DATAGRAM = -14,
    CORACLE_ERROR_LOG = -15,
    CORACLE_ERROR_SETUP = -16,
    CORACLE_ERROR_SHRUNK = -17,
    CORACLE_ERROR_STORED = -18,
    CORACLE_ERROR_FLASH_FAILED = -20,
    CORACLE_ERROR_FLASH_LAYOUT = -21,
    CORACLE_ERROR_FLASH_FOREIGN = -22,
    CORACLE_ERROR_FLASH_DAMAGED = -23,
    CORACLE_ERROR_FLASH_FULL = -24,
    CORACLE_ERROR_BUFFER = -30,
    CORACLE_ERROR_DROPPED = -31,
    CORACLE_ERROR_NOT_LEADER = -40,
    CORACLE_ERROR_NOT_READY = -41,
    CORACLE_ERROR_LOG_FULL = -42,
    CORACLE_ERROR_TOO_LARGE = -43,
    CORACLE_ERROR_NO_LEADER = -44,
    CORACLE_ERROR_BUSY = -45,
    CORACLE_ERROR_NOT_KNOWN = -46,
    CORACLE_ERROR_STOPPED = -50,
    CORACLE_ERROR_BAD_SNAPSHOT = -51,
    CORACLE_ERROR_TOO_FEW_SESSIONS = -52,
    CORACLE_ERROR_FAULT = -53
};

/* An error in English. */
const char *coracle_error_text(int error);

/* These do not compile if the header is not the library's own. */
typedef char coracle_options_fit[sizeof(coracle_options) == CORACLE_OPTIONS_SIZE ? 1 : -1];
typedef char coracle_flash_fits[sizeof(coracle_flash) == CORACLE_FLASH_SIZE ? 1 : -1];
typedef char coracle_event_fits[sizeof(coracle_event) == CORACLE_EVENT_SIZE ? 1 : -1];
typedef char coracle_status_fits[sizeof(coracle_status) == CORACLE_STATUS_SIZE ? 1 : -1];

#ifdef __cplusplus
}
#endif

#endif
