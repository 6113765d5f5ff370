// Package driver runs one simulated replica. It builds the host with the production constructor, keeps the production
// write-ahead log on a simulated disk, and delivers updates through the production delivery logic. It does for the
// simulator what package node does for a real replica.
//
// Packages cluster and world implement [Scenario], which decides when work completes, how messages travel and what is
// checked.
package driver
