// Package recovery decides whether the state of a replica's application is right, and which checkpoint it awaits.
//
// A Machine does no I/O, reads no clock, and is not safe for concurrent use. delivery.Records holds it across epochs,
// and Machine.Step is the only function that changes it. A File stores its durable part.
// docs/spec/checkpoints.md#comparing-states has the rules, and their reasons.
//
//	State      The application's state is...        Events that leave the state
//	Current    not in doubt                         Dissent → Disputed, Outvoted
//	Disputed   unlike that of more than f peers     Dissent → Outvoted; Confirmed → Current
//	Outvoted   unlike one that f+1 peers share      Confirmed → Current
//	Lagging    too old to continue with records     Installing → Current, or the state of an open dispute
//	Missing    lost                                 Installing → Current, or the state of an open dispute
//	Condemned  to be replaced, at any position      Installing → Replacing; Discarded → Current
//	Replacing  being replaced                       Installed → Current; Lost, TooSlow → Condemned
//	Overruled  unlike that of a quorum              Started → Condemned
//	Faulty     overruled twice in a row             Started → Condemned, once an operator has removed DownFile
//
// In addition, TooSlow leads from the first three states to Lagging, and Lost from the first four to Missing. Forced
// leads to Condemned, and Quorum to Overruled or Faulty, in which the replica stops.
//
// Invariants:
//   - Only Quorum and Forced, and a Started after them, condemn a state.
//   - A dispute outlasts restarts, epochs and the installation of checkpoints. It ends when a quorum confirms a later
//     checkpoint that this process has computed, or when the state is condemned.
//   - A condemned state stays condemned, on disk too, until the application has replaced it.
package recovery
