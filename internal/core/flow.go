package core

// Window returns how many signed updates of own clients may be introduced and not yet executed. It follows the
// cluster's throughput (docs/adr/0056-overload.md).
func (r *Replica) Window() int { return r.preorder.Window() }
