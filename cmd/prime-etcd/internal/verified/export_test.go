package verified

// StartWithClock is Start with another wall clock.
var StartWithClock = start
