package gateway

import "github.com/primebft/prime/internal/sys/health"

// Connections says how full each limit of the client port is.
func (g *Gateway) Connections() []health.Connections {
	return []health.Connections{g.clients.usage(), g.waiting.Usage("client-handshakes"),
		g.asked.clients.Usage("client-lookups"), g.asked.Usage("operators")}
}

// Usage says how full the limit is that all keys share, under the name kind.
func (a *Asked) Usage(kind string) health.Connections { return a.conns.Usage(kind) }

func (c *clients) usage() health.Connections {
	c.mu.Lock()
	defer c.mu.Unlock()
	return health.Connections{Kind: "clients", Open: c.count, Limit: c.most, Refused: c.refused}
}
