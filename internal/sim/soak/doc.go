// Package soak implements sim.Live: a cluster that runs for hours of virtual time, long enough to reach each of its
// limits many times. It checks what users and operators would see, not individual messages.
//
// The main types are life (one run) and dweller (one replica and its machine).
package soak
