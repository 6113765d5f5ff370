// Package rejuvenate takes the replicas of a running cluster through their cleaning in turn: one at a time,
// only while the others are well, and the next one when the last is back with a new key.
//
// Judge says how the replicas are, from what each of them tells; f of them may lie. Schedule decides whose turn
// it is, waits, and stops when something is wrong. Memory is what it knows when it is started again. Fleet
// queries the replicas of a real cluster, and calls the operator's script.
//
// # States
//
// A cleaning is one run of the script. It retires a session key, but a replica that misses the new epoch still trusts
// that key. A turn is therefore complete only when every replica has entered that epoch or a later one. The state is a
// function of Memory, which is saved at each transition, so a restarted schedule continues in the same state:
//
//	state       waits for                          next state
//	idle        Plan.Every, and a healthy cluster  cleaning
//	cleaning    the script                         returning
//	returning   the replica, with a new key        completing; cleaning, to be repeated, if it is not back
//	completing  all replicas to enter the epoch    idle; cleaning, for a replica that stays behind
//
// Plan.Patience limits each wait but the first. A failure ends Run with an error.
//
// # Invariants
//
//  1. Each successful cleaning is in Memory.Incomplete until its turn is complete. Only then is EventReturned emitted,
//     and the turn removed. A crash can therefore repeat the event, or lose it if Schedule.Tell only queues it.
//  2. No regular turn begins, and no cycle ends, while a turn is incomplete.
//  3. A replica has at most one extra turn for each regular turn, before or after it, so a Byzantine replica can end
//     the schedule but cannot postpone a turn indefinitely. A restart renews this allowance.
//  4. One script runs at a time, either in a healthy cluster or for one of at most max(k, 1) unhealthy replicas.
//  5. Only a replica's own report, under its listed key, shows that it has entered an epoch. A false report conceals
//     only the state of a replica that is Byzantine anyway.
//  6. If operators remove a replica that is behind, all others must enter an epoch without it.
package rejuvenate
