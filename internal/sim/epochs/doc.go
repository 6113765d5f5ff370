// Package epochs implements sim.Epochs: a cluster whose operators reconfigure it several times while replicas crash,
// lose their disks and attack. It also covers rejuvenation, backups, forced reconfiguration, resets of ephemeral
// clusters, and followers.
//
// The main types are dynasty (the cluster across all epochs), reign (one epoch), site (one machine), term (one replica
// in one epoch), council (the operators), court (the checker) and spy (an attacker that replays old keys and messages).
package epochs
