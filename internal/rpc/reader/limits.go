package reader

// MaxConns is how many connections of readers that are no replicas one replica serves.
const MaxConns = mostConns
