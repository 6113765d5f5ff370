package daemon

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/primebft/prime/internal/sys/unixsock"
	"github.com/primebft/prime/transport/overlay"
)

// statusSocket, in a node's folder, is where a running node says how it is.
const statusSocket = "node.sock"

// answer tells whoever connects how the node is.
func answer(l *unixsock.Listener, n *overlay.Node) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			_ = json.NewEncoder(conn).Encode(n.Status())
		}()
	}
}

// Ask asks the node that runs in a folder how it is.
func Ask(ctx context.Context, dir string) (s overlay.Status, err error) {
	conn, err := unixsock.Dial(ctx, dir, statusSocket)
	if err != nil {
		return s, fmt.Errorf("no node runs in %s: %w", dir, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	return s, json.NewDecoder(conn).Decode(&s)
}
