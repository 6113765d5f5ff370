package gateway

import "github.com/primebft/prime/internal/sys/quota"

// MostAsking is how many connections of operators there may be.
const MostAsking = mostAsking

// ForgeryCost is the charge for an invalid signature.
const ForgeryCost = forgeryCost

// Work is the quota of clients.
func (g *Gateway) Work() *quota.Limiter { return g.work }

// UnsentBytes is the charge of all outboxes.
func (g *Gateway) UnsentBytes() int64 { return g.outboxes.charged.Load() }
