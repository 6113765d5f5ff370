// Package conversion lets the tests of this module convert small databases to the log of rows.
package conversion

// Threshold is the size of the rows, in bytes, from which a database keeps a log of rows. It is part of rules 9, so
// only a test may change it: in all of its processes, before they open a database.
var Threshold int64 = 250_000_000
