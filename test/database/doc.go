// Package database tests app.Database with a store in bbolt, on real replicas that are killed at many points. It is a
// separate module, so that the library does not require bbolt.
package database
