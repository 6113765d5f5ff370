package reconfig

// SaveCluster and ErrManaged are for the tests of KeepCurrent.
var (
	SaveCluster = saveCluster
	ErrManaged  = errManaged
)
