package release1

import "reflect"

// Anchor returns the ordinal of the last checkpoint that was due or installed, from which the core counts to the next.
// The frozen core has no accessor for its counter.
func (c *Core) Anchor() uint64 {
	executed, _, _ := c.Progress()
	return executed - uint64(reflect.ValueOf(c.Replica).Elem().FieldByName("since").FieldByName("ordinals").Int())
}
