// Package simtest contains helpers for the tests of the simulator's packages.
package simtest
