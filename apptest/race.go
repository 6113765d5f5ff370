//go:build race

package apptest

func init() { underRace = true }
