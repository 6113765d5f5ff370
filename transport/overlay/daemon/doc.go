// Package daemon runs an overlay node from a directory that prime topology make has created. The node restarts itself
// when operators change the topology, and follows the reconfigurations of the cluster that it serves.
package daemon
