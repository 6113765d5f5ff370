package core

import "github.com/primebft/prime/internal/proto/group"

// Window returns how many signed updates of own clients may be introduced and not yet preordered. It follows the
// cluster's throughput (docs/adr/0056-overload.md).
func (r *Replica) Window() int { return r.preorder.Window() }

// Leader returns the leader of the current view.
func (r *Replica) Leader() group.ID { return r.cfg.Group.Leader(r.order.View()) }
