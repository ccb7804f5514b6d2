------------------------------ MODULE Coverage ------------------------------
(* Shows that a model is not vacuous. A model lists the situations that it must reach as a record of conditions, and
   TLC checks `Note` of that record like an invariant. It always holds, and prints each situation once. TLC must run
   with one worker, because each worker has its own registers. *)
EXTENDS TLC

ASSUME TLCSet(1, {}) /\ TLCSet(2, {})

PrintOnce(register, word, name) ==
    IF name \in TLCGet(register) THEN TRUE
    ELSE TLCSet(register, TLCGet(register) \cup {name}) /\ PrintT(<<word, name>>)

Note(goals) ==
    /\ TLCGet(1) = {} => \A name \in DOMAIN goals : PrintOnce(1, "goal", name)
    /\ \A name \in DOMAIN goals : goals[name] => PrintOnce(2, "reached", name)
=============================================================================
