// Package topology has the map of an overlay network and the ways through it.
//
// A Topology is the maximal topology with minimal weights that operators sign: its sites, nodes and links, and
// how short each link can be at best. Nobody can invent a link or a better one. A Graph is how the links are
// now, as far as a LinkState has heard of it from their ends. From it the source of a message chooses a way, a
// Mask, which the message carries and its source signs: Flood, Graph.Paths or Graph.Dissemination.
//
// # Nodes with different serials
//
// A topology can change while the network runs. Every node judges by the topology that it has, and takes one
// with a higher serial from anybody, since operators have signed it. What two topologies have in common works
// between all their nodes, whatever the serials: the network's id, which is in every signature, never changes,
// and a link has the same two bits in a Mask as long as its nodes have the same ids. What only the newer one
// has works between those nodes that have it.
//
// Nothing here knows the network or a clock.
package topology
