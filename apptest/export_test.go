package apptest

// UnderRace reports whether the race detector is on.
func UnderRace() bool { return underRace }
