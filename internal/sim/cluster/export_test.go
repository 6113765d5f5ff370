package cluster

var Outages, Invariants = &outages, &invariants
