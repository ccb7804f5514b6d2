------------------------------- MODULE Leases -------------------------------
(* Session leases across leader changes (LEASE-1): one session, one connection, its member, and a series of leaders.

   Time passes in ticks, and every timer is an age on the clock of its host. No step has to happen by any time, so every
   process can pause and every message can be late. Any member can leave its role at any time. That covers the early
   election, the hand-over, syncLimit and a broken link alike.

   Zab is given: a new leader serves only after a quorum has left the epoch before, and only the newest leader can
   commit. An expiry counts as visible as soon as that leader proposes it. *)
EXTENDS Integers, Sequences, Coverage

CONSTANTS
    Timeout,      \* The session timeout.
    AnswerAge,    \* ANSWER_PERCENT of it.
    CloseAge,     \* CLOSE_PERCENT of it.
    ReadTimeout,  \* Two thirds of it: the silence after which a client gives up, or a member releases its session.
    PingInterval, \* One third of it.
    Latency,      \* The longest time that a reply or a close takes to reach the client.
    Drift,        \* How often in a behaviour one clock may lose or gain a tick.
    Epochs,       \* The number of leaders.
    InFlight,     \* The number of unanswered packets on the quorum link.
    FirstRoles,   \* The roles in which the member may begin.
    IsPair,       \* The member and its leader are a quorum. Otherwise it observes, or there are five voters.
    Pauses,       \* If FALSE, the member neither pauses nor crashes, so its timers fire on time.
    Parts,        \* The optional parts of the protocol: "resume", "express" and "record".
    Faults        \* The removed assumptions and the mutants.

VARIABLES
    leader,   \* For each epoch, the state of its leader.
    newest,   \* The epoch of the last leader that began to serve.
    expired,  \* The epoch in which the session expired, or 0.
    member,   \* The member's role and epoch, and the ages of its newest proof and express proof.
    lease,    \* The state of the connection, and the ages of the proofs that limit its answers and its life.
    heard,    \* The age of the client's last packet at the member.
    trust,    \* For how many more ticks the client may count as connected.
    up, down, \* The quorum link.
    express,  \* The express heartbeat or its answer, on the election port.
    drifted

link == <<up, down, express>>
client == <<heard, trust>>
ensemble == <<leader, newest, expired>>

Min(a, b) == IF a < b THEN a ELSE b
Max(a, b) == IF a > b THEN a ELSE b

\* An older proof has no effect, so this age also stands for no proof.
Stale == CloseAge
\* The value of `trust` until the client has the answer to its handshake.
Waiting == -1
NoExpress == [kind |-> "none", age |-> 0]
NoLease(state) == [state |-> state, answer |-> Stale, close |-> Stale]

(* `idle` is the age of the session's last touch or, while it is claimed, of the claimant's last packet. `confirmed` is the age
   of the last round of pings that a quorum has answered. A leader that has stepped down keeps only the session's `silence`. *)
Absent == [serves |-> FALSE, linked |-> FALSE, claimed |-> FALSE, touched |-> TRUE,
           idle |-> Timeout, confirmed |-> Timeout, silence |-> 0]
\* The age of a new round. It stays constant where nothing depends on it, which saves states.
NewRound == IF IsPair /\ "record" \notin Parts THEN Timeout ELSE 0
Elected == [Absent EXCEPT !.serves = TRUE, !.touched = "record" \notin Parts, !.idle = 0, !.confirmed = NewRound]

IsOpen == lease.state \in {"unclaimed", "claimed", "covered", "refused", "silent"}
Leads(e) == member.role = "leader" /\ member.epoch = e
IsAlive(e) == expired = 0 \/ e < expired
HasRoom == Len(up) + Len(down) < InFlight

Touch(state, age) == [state EXCEPT !.idle = Min(@, age), !.touched = TRUE]
Renew(state) == IF state.claimed THEN Touch(state, 0) ELSE state

\* The age from which a leader counts the timeout. Its own client touches the session directly.
Idle(e) == IF Leads(e) THEN Min(leader[e].idle, heard) ELSE leader[e].idle

\* A later leader finds the session's first timeout in the tree, whatever a member has granted since.
TimeoutIn(e) == IF "DifferentTimeouts" \in Faults /\ e > 1 THEN Timeout - 1 ELSE Timeout

IgnoresClaims == Faults \cap {"ClaimsIgnored", "JavaLeader"} # {}
QuorumAge(e) == IF IsPair \/ "JavaLeader" \in Faults THEN 0 ELSE leader[e].confirmed

Init ==
    \E role \in FirstRoles :
        LET resumes == "resume" \in Parts
            isClaimed == role = "learner" /\ ~resumes /\ ~IgnoresClaims
            first == [Elected EXCEPT !.linked = role = "learner", !.claimed = isClaimed, !.touched = TRUE]
        IN  /\ leader = [e \in 1..Epochs |-> IF e = 1 THEN first ELSE Absent]
            /\ newest = 1
            /\ expired = 0
            /\ member = [role |-> role, epoch |-> 1, proof |-> IF resumes THEN 0 ELSE Stale, prolonged |-> Stale]
            /\ lease = IF resumes THEN NoLease("none") ELSE [state |-> "covered", answer |-> 0, close |-> 0]
            /\ heard = IF resumes THEN Timeout ELSE PingInterval
            /\ trust = IF resumes THEN Waiting ELSE ReadTimeout + Latency
            /\ up = <<>> /\ down = <<>> /\ express = NoExpress
            /\ drifted = 0

-----------------------------------------------------------------------------
(* The connection. *)

MayAnswer ==
    /\ IsOpen
    /\ \/ lease.answer < (IF Faults \cap {"AnswersUntilClose", "JavaLeader"} = {} THEN AnswerAge ELSE CloseAge)
       \/ "JavaMember" \in Faults
    /\ trust < ReadTimeout + Latency

\* Any byte restarts the client's read timeout. In the worst case, it takes the whole latency.
\* Rust: Reactor::may_send
Answer ==
    /\ MayAnswer
    /\ trust' = ReadTimeout + Latency
    /\ UNCHANGED <<ensemble, member, lease, heard, link, drifted>>

IsOverdue ==
    /\ IsOpen
    /\ lease.close >= CloseAge
    /\ "JavaMember" \notin Faults
    /\ ~("HeldPastExpiry" \in Faults /\ member.role = "holding")

\* The member may also close the connection earlier, for any reason.
\* Rust: Clients::close_overdue_leases, Clients::close_overdue_held, HoldWatch::tick
Close ==
    /\ IsOpen
    /\ lease' = NoLease("closed")
    /\ trust' = Max(0, Min(trust, Latency))
    /\ UNCHANGED <<ensemble, member, heard, link, drifted>>

IsSilent == lease.state \in {"claimed", "covered"} /\ heard >= ReadTimeout

\* Rust: Leases::sweep
FallSilent ==
    /\ IsSilent
    /\ lease' = [lease EXCEPT !.state = "silent", !.answer = Stale]
    /\ UNCHANGED <<ensemble, member, client, link, drifted>>

\* The newest ordinary proof covers a new connection without a claim.
Begin == [state |-> "unclaimed",
          answer |-> IF member.proof < AnswerAge THEN member.proof ELSE Stale,
          close |-> IF member.proof < AnswerAge THEN member.proof ELSE 0]

\* Rust: Leading::resume, Lease::begin
ResumeOnLeader ==
    /\ lease.state = "none" /\ member.role = "leader" /\ IsAlive(member.epoch)
    /\ leader' = [leader EXCEPT ![member.epoch] = Touch(@, 0)]
    /\ lease' = Begin
    /\ heard' = PingInterval
    /\ member' = [member EXCEPT !.proof = Stale]
    /\ UNCHANGED <<newest, expired, trust, link, drifted>>

\* Rust: Learning::resume
ResumeOnLearner ==
    /\ lease.state = "none" /\ member.role = "learner" /\ HasRoom
    /\ lease' = NoLease("resuming")
    /\ up' = Append(up, [kind |-> "revalidate", age |-> Stale])
    /\ UNCHANGED <<ensemble, member, client, down, express, drifted>>

\* Rust: Learning::revalidated, Lease::begin
Attach ==
    /\ down # <<>> /\ Head(down).kind = "valid"
    /\ down' = Tail(down)
    /\ lease' = Begin
    /\ heard' = PingInterval
    /\ UNCHANGED <<ensemble, member, trust, up, express, drifted>>

-----------------------------------------------------------------------------
(* Heartbeats and proofs. *)

\* Rust: Learning::send_heartbeat, Leases::take_changes
SendHeartbeat ==
    LET kind == CASE lease.state = "unclaimed" -> "claim"
                  [] lease.state \in {"closed", "silent"} -> "release"
                  [] OTHER -> "heartbeat"
    IN  /\ member.role = "learner" /\ HasRoom
        /\ up' = Append(up, [kind |-> kind, age |-> 0])
        /\ lease' = IF kind = "claim" THEN [lease EXCEPT !.state = "claimed"] ELSE lease
        /\ UNCHANGED <<ensemble, member, client, down, express, drifted>>

(* The member also reports the client's packets. Without a claim, the timeout counts from the last of them. Reports can only
   delay the expiry, so the model has them only where the leader relies on them. *)
Receive(state, kind) ==
    CASE IgnoresClaims -> Touch(state, heard)
      [] kind = "release" -> [state EXCEPT !.claimed = FALSE, !.idle = IF state.claimed THEN heard ELSE @]
      [] kind = "claim" -> Renew([state EXCEPT !.claimed = TRUE])
      [] OTHER -> Renew(state)

\* Rust: Leading::answer_claimant, Claims::claim, Rounds::quorum_age_ms
AnswerHeartbeat ==
    /\ up # <<>> /\ Head(up).kind # "revalidate"
    /\ LET e == member.epoch
           kind == IF Head(up).kind = "claim" /\ ~IsAlive(e) THEN "refusal" ELSE Head(up).kind
       IN  /\ leader[e].linked
           /\ leader' = [leader EXCEPT ![e] = Receive(@, kind)]
           /\ down' = Append(down, [kind |-> kind, age |-> Min(Head(up).age + QuorumAge(e), Stale)])
    /\ up' = Tail(up)
    /\ UNCHANGED <<newest, expired, member, lease, client, express, drifted>>

\* A leader confirms a session that it knows at once, even if it has been replaced.
\* Rust: Leading::answer_revalidation
Revalidate ==
    /\ up # <<>> /\ Head(up).kind = "revalidate"
    /\ leader[member.epoch].linked /\ IsAlive(member.epoch)
    /\ leader' = [leader EXCEPT ![member.epoch] = Touch(@, 0)]
    /\ up' = Tail(up)
    /\ down' = Append(down, [kind |-> "valid", age |-> Stale])
    /\ UNCHANGED <<newest, expired, member, lease, client, express, drifted>>

\* The member takes in a proof, after it has closed an overdue connection. Once the proofs cover the lease, it has their age.
Prove(state, proof, prolonged) ==
    LET age == Min(proof, prolonged)
    IN  /\ ~IsOverdue
        /\ IF state = "covered"
           THEN /\ lease' = [state |-> state,
                             answer |-> IF lease.state = state THEN Min(lease.answer, age) ELSE age,
                             close |-> Min(lease.close, age)]
                /\ member' = [member EXCEPT !.proof = Stale, !.prolonged = Stale]
           ELSE /\ lease' = [lease EXCEPT !.state = state, !.close = IF state = "silent" THEN Min(@, age) ELSE @]
                /\ member' = [member EXCEPT !.proof = proof, !.prolonged = prolonged]

\* Rust: Learning::answer_received, Clients::renew_leases, Lease::renew
TakeProof ==
    /\ down # <<>> /\ Head(down).kind # "valid"
    /\ LET state == CASE lease.state = "claimed" /\ Head(down).kind = "claim" -> "covered"
                      [] lease.state = "claimed" /\ Head(down).kind = "refusal" -> "refused"
                      [] OTHER -> lease.state
       IN  Prove(state, Min(member.proof, Head(down).age), member.prolonged)
    /\ down' = Tail(down)
    /\ UNCHANGED <<ensemble, client, up, express, drifted>>

\* A quorum answers a round of pings, which Sync.tla shows step by step. Late answers would only give an older proof.
\* Rust: Leading::send_heartbeat, Leading::confirm_rounds, Rounds::take_answered
ConfirmRound(e) ==
    /\ leader[e].serves
    /\ e = newest \/ "LeaseWithoutQuorum" \in Faults
    /\ leader' = [leader EXCEPT ![e].confirmed = NewRound]
    /\ IF Leads(e)
       THEN Prove(IF lease.state = "unclaimed" THEN "covered" ELSE lease.state, 0, Stale)
       ELSE UNCHANGED <<member, lease>>
    /\ UNCHANGED <<newest, expired, client, link, drifted>>

\* It replaces an earlier express heartbeat, which is then lost.
\* Rust: Learning::send_express_if_late
SendExpress ==
    /\ "express" \in Parts /\ member.role = "learner"
    /\ express' = [kind |-> "heartbeat", age |-> 0]
    /\ UNCHANGED <<ensemble, member, lease, client, up, down, drifted>>

\* Rust: Leading::express_received, Claims::renew
AnswerExpress ==
    /\ express.kind = "heartbeat" /\ leader[member.epoch].linked
    /\ leader' = [leader EXCEPT ![member.epoch] = Renew(@)]
    /\ express' = [kind |-> "answer", age |-> Min(express.age + QuorumAge(member.epoch), Stale)]
    /\ UNCHANGED <<newest, expired, member, lease, client, up, down, drifted>>

\* Rust: Learning::express_received, Leases::prolong
Prolong ==
    /\ express.kind = "answer"
    /\ LET state == IF "ExpressCoversClaims" \in Faults /\ lease.state = "claimed" THEN "covered" ELSE lease.state
       IN  Prove(state, member.proof, Min(member.prolonged, express.age))
    /\ express' = NoExpress
    /\ UNCHANGED <<ensemble, client, up, down, drifted>>

\* Rust: Leading::expire_sessions, SessionTable::expire_next_unless
Expire ==
    /\ expired = 0 /\ leader[newest].serves
    /\ Idle(newest) >= TimeoutIn(newest)
    /\ expired' = newest
    /\ UNCHANGED <<leader, newest, member, lease, client, link, drifted>>

-----------------------------------------------------------------------------
(* Leader changes. *)

\* A client that is resuming its session is disconnected. It may try again.
Hold ==
    /\ member' = [member EXCEPT !.role = "holding", !.proof = Stale, !.prolonged = Stale]
    /\ lease' = CASE lease.state = "resuming" -> NoLease("none")
                  [] IsOpen /\ lease.state # "silent" -> [lease EXCEPT !.state = "unclaimed"]
                  [] OTHER -> lease
    /\ up' = <<>> /\ down' = <<>> /\ express' = NoExpress

\* Rust: Failover::tick, Step::step_down, Clients::begin_hold, Leases::begin_role
Leave ==
    /\ member.role = "learner"
    /\ Hold
    /\ UNCHANGED <<ensemble, client, drifted>>

\* The timeout still counts from the claimant's last packet. The member may notice the loss of the link much later.
\* Rust: Leading::forget_learner, Claims::remove
DropLink(e) ==
    /\ leader[e].linked
    /\ leader' = [leader EXCEPT ![e].linked = FALSE, ![e].claimed = FALSE]
    /\ UNCHANGED <<newest, expired, member, lease, client, link, drifted>>

\* The leader records for how long an unused session had been silent when a quorum last followed.
\* Rust: Step::leader_deposed, Leading::yield_if_due, Step::step_down, Clients::record_silences
StepDown(e) ==
    /\ leader[e].serves /\ e < Epochs
    /\ LET isUsed == Leads(e) /\ IsOpen /\ heard - leader[e].confirmed < ReadTimeout
           unconfirmed == IF "RecordCountsToTheEnd" \in Faults THEN 0 ELSE leader[e].confirmed
           silence == IF isUsed \/ "record" \notin Parts THEN 0 ELSE Max(0, Idle(e) - unconfirmed)
       IN  leader' = [leader EXCEPT ![e] = [Absent EXCEPT !.silence = silence]]
    /\ IF Leads(e) THEN Hold ELSE UNCHANGED <<member, lease, link>>
    /\ UNCHANGED <<newest, expired, client, drifted>>

\* The new leader gives the session a whole timeout. If the member and its leader are a quorum, one of them must have left.
\* Rust: Step::enter_epoch, Clients::reset_sessions
ElectOther ==
    /\ newest < Epochs
    /\ ~(IsPair /\ member.role = "learner" /\ member.epoch = newest /\ leader[newest].serves)
    /\ newest' = newest + 1
    /\ leader' = [leader EXCEPT ![newest + 1] = Elected]
    /\ UNCHANGED <<expired, member, lease, client, link, drifted>>

\* If the session had expired, the member would have applied that and closed the connection.
\* Rust: Step::enter_epoch, Clients::begin_leases, Rounds::new
ElectMember ==
    /\ newest < Epochs /\ member.role = "holding" /\ expired = 0
    /\ newest' = newest + 1
    /\ leader' = [leader EXCEPT ![newest + 1] = Elected]
    /\ member' = [member EXCEPT !.role = "leader", !.epoch = newest + 1, !.proof = 0]
    /\ UNCHANGED <<expired, lease, client, link, drifted>>

\* A member that was not needed for the election can still join the leader that it has replaced.
\* Rust: Step::enter_epoch, Clients::begin_leases
Join(e) ==
    /\ member.role = "holding" /\ e >= member.epoch
    /\ leader[e].serves /\ ~leader[e].linked
    /\ IsPair => e = newest
    /\ leader' = [leader EXCEPT ![e].linked = TRUE]
    /\ member' = [member EXCEPT !.role = "learner", !.epoch = e]
    /\ UNCHANGED <<newest, expired, lease, client, link, drifted>>

\* The previous leader has rejoined, and the timeout of an untouched session continues from its record.
\* Rust: Succession::inherit, SessionTable::backdate
Inherit(e) ==
    /\ e > 1 /\ leader[e - 1].silence > 0 /\ ~leader[e].touched
    /\ leader' = [leader EXCEPT ![e].idle = Min(@ + leader[e - 1].silence, Timeout), ![e].touched = TRUE,
                                ![e - 1].silence = 0]
    /\ UNCHANGED <<newest, expired, member, lease, client, link, drifted>>

-----------------------------------------------------------------------------
(* The environment. *)

\* Given: a member without a role loses power, so its client sees no close.
Crash ==
    /\ Pauses /\ member.role = "holding" /\ IsOpen
    /\ lease' = NoLease("crashed")
    /\ UNCHANGED <<ensemble, member, client, link, drifted>>

ClientClock == -1
MemberClock == 0
ClockOf(e) == IF Leads(e) THEN MemberClock ELSE e
Clocks == {ClientClock, MemberClock} \cup {ClockOf(e) : e \in {e \in 1..Epochs : leader[e].serves}}

(* Only the clocks in `running` advance. The worst client is the one whose last ping is always as old as it may be, and the
   worst member sends something in every tick in which it may. *)
Advance(running) ==
    LET Older(clock, age, limit) == IF clock \in running THEN Min(age + 1, limit) ELSE age
        AtMember(age) == Older(MemberClock, age, Stale)
        AtLeader(e, age) == Older(ClockOf(e), age, Timeout)
        Travel(packets) == [i \in DOMAIN packets |-> [packets[i] EXCEPT !.age = AtMember(@)]]
        isPinging == IsOpen /\ "PingsMissing" \notin Faults
        isPatient == IsOpen /\ "NoReadTimeout" \in Faults
    IN  /\ leader' = [e \in 1..Epochs |-> [leader[e] EXCEPT !.idle = AtLeader(e, @), !.confirmed = AtLeader(e, @)]]
        /\ member' = [member EXCEPT !.proof = AtMember(@), !.prolonged = AtMember(@)]
        /\ lease' = [lease EXCEPT !.answer = AtMember(@), !.close = AtMember(@)]
        /\ heard' = IF isPinging THEN heard ELSE Older(MemberClock, heard, Timeout)
        /\ trust' = IF trust > 0 /\ ClientClock \in running /\ ~isPatient THEN trust - 1 ELSE trust
        /\ up' = Travel(up)
        /\ down' = Travel(down)
        /\ express' = IF express = NoExpress THEN express ELSE [express EXCEPT !.age = AtMember(@)]

\* Given: time passes. Within the bound, one clock stands still for a tick, or runs a tick ahead of the others.
Tick ==
    /\ ~MayAnswer
    /\ Pauses \/ ~(IsOverdue \/ IsSilent)
    /\ \/ Advance(Clocks) /\ UNCHANGED drifted
       \/ /\ drifted < Drift
          /\ drifted' = drifted + 1
          /\ \E clock \in Clocks : Advance({clock}) \/ Advance(Clocks \ {clock})
    /\ UNCHANGED <<newest, expired>>

Next ==
    \/ Answer \/ Close \/ FallSilent \/ ResumeOnLeader \/ ResumeOnLearner \/ Attach
    \/ SendHeartbeat \/ AnswerHeartbeat \/ Revalidate \/ TakeProof \/ SendExpress \/ AnswerExpress \/ Prolong \/ Expire
    \/ Leave \/ ElectOther \/ ElectMember \/ Crash \/ Tick
    \/ \E e \in 1..Epochs : ConfirmRound(e) \/ DropLink(e) \/ StepDown(e) \/ Join(e) \/ Inherit(e)

\* A behaviour ends when the client has given up its connection.
Bounds == trust # 0

-----------------------------------------------------------------------------
DisconnectedBeforeExpiry == trust > 0 => expired = 0

Goals == Note([
    connected_a_tick_before_expiry |-> trust > 0 /\ leader[newest].serves /\ Idle(newest) = Timeout - 1,
    answered_under_a_replaced_leader |-> MayAnswer /\ member.role = "learner" /\ member.epoch < newest,
    answered_by_a_replaced_leader |-> MayAnswer /\ member.role = "leader" /\ member.epoch < newest,
    held_and_renewed_in_a_later_epoch |-> lease.state = "covered" /\ member.epoch > 1 /\ "resume" \notin Parts,
    express_overtakes_a_claim |-> lease.state = "claimed" /\ member.prolonged < AnswerAge,
    attached_after_the_expiry |-> IsOpen /\ expired > 0,
    claim_refused |-> lease.state = "refused",
    record_awaits_the_new_leader |-> trust > 0 /\ newest > 1 /\ leader[newest - 1].silence > 0 /\ ~leader[newest].touched])
=============================================================================
