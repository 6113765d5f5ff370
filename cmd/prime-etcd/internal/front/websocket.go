package front

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/gorilla/websocket"
)

// serveWebSocket serves a call of the JSON gateway over a WebSocket. Each message is one request or one response. As
// in etcd, a browser passes its token as the subprotocols "Bearer, TOKEN", or in the cookie "token".
func (s *Server) serveWebSocket(gateway http.Handler, w http.ResponseWriter, r *http.Request) {
	if token, ok := strings.CutPrefix(r.Header.Get("Sec-WebSocket-Protocol"), "Bearer,"); ok {
		r.Header.Set("Authorization", strings.TrimSpace(token))
	} else if cookie, err := r.Cookie("token"); err == nil {
		r.Header.Set("Authorization", cookie.Value)
	}
	upgrader := websocket.Upgrader{Subprotocols: []string{"Bearer"}, HandshakeTimeout: s.limits.greeting,
		CheckOrigin: func(*http.Request) bool { return true }} // controlAccess has checked it
	socket, err := upgrader.Upgrade(w, r, nil)
	if err != nil {
		return // Upgrade has answered
	}
	defer socket.Close()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	body, requests := io.Pipe()
	defer body.Close()
	go func() {
		defer cancel()
		requests.CloseWithError(copyMessages(requests, socket))
	}()
	r = r.WithContext(ctx)
	r.Method, r.Body = http.MethodPost, body
	responses := &socketWriter{socket: socket, header: http.Header{}}
	gateway.ServeHTTP(responses, r)
	responses.Flush()
	_ = socket.WriteControl(websocket.CloseMessage, websocket.FormatCloseMessage(websocket.CloseNormalClosure, ""),
		time.Now().Add(time.Second)) // the client may be gone
}

// copyMessages copies until an error. The gateway limits the size of each request.
func copyMessages(to io.Writer, from *websocket.Conn) error {
	for {
		_, message, err := from.NextReader()
		if err == nil {
			_, err = io.Copy(to, message)
		}
		if err != nil {
			return err
		}
	}
}

// socketWriter is an http.ResponseWriter that sends a WebSocket message at each Flush.
type socketWriter struct {
	bytes.Buffer
	socket *websocket.Conn
	header http.Header
}

func (w *socketWriter) Header() http.Header { return w.header }

func (w *socketWriter) WriteHeader(int) {}

func (w *socketWriter) Flush() {
	if message := bytes.TrimSpace(w.Bytes()); len(message) > 0 {
		if w.socket.WriteMessage(websocket.TextMessage, message) != nil {
			w.socket.Close() // which ends the call
		}
	}
	w.Reset()
}
