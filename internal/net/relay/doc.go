// Package relay is a node of an overlay network without its sockets: what it believes, keeps, delivers and
// sends on. It is a state machine that its owner gives the time, what neighbours send and what the replicas of
// its site want to send; links pull from it what they send next. The same code runs over real sockets and in
// virtual time.
//
// Whatever goes further than one link is signed by its source, and the id of the network is in every signature.
// A node looks a message up before it verifies it, so that copies cost nothing, and verifies it before it
// passes it on: a bad signature is the fault of the neighbour that it came from.
//
// Each node tells all others how often it has started and which replicas are attached to it (Presence).
// Messages of another life of a node are refused, and a node that finds one of its own older statements in the
// network takes the next number.
package relay
