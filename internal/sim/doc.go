// Package sim is the root of the deterministic simulator, whose public API is github.com/primebft/prime/sim. No
// production code imports the packages below it.
//
// Five kinds of simulation do not import each other:
//
//   - world: runs of some seconds, in which every signed message is checked (sim.Run)
//   - epochs: reconfiguration, rejuvenation, disaster recovery and followers
//   - soak: runs of hours, checked by what users and operators would see
//   - experiment: throughput and latency under a model of links and CPU time
//   - latency: the published bound under that model, with the default limits (prime sim --bound)
//
// They are built from these packages:
//
//   - cluster: the machines, networks, faults and history checker of epochs, soak and latency; start here
//   - cpu: the model of CPU time
//   - kernel: the event queue, the network, clocks, and stand-ins for signatures
//   - driver: one simulated replica, which is the production host with a simulated disk and application
//   - check: the checks that several kinds of simulation share
//   - attack: Byzantine behaviours, which the lab also uses with real processes
//
// This package itself contains only tests. They plant each bug of testdata/mutants and testdata/rules in the production
// code, and verify that a simulation or a named test detects it. The directory testdata also holds the regression seeds
// and the other data of the packages above. See docs/internals/testing.md.
package sim
