// Package net is the group for link and overlay protocols as state machines without sockets (layer 2), so that the
// simulator can run them. The sockets are in the public packages transport/mesh and transport/overlay.
//
// Start at datagram, the reliable link between two replicas over UDP. For overlay networks, start at relay, which is
// one node; it uses topology (the signed map and its routes) and fairqueue (the sharing of links). Package antireplay
// detects repeated sequence numbers, and schedule orders the frames that wait for a link.
package net
