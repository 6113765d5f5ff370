package core

import "github.com/primebft/prime/internal/proto/group"

// OwnRequests returns the numbers of the last own request that was sent, and of the last that was executed.
func (r *Replica) OwnRequests() (sent, executed uint64) { return r.preorder.OwnRequests() }

// Leader returns the leader of the current view.
func (r *Replica) Leader() group.ID { return r.cfg.Group.Leader(r.order.View()) }
