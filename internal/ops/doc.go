// Package ops is the group for the logic of operators' commands (layer 6). Flags and output belong in cmd/prime.
//
// The packages are independent of each other, so start at the one for your command: backup (prime backup), rejuvenate
// (prime rejuvenate), variant (prime variant), bundle (prime report) and planner (prime model).
package ops
