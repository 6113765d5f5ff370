// Package soak implements prime sim --life, a mode of package cluster. A run has small limits, and lasts until it has
// reached each of them a thousand times. It checks what users and operators would see: accepted updates are executed in
// time, logs stay small, leaders are not replaced without cause, and every replica can restart.
//
// The schedule of faults is in faults.go, the workload in clients.go, and the checks in checker.go and recovery.go.
package soak
