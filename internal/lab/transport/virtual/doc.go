// Package virtual simulates an overlay network in virtual time. It runs the real relay, link and scheduler code over
// emulated links (package wan), without sockets or encryption. Nodes can be stopped, restarted and compromised.
//
// Its options have internal types, so only this module can create a Network. Use it through prime lab --virtual.
package virtual
