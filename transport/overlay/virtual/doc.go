// Package virtual is overlay networks in virtual time: real nodes (internal/net/relay), joined by real links
// (internal/net/datagram, under the scheduler of all transports) over emulated ones (transport/emulate/wan). What
// it leaves out is sockets and encryption. Nodes can be stopped, started anew, and compromised.
package virtual
