package health

// Connections says how full one connection limit is.
type Connections struct {
	// Kind names the limit. It is the label of a metric, so it never changes once it is released.
	Kind  string `json:"kind"`
	Open  int    `json:"open"`
	Limit int    `json:"limit"`
	// Refused counts the connections that were refused at the limit, or closed to admit another. It may restart from 0
	// with each epoch.
	Refused uint64 `json:"refused"`
}
