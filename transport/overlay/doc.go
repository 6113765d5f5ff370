// Package overlay sends frames of replicas over an intrusion-tolerant overlay network: a Node of that network,
// and the Transport of a replica that is attached to one or two nodes of its site.
//
// A node is a relay (internal/net/relay), links to its neighbours (package mesh, which authenticates, encrypts and
// repairs), and a socket to which the replicas of its site attach. Nodes are not trusted with what replicas
// tell each other: frames are encrypted for their receivers, and every packet proves to each receiver which
// replica it is from, with a secret that only those two have. A compromised node can drop and delay packets, and a
// replica that uses two nodes does without one.
package overlay
