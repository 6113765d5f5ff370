// Package epochs implements prime sim --epochs, a mode of package cluster. Operators reconfigure the cluster several
// times while replicas crash, lose their disks and attack. After the fault phase, all members must reach the last epoch
// and execute updates within the latency bound. The mode also covers rejuvenation, backups, forced reconfiguration,
// resets of ephemeral clusters, and followers.
//
// The schedule of faults is in faults.go, and the mode's checks are in checker.go, probes.go and followers.go. Replicas
// start, vote and change epochs as package membership decides: see start.go, answers.go, member.go and changes.go.
// Operators' commands run the machine of package change: see command.go, ordinary.go, submission.go and reset.go. They
// are killed in any stage, and the checker compares the claim of each stage with the cluster.
//
// A restart clears a machine's process, and keeps its dataDir, WAL and checkpoints. Random faults rarely keep a replica
// down for several epochs, so absence.go has scripts for that.
package epochs
