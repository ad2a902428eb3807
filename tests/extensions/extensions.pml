/* Lending, witnesses, joint membership and restarts without a disk. README.md explains the
   abstractions, and `check` sets the parameters and runs it.

   N            the number of incarnations. A set of them is a bit mask
   FOUNDERS     the first voters
   FIRST        the voters after a change, or 0
   SECOND       those after another change, which may precede, follow or compete with it, or 0
   WITNESSES    the incarnations without a log
   TWINS        incarnations of one id: a node before and after it has lost its data
   ENTRIES      the capacity of a log, at most 7
   TERMS        the most terms of which entries exist at one time, at most 6
   COMMANDS     whether leaders append commands
   RECRUITED    whether the run starts with the newcomers listed as recruits
   MISTAKE      the planted mistake, or `none`
   TRACE        whether to print each state, and leave the nodes in place */

mtype = {
    none,
    second_vote, vote_for_any_log, late_acknowledgement, earlier_term_counted,
    own_term_lent, early_loan, older_log_lent, loan_committed, voters_before_loan,
    witness_second_vote, witness_vote_for_any_log, witness_ignores_index, witness_goes_back,
    witness_late_acknowledgement, witness_stale_index, witness_takes_earlier_term,
    no_joint, new_half_only, old_half_only, joint_left_early, committed_voters,
    leader_counts_itself, non_voters_counted, non_voter_campaigns, no_recruit,
    all_copies_after_change, change_before_commit, change_before_own_entry,
    same_incarnation, witness_same_incarnation, votes_by_id, progress_by_id, vote_inherited
}
#define planted(mistake) (MISTAKE == mistake)

/* Prints an event the first time that the search reaches it, without adding to the state. */
#define note(event, condition) \
    if \
    :: (condition) -> \
        c_code { static int is_noted; if (!is_noted) puts("reached " #event); is_noted = 1; } \
    :: else \
    fi

/* Sets of nodes. */
#define only(n) (1 << (n))
#define has(set, n) (((set) >> (n)) & 1)
#define size(set) (has(set, 0) + has(set, 1) + has(set, 2) + has(set, 3) + has(set, 4))
#define is_witness(n) has(WITNESSES, n)
#define reaches(n, peer) ((n) != (peer) && !(has(TWINS, n) && has(TWINS, peer)))
#define by_id(set) (((set) & TWINS) -> (set) | TWINS : (set))

/* A configuration names two lists of voters, and is joint if they differ. List 0 is the founders,
   and list 1 the same voters with recruits beside them. */
#define configuration(old, new) ((old) * 4 + (new))
#define old_list(c) ((c) >> 2)
#define new_list(c) ((c) & 3)
#define is_joint(c) (old_list(c) != new_list(c))
#define list(i) ((i) < 2 -> FOUNDERS : ((i) == 2 -> FIRST : SECOND))
#define voters(c) (list(old_list(c)) | list(new_list(c)))
#define counted(set, half) (planted(non_voters_counted) -> (set) : (set) & (half))
#define is_majority(set, half) (2 * size(counted(set, half)) > size(half))

/* An entry is its term and the configuration in force from it on. Zero is no entry. */
#define term_of(e) ((e) >> 4)
#define configuration_of(e) ((e) & 15)
#define entry(n, index) log[(n) * ENTRIES + (index) - 1]
#define lacks(n, from, index) (entry(n, index) != entry(from, index))

/* Entry ids compare as numbers. */
#define id(t, index) ((t) * 8 + (index))
#define id_term(i) ((i) >> 3)
#define id_index(i) ((i) & 7)

/* Two further logs belong to no node: all that was ever committed, and, for the mistakes that
   break the order of terms, the log that the node `laggard` had at some earlier time. */
#define COMMITTED N
#define EARLIER (N + 1)
#define LOGS (N + 2)
#define NOBODY 7
#define commit id_index(last[COMMITTED])

byte log[LOGS * ENTRIES];
byte last[LOGS];    /* The id of the last entry. A witness has only this. */
byte current[LOGS]; /* The configuration of the last entry. */
byte may_campaign;
byte term = 1;

/* The term's candidates. Only the first goes on to lead: the other order is another run. */
byte candidate[2] = NOBODY;
byte best[2];       /* The newest log with which it has requested votes. */
byte granted[2];    /* The nodes that could have voted for it. */
byte basis[2];      /* The configuration by which it counts them. */
bool is_elected;
bool can_win;
byte inherited;     /* How many entries the leader had when it won. */
#define leader candidate[0]
#define length id_index(last[leader])
#define has_own_entry (id_term(last[leader]) == term)

/* These stay constant without a mistake. */
byte laggard = NOBODY;
bool inherits[2];
bool has_lost_data;

/* The chosen step, and scratch space. */
#define FORM 0
#define CAMPAIGN 1
#define BORROW 2
#define WIN 3
#define APPEND 4
#define REPLICATE 5
#define SHOW 6
#define END_TERM 7
#define LAG 8
#define LOSE_DATA 9
hidden byte step, who, what, i, k, n, x, set, other, is_quorum, is_first_quorum, could_win;
/* Named, because spin reports a failed assertion by its text. */
hidden byte two_leaders, committed_entry_lost;

/* Quorums::has_quorum */
inline count(c, nodes) {
    is_quorum = ((is_majority(nodes, list(new_list(c))) || planted(old_half_only))
        && (is_majority(nodes, list(old_list(c))) || planted(new_half_only)))
}

/* Raft::follow_configuration and Raft::may_campaign. A node need not know what is committed, so
   the configuration before its latest one always entitles it to campaign. */
inline follow_configuration(node) {
    k = id_index(last[node]);
    current[node] = (k -> configuration_of(entry(node, k)) : 0);
    do
    :: k > 0 && configuration_of(entry(node, k)) == current[node] -> k--
    :: else -> break
    od;
    set = voters(current[node]) | (k -> voters(configuration_of(entry(node, k))) : 0);
    if
    :: node < N && last[node] && (has(set, node) || planted(non_voter_campaigns)) ->
        may_campaign = may_campaign | only(node)
    :: else -> may_campaign = may_campaign & ~only(node)
    fi
}

/* Log::extend, by the first entry that `to` lacks. A longer run is a series of such steps. */
inline take_entry(to, from) {
    k = 1;
    do
    :: lacks(to, from, k) -> break
    :: else -> k++
    od;
    entry(to, k) = entry(from, k);
    last[to] = id(term_of(entry(to, k)), k);
    for (i : k + 1 .. ENTRIES) { entry(to, i) = 0 };
    follow_configuration(to)
}

inline commit_up_to(node, index) {
    for (i : 1 .. index) { entry(COMMITTED, i) = entry(node, i) };
    last[COMMITTED] = id(term_of(entry(node, index)), index);
    current[COMMITTED] = configuration_of(entry(node, index));
    k = configuration_of(entry(node, index - 1));
    note(changed, is_joint(k) && !is_joint(current[COMMITTED]));
    note(changed_twice, is_joint(k) && !is_joint(current[COMMITTED]) && old_list(k) > 1)
}

inline withdraw(c) {
    candidate[c] = NOBODY; best[c] = 0; granted[c] = 0; basis[c] = 0; inherits[c] = false
}

/* ---- Elections ---- */

/* Raft::on_vote and Witness::on_vote */
#define would_vote(voter, request) ((request) >= last[voter] \
    || planted(vote_for_any_log) && !is_witness(voter) \
    || planted(witness_vote_for_any_log) && is_witness(voter) \
    || planted(witness_ignores_index) && is_witness(voter) \
        && id_term(request) == id_term(last[voter]) \
    || !planted(early_loan) && voter == laggard && (request) >= last[EARLIER])

#define votes(c, nodes) \
    (planted(votes_by_id) || inherits[c] -> by_id(granted[c] & (nodes)) : granted[c] & (nodes))
#define DOUBLE_VOTERS \
    (planted(second_vote) -> ~WITNESSES : (planted(witness_second_vote) -> WITNESSES : 0))

inline collect_votes(c) {
    x = candidate[c];
    best[c] = (last[x] > best[c] -> last[x] : best[c]);
    if
    :: planted(voters_before_loan) && granted[c] -> skip
    :: planted(committed_voters) -> basis[c] = configuration_of(entry(x, 1))
    :: else -> basis[c] = current[x]
    fi;
    for (n : 0 .. N - 1) {
        granted[c] = granted[c] | ((n == x || reaches(x, n) && would_vote(n, best[c])) << n)
    };
    skip
}

/* Election safety: however the voters divide, at most one candidate has a quorum. */
inline check_one_leader() {
    for (x : 0 .. only(N) - 1) {
        if
        :: has(x, candidate[0]) && !has(x, candidate[1]) ->
            set = votes(0, x);
            count(basis[0], set);
            is_first_quorum = is_quorum;
            set = votes(1, (~x | DOUBLE_VOTERS) & ~only(candidate[0]));
            count(basis[1], set);
            two_leaders = is_first_quorum && is_quorum;
            assert(!two_leaders)
        :: else
        fi
    };
    skip
}

/* What the first candidate's quorum depends on. `other` has its voters before a loan. */
#define is_by_loan (step == BORROW && what == 0 && !could_win)
inline note_quorum() {
    note(loan_elects, is_by_loan);
    note(lent_voters_elect, is_by_loan && other != voters(basis[0]));
    note(joint_elects, is_joint(basis[0]));
    count(basis[0], set & ~WITNESSES);
    note(witness_elects, !is_quorum);
    note(witness_elects_after_loan, !is_quorum && is_by_loan);
    note(witness_elects_in_joint, !is_quorum && is_joint(basis[0]));
    count(basis[0], set & FOUNDERS);
    note(newcomer_elects, !is_quorum);
    note(newcomer_elects_after_loan, !is_quorum && is_by_loan)
}

/* Raft::count_votes */
inline hold_election() {
    could_win = can_win;
    can_win = false;
    if
    :: candidate[0] != NOBODY && !is_elected ->
        collect_votes(0);
        set = votes(0, ~only(candidate[1]));
        count(basis[0], set);
        can_win = is_quorum && has(may_campaign, candidate[0]);
        if
        :: can_win -> note_quorum()
        :: else
        fi
    :: else
    fi;
    if
    :: candidate[1] != NOBODY ->
        collect_votes(1);
        set = votes(1, ~only(candidate[0]));
        count(basis[1], set);
        if
        :: is_quorum && has(may_campaign, candidate[1]) && (can_win || is_elected) ->
            check_one_leader()
        :: else
        fi
    :: else
    fi
}

/* Leader completeness. Whatever is committed by now was committed in an earlier term. */
inline win() {
    inherited = length;
    committed_entry_lost = lacks(leader, COMMITTED, commit);
    assert(!committed_entry_lost);
    is_elected = true;
    best[0] = 0
}

/* ---- Lending ---- */

/* Raft::on_ask and Raft::write_lend. Between the two, the lender may have taken entries from the
   winner, so the winner's entries of earlier terms can be lent whichever log is newer. */
#define is_lender(c, node) (last[node] && !is_witness(node) \
    && (node == EARLIER -> planted(early_loan) : reaches(candidate[c], node)))
#define has_newer_log(c, node) (last[node] > last[candidate[c]] || planted(older_log_lent))
#define lends_all(c, node) (has_newer_log(c, node) \
    && (id_term(last[node]) < term || planted(own_term_lent)) \
    && lacks(candidate[c], node, id_index(last[node])))
#define relays_winner(c, node) \
    (is_elected && node == leader && lacks(candidate[c], node, inherited))
#define may_borrow(c, node) (candidate[c] != NOBODY && (c == 1 || !is_elected) \
    && is_lender(c, node) && (lends_all(c, node) || relays_winner(c, node)))

/* Raft::borrow */
inline borrow(c, lender) {
    x = candidate[c];
    other = voters(current[x]);
    n = 0; /* How many committed entries it holds. */
    for (i : 1 .. commit) { n = n + !lacks(x, COMMITTED, i) };
    take_entry(x, lender);
    note(loan_overwrites_committed, n && lacks(x, COMMITTED, n));
    note(loser_borrows, is_elected);
    inherits[c] = inherits[c] || planted(vote_inherited) && (other & ~voters(current[x]) & TWINS);
    if
    :: planted(loan_committed) && id_index(last[x]) > commit ->
        n = id_index(last[x]);
        commit_up_to(x, n)
    :: else
    fi
}

/* ---- Leading ---- */

#define has_room (is_elected && length < ENTRIES && term <= TERMS)
#define is_settled (current[COMMITTED] == current[leader])
#define has_committed_own (id_term(last[COMMITTED]) == term)

/* Raft::change */
#define may_change (has_room && has_own_entry && !is_joint(current[leader]) \
    && (has_committed_own || planted(change_before_own_entry)) \
    && (is_settled || planted(change_before_commit)))
#define may_recruit (may_change && current[leader] == 0 && ((FIRST | SECOND) & ~FOUNDERS))
#define may_move_to(l) (may_change && list(l) && new_list(current[leader]) != l \
    && (current[leader] != 0 || !(list(l) & ~FOUNDERS) || planted(no_recruit)))
#define move_to(l) configuration((planted(no_joint) -> l : new_list(current[leader])), l)

/* Raft::advance_configuration */
#define may_leave_joint (has_room && has_own_entry && is_joint(current[leader]) \
    && (has_committed_own || planted(change_before_own_entry)) \
    && (is_settled || planted(joint_left_early)))
#define after_joint configuration(new_list(current[leader]), new_list(current[leader]))

inline append(c) {
    k = length + 1;
    entry(leader, k) = term * 16 + c;
    last[leader] = id(term, k);
    follow_configuration(leader)
}

/* Raft::end_for: a node without a vote gets only committed entries. */
#define end_for(node) (has(voters(current[leader]), node) -> length : commit)
#define may_replicate(node) \
    (is_elected && reaches(leader, node) && !is_witness(node) && lacks(node, leader, end_for(node)))

/* Witness::on_append. The leader may show any of its entries. One step shows the first that the
   witness would record, and later steps reach the others. */
#define first_shown (planted(witness_takes_earlier_term) -> 1 : inherited + 1)
#define shown(index) id(term_of(entry(leader, index)), index)
#define may_show(node) (is_elected && is_witness(node) && has(voters(current[leader]), node) \
    && length >= first_shown && (last[leader] > last[node] || planted(witness_goes_back)))

inline show_entry(node) {
    k = first_shown;
    do
    :: k <= length && shown(k) <= last[node] -> k++
    :: else -> break
    od;
    k = (k > length -> first_shown : k);
    last[node] = shown(k)
}

/* What a heartbeat would be answered with now. */
#define witness_matches(node, index) (id_index(last[node]) >= index \
    && (id_term(last[node]) == term || planted(witness_stale_index) \
        || planted(witness_takes_earlier_term) && last[node] == shown(index)))
#define matches(node, index) (node == leader || reaches(leader, node) \
    && (is_witness(node) -> witness_matches(node, index) : !lacks(node, leader, index)))

/* Raft::maybe_commit */
#define may_count_all_copies (!has_own_entry \
    && (current[leader] == 0 || planted(all_copies_after_change) && !is_joint(current[leader])))

inline maybe_commit() {
    other = voters(current[leader]);
    for (x : commit + 1 .. length) {
        set = 0;
        for (n : 0 .. N - 1) { set = set | (matches(n, x) << n) };
        set = (planted(progress_by_id) -> by_id(set) : set);
        /* The mistake counts a removed leader in place of one voter that lacks the entry. */
        k = other & ~set;
        set = set | (planted(leader_counts_itself) && !has(other, leader) -> k & -k : 0);
        count(current[leader], set);
        if
        :: is_quorum && (x > inherited || planted(earlier_term_counted)) ->
            count(current[leader], set & ~WITNESSES);
            note(witness_commits, !is_quorum);
            note(witness_commits_in_joint, !is_quorum && is_joint(current[leader]));
            commit_up_to(leader, x)
        :: else ->
            if
            :: may_count_all_copies && size(set & other) >= size(other & ~WITNESSES) ->
                note(all_copies_commit, true);
                commit_up_to(leader, x)
            :: else
            fi
        fi
    };
    skip
}

/* ---- Canonical states ---- */

/* Only the order of terms matters, so those of which nothing is left are numbered away. */
inline renumber_terms() {
    set = 0;
    for (i : 0 .. LOGS * ENTRIES - 1) { set = set | only(term_of(log[i])) };
    for (n : 0 .. LOGS - 1) { set = set | only(id_term(last[n])) };
    x = term;
    term++;
    do
    :: x > 0 && !has(set, x) ->
        for (i : 0 .. LOGS * ENTRIES - 1) { log[i] = log[i] - (term_of(log[i]) > x -> 16 : 0) };
        for (n : 0 .. LOGS - 1) { last[n] = last[n] - (id_term(last[n]) > x -> 8 : 0) };
        term--;
        x--
    :: x > 0 && has(set, x) -> x--
    :: else -> break
    od;
    skip
}

/* Neighbours that no parameter tells apart are sorted by their logs. */
#define differ(nodes) ((nodes) ^ ((nodes) >> 1))
#define UNLIKE_NEXT \
    (differ(FOUNDERS) | differ(FIRST) | differ(SECOND) | differ(WITNESSES) | differ(TWINS))
#define rank(node) (last[node] * 4 + (candidate[0] == node) * 2 + (candidate[1] == node))
#define swapped(node) (node == n -> n + 1 : (node == n + 1 -> n : node))
#define swapped_set(nodes) (has(differ(nodes), n) -> (nodes) ^ (3 << n) : (nodes))

inline swap(a, b) { x = a; a = b; b = x }

inline sort_nodes() {
    n = 0;
    do
    :: n == N - 1 -> break
    :: else ->
        if
        :: !has(UNLIKE_NEXT, n) && rank(n) < rank(n + 1) ->
            for (i : 1 .. ENTRIES) { swap(entry(n, i), entry(n + 1, i)) };
            swap(last[n], last[n + 1]);
            swap(current[n], current[n + 1]);
            may_campaign = swapped_set(may_campaign);
            laggard = swapped(laggard);
            for (i : 0 .. 1) {
                candidate[i] = swapped(candidate[i]);
                granted[i] = swapped_set(granted[i])
            };
            n = 0
        :: else -> n++
        fi
    od;
    skip
}

/* ---- The run ---- */

inline print_logs() {
    printf("logs");
    for (n : 0 .. COMMITTED) {
        printf(" | %d", last[n]);
        for (i : 1 .. ENTRIES) { printf(" %d", entry(n, i)) }
    };
    printf("\n")
}

inline take_step() {
#if TRACE
    printf("step %d %d %d\n", step, (step == BORROW -> candidate[what] : leader), who);
#endif
    if
    :: step == CAMPAIGN -> candidate[(candidate[0] != NOBODY)] = who
    :: step == BORROW -> borrow(what, who)
    :: step == WIN -> win()
    :: step == APPEND -> append(what)
    :: step == REPLICATE ->
        take_entry(who, leader);
        if
        :: who == candidate[1] -> withdraw(1)
        :: else
        fi
    :: step == SHOW -> show_entry(who)
    :: step == END_TERM ->
        withdraw(0);
        withdraw(1);
        is_elected = false;
        inherited = 0;
        renumber_terms()
    :: step == LAG ->
        laggard = who;
        last[EARLIER] = last[who];
        for (i : 1 .. ENTRIES) { entry(EARLIER, i) = entry(who, i) }
    :: step == LOSE_DATA ->
        has_lost_data = true;
        last[who] = 0;
        for (i : 1 .. ENTRIES) { entry(who, i) = 0 };
        follow_configuration(who)
    fi;
    hold_election();
    if
    :: is_elected ->
        maybe_commit();
        if
        :: candidate[1] == NOBODY -> granted[0] = 0; basis[0] = 0
        :: else
        fi
    :: else
    fi;
#if TRACE
    print_logs()
#else
    sort_nodes()
#endif
}

/* Raft::form: a founder leads term 1, and all founders have its first entry. */
inline form() {
    for (n : 0 .. COMMITTED) {
        if
        :: n == COMMITTED || has(FOUNDERS & ~WITNESSES, n) ->
            entry(n, 1) = 16 + configuration(RECRUITED, RECRUITED);
            last[n] = id(1, 1);
            follow_configuration(n)
        :: else
        fi
    };
    leader = who;
    is_elected = true;
#if TRACE
    printf("step %d %d %d\n", FORM, leader, leader);
    print_logs()
#endif
}

#define may_start(node) (!is_elected && candidate[1] == NOBODY && candidate[0] != node \
    && has(may_campaign, node))
#define may_lag(node) (laggard == NOBODY && is_elected && node != leader && (is_witness(node) \
    -> planted(witness_late_acknowledgement) : planted(early_loan) || planted(late_acknowledgement)))
#define may_lose_data(node) (!has_lost_data && candidate[0] == NOBODY && has(TWINS, node) \
    && (is_witness(node) -> planted(witness_same_incarnation) : planted(same_incarnation)))

#define choice(guard, kind, node, detail) :: d_step { guard; step = kind; who = node; what = detail }
#define choices_of(node) \
    choice(node < N && may_start(node), CAMPAIGN, node, 0) \
    choice(node < N && may_borrow(0, node), BORROW, node, 0) \
    choice(node < N && may_borrow(1, node), BORROW, node, 1) \
    choice(node < N && may_replicate(node), REPLICATE, node, 0) \
    choice(node < N && may_show(node), SHOW, node, 0) \
    choice(node < N && may_lag(node), LAG, node, 0) \
    choice(node < N && may_lose_data(node), LOSE_DATA, node, 0)
#define founder(node) choice(has(FOUNDERS & ~WITNESSES, node), FORM, node, 0)

active proctype cluster() {
    atomic {
        if founder(0) founder(1) founder(2) founder(3) founder(4) fi;
        d_step { form() }
    };
    do
    :: atomic {
        if
        choice(candidate[0] != NOBODY, END_TERM, 0, 0)
        choice(can_win, WIN, leader, 0)
        choice(has_room && (!has_own_entry || COMMANDS), APPEND, leader, current[leader])
        choice(may_recruit, APPEND, leader, configuration(1, 1))
        choice(may_move_to(2), APPEND, leader, move_to(2))
        choice(may_move_to(3), APPEND, leader, move_to(3))
        choice(may_leave_joint, APPEND, leader, after_joint)
        choice(may_borrow(0, EARLIER), BORROW, EARLIER, 0)
        choices_of(0) choices_of(1) choices_of(2) choices_of(3) choices_of(4)
        fi;
        d_step { take_step() }
    }
    od
}
