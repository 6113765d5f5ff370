// Package release1 is the protocol as release 1 had it: the rules with the number 1. Its core is below, in packages of
// the names that they had then, and never changes: replicas of release 1 take part beside it, and go on with the logs
// that it writes. Mends go into internal/core, or into what is around both.
//
// Most sub-protocols are shared with release 2, and are below release2/core (see package compat).
package release1
