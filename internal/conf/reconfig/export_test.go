package reconfig

// What fuzz tests call without files.
var (
	ParseOperators = parseOperators
	ParseDecision  = parseDecision
)

// MaxCluster is how large a cluster.toml may be.
const MaxCluster = maxCluster

// Shrink lets a chain keep the changes that began epochs in fewer bytes.
func Shrink(c *Chain, bytes int) { c.room = bytes }

// Outside is a document without the next configuration, as a voter first reads it.
func Outside(text []byte) (*Document, error) { return parseOutside(text) }
