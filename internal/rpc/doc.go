// Package rpc is the group of a replica's endpoints other than the links between replicas (layer 4).
//
// Start at gateway, which serves the client port; clientwire has its frames. Packages operator (reconfiguration and
// status requests) and reader (followers, backups and read barriers) contain both sides of their protocols. Packages
// control and appsocket serve the Unix sockets in the data directory.
//
// Packages limiter, numbering, router and outcome make the decisions of the Go client, without I/O: whether an update
// may be sent, which number it gets, which replicas receive it, and what its caller is told.
//
// The public client packages import this group, so it must not import the group engine.
package rpc
