-------------------------------- MODULE Hold --------------------------------
(* Held connections (D14, ORDER-2): one client sends writes through one member, while leaders change.

   The model has no clock, because the member may close the connection at any time. A leader that holds its own clients
   behaves like a follower whose link has no delay. A write is its xid, and a transaction also has the epoch that
   proposed it.

   Zab is given: a new leader's history has all committed transactions and any part of the proposals after them. It is
   committed when that leader begins to serve, and only the newest leader can commit. *)
EXTENDS Integers, Sequences, Coverage

CONSTANTS
    Writes, \* The number of writes that the client sends.
    Epochs, \* The number of leaders.
    Faults  \* The mutants.

VARIABLES
    history,     \* For each epoch so far, the log of its leader.
    established, \* The last epoch whose leader began to serve.
    committed,   \* The committed history.
    yielding,    \* The epochs whose leaders are handing over.
    forwarded,   \* The requests on the member's link to its leader.
    stray,       \* The requests on its previous link, each with the epoch of that link.
    state,       \* "serving", "holding" or "closed".
    epoch,       \* The epoch in which the member serves, or served last.
    source,      \* The epoch from whose leader the member gets transactions, or 0.
    log,         \* The member's log.
    applied,     \* How much of it the tree has.
    requests,    \* The unanswered requests, and whether each was sent to a leader.
    results,     \* The replies that wait for the end of the hold: each request, with its transaction's place in the log.
    sent,        \* The number of writes that the client has sent.
    replies      \* The transactions for which the client has a reply.

zab == <<history, established, committed, yielding>>
links == <<forwarded, stray>>
role == <<state, epoch, source>>
data == <<log, applied>>
client == <<sent, replies>>

Newest == Len(history)
Take(sequence, count) == SubSeq(sequence, 1, count)
IsPrefix(short, long) == Len(short) <= Len(long) /\ short = Take(long, Len(short))
Map(sequence, Function(_)) == [i \in DOMAIN sequence |-> Function(sequence[i])]
Xids(sequence) == Map(sequence, LAMBDA item : item.xid)

\* The number of transactions that two logs share.
Shared(one, other) == CHOOSE count \in 0..Len(one) :
    /\ IsPrefix(Take(one, count), other)
    /\ count = Len(one) \/ ~IsPrefix(Take(one, count + 1), other)

Init ==
    /\ history = << <<>> >> /\ established = 1 /\ committed = <<>> /\ yielding = {}
    /\ forwarded = <<>> /\ stray = <<>>
    /\ state = "serving" /\ epoch = 1 /\ source = 1
    /\ log = <<>> /\ applied = 0
    /\ requests = <<>> /\ results = <<>>
    /\ sent = 0 /\ replies = <<>>

-----------------------------------------------------------------------------
(* The leaders. *)

\* A leader that has been replaced still proposes. One that is handing over drops the request.
Offer(e, xid) ==
    history' = IF e \in yielding THEN history ELSE [history EXCEPT ![e] = Append(@, [epoch |-> e, xid |-> xid])]

\* Rust: Step::packets_from_learner, Step::propose_forwarded
Propose ==
    /\ forwarded # <<>>
    /\ Offer(epoch, Head(forwarded))
    /\ forwarded' = Tail(forwarded)
    /\ UNCHANGED <<established, committed, yielding, stray, role, data, requests, results, client>>

\* A request of a link that the member has closed can still arrive, even after the member has joined again.
\* Rust: Step::packets_from_learner, Step::propose_forwarded
ProposeStray ==
    /\ stray # <<>>
    /\ Offer(Head(stray).epoch, Head(stray).xid)
    /\ stray' = Tail(stray)
    /\ UNCHANGED <<established, committed, yielding, forwarded, role, data, requests, results, client>>

\* Rust: Step::hand_over
Yield ==
    /\ established = Newest /\ Newest < Epochs
    /\ yielding' = yielding \cup {Newest}
    /\ UNCHANGED <<history, established, committed, links, role, data, requests, results, client>>

\* Given: Zab commits the next proposal.
Commit ==
    /\ established = Newest /\ Len(committed) < Len(history[Newest])
    /\ committed' = Take(history[Newest], Len(committed) + 1)
    /\ UNCHANGED <<history, established, yielding, links, role, data, requests, results, client>>

\* Given: Zab elects a leader. Its log may come from any epoch since the last one that served.
Elect ==
    /\ Newest < Epochs
    /\ \E e \in established..Newest : \E count \in Len(committed)..Len(history[e]) :
           history' = Append(history, Take(history[e], count))
    /\ UNCHANGED <<established, committed, yielding, links, role, data, requests, results, client>>

\* Given: a quorum has the new leader's history.
Establish ==
    /\ established < Newest
    /\ established' = Newest
    /\ committed' = history[Newest]
    /\ UNCHANGED <<history, yielding, links, role, data, requests, results, client>>

-----------------------------------------------------------------------------
(* The member. *)

\* Rust: Learning::forward, Clients::hold_requests
Submit ==
    /\ state # "closed" /\ sent < Writes
    /\ sent' = sent + 1
    /\ requests' = Append(requests, [xid |-> sent + 1, isSent |-> state = "serving"])
    /\ forwarded' = IF state = "serving" THEN Append(forwarded, sent + 1) ELSE forwarded
    /\ UNCHANGED <<zab, stray, role, data, results, replies>>

\* Given: the member logs the next transaction of its leader.
Log ==
    /\ source > 0 /\ Len(log) < Len(history[source])
    /\ log' = Take(history[source], Len(log) + 1)
    /\ UNCHANGED <<zab, links, role, applied, requests, results, client>>

Answers(transaction) == requests # <<>> /\ Head(requests) = [xid |-> transaction.xid, isSent |-> TRUE]

\* Rust: Step::apply_batch, Forwarding::match_requester
Apply ==
    /\ state = "serving" /\ applied < Shared(log, committed)
    /\ applied' = applied + 1
    /\ IF Answers(log[applied'])
       THEN requests' = Tail(requests) /\ replies' = Append(replies, log[applied'])
       ELSE UNCHANGED <<requests, replies>>
    /\ UNCHANGED <<zab, links, role, log, results, sent>>

\* The member loses its leader, or a synchronization fails.
\* Rust: Step::step_down, Clients::begin_hold
Leave ==
    /\ source > 0
    /\ state' = "holding" /\ source' = 0
    /\ stray' = IF forwarded = <<>> THEN stray ELSE Map(forwarded, LAMBDA xid : [epoch |-> epoch, xid |-> xid])
    /\ forwarded' = <<>>
    /\ UNCHANGED <<zab, epoch, data, requests, results, client>>

\* During a hold, the member also applies transactions that may not be committed.
\* Rust: Step::apply_held, HeldClients::take_answered, Clients::keep_results
ApplyHeld ==
    /\ state = "holding" /\ applied < Len(log)
    /\ applied' = applied + 1
    /\ CASE ~Answers(log[applied']) \/ "HeldWriteRepeated" \in Faults -> UNCHANGED <<requests, results, replies>>
         [] "UncommittedResultsDelivered" \in Faults ->
                requests' = Tail(requests) /\ replies' = Append(replies, log[applied']) /\ UNCHANGED results
         [] OTHER ->
                requests' = Tail(requests) /\ results' = Append(results, applied') /\ UNCHANGED replies
    /\ UNCHANGED <<zab, links, role, log, sent>>

\* The member begins to synchronize. The requests whose transactions a TRUNC removes wait again.
\* Rust: Clients::truncate_held, HeldClients::truncate
Connect(e) ==
    /\ state = "holding" /\ source = 0 /\ e \in epoch..Newest
    /\ Shared(log, history[e]) >= Shared(log, committed)
    /\ source' = e
    /\ LET count == Shared(log, history[e])
           undone == SelectSeq(results, LAMBDA place : place > count)
       IN  /\ log' = Take(log, count)
           /\ applied' = IF applied < count THEN applied ELSE count
           /\ results' = Take(results, Len(results) - Len(undone))
           /\ requests' = Map(undone, LAMBDA place : [xid |-> log[place].xid, isSent |-> TRUE]) \o requests
    /\ UNCHANGED <<zab, links, state, epoch, client>>

\* Zab lets a member serve when it has applied all of the earlier epochs, and nothing that is not committed.
IsSynchronized ==
    /\ state = "holding" /\ source \in 1..established
    /\ IsPrefix(Take(log, applied), committed)
    /\ \A place \in DOMAIN history[source] : history[source][place].epoch < source => place <= applied

MayBeInFlight ==
    /\ source = epoch /\ "SameEpochResubmits" \notin Faults
    /\ \E i \in DOMAIN requests : requests[i].isSent

\* Rust: Step::serve, Clients::end_hold, HeldClients::release
Release ==
    /\ IsSynchronized
    /\ replies' = replies \o Map(results, LAMBDA place : log[place])
    /\ results' = <<>>
    /\ epoch' = source
    /\ IF MayBeInFlight
       THEN state' = "closed" /\ source' = 0 /\ requests' = <<>> /\ UNCHANGED forwarded
       ELSE /\ state' = "serving" /\ UNCHANGED source
            /\ requests' = Map(requests, LAMBDA request : [request EXCEPT !.isSent = TRUE])
            /\ forwarded' = Xids(requests)
    /\ UNCHANGED <<zab, stray, data, sent>>

\* Rust: Clients::close_overdue_held, Clients::give_up_hold
GiveUp ==
    /\ state = "holding"
    /\ state' = "closed" /\ source' = 0
    /\ requests' = <<>> /\ results' = <<>>
    /\ log' = <<>> /\ applied' = 0
    /\ UNCHANGED <<zab, links, epoch, client>>

Next ==
    \/ Propose \/ ProposeStray \/ Yield \/ Commit \/ Elect \/ Establish
    \/ Submit \/ Log \/ Apply \/ Leave \/ ApplyHeld \/ Release \/ GiveUp
    \/ \E e \in 1..Epochs : Connect(e)

\* Only a mutant can make a log longer.
Bounds == \A e \in DOMAIN history : Len(history[e]) <= Writes + 1

-----------------------------------------------------------------------------
AtMostOnceAndInOrder == \A place \in DOMAIN committed : committed[place].xid = place

RepliesAreCommitted == IsPrefix(replies, committed)

\* Under a leader that takes writes, every write of an open connection is answered, proposed or on its way.
NoWriteIsForgotten ==
    state = "serving" /\ epoch \notin yielding =>
        /\ Xids(replies) \o Xids(requests) = [xid \in 1..sent |-> xid]
        /\ Len(history[epoch]) + Len(forwarded) >= sent

Goals == Note([
    answered_from_the_new_history |-> IsSynchronized /\ source > epoch /\ results # <<>>,
    one_answered_and_one_resubmitted |-> IsSynchronized /\ source > epoch /\ results # <<>> /\ requests # <<>>,
    result_must_be_truncated |-> results # <<>> /\ ~IsPrefix(Take(log, applied), history[Newest]),
    closed_in_the_same_epoch |-> IsSynchronized /\ MayBeInFlight,
    stray_copy_of_a_resubmitted_write |-> stray # <<>> /\ forwarded # <<>> /\ Head(stray).xid = Head(forwarded),
    dropped_by_a_hand_over |-> state = "serving" /\ Len(history[epoch]) + Len(forwarded) < sent,
    all_answered_in_the_last_epoch |-> Len(replies) = Writes /\ replies[Writes].epoch = Epochs])
=============================================================================
