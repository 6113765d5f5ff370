package verified

// StartWithClock is Start with another wall clock.
var StartWithClock = start

// AskChange and its results are for a test with real replicas.
var AskChange = askChange

const TooFew, AQuorum, AllReplicas = tooFew, aQuorum, allReplicas
