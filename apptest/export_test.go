package apptest

import "time"

func init() { maxEffortTime = time.Hour } // results must not depend on the machine's speed

// UnderRace reports whether the race detector is on.
func UnderRace() bool { return underRace }
