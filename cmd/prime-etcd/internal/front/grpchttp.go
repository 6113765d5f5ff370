package front

import (
	"context"
	"encoding/binary"
	"io"
	"net/http"
	"strconv"

	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"github.com/primebft/prime/internal/sys/chans"
)

// serveGRPC serves a gRPC call that arrives through net/http, with the limits that gRPC's own transport has.
func (s *Server) serveGRPC(w http.ResponseWriter, r *http.Request) {
	ctx, err := s.arrives(r.Context(), &tap.Info{FullMethodName: r.URL.Path})
	if err != nil {
		refusal := status.Convert(err)
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set("Grpc-Status", strconv.Itoa(int(refusal.Code())))
		w.Header().Set("Grpc-Message", refusal.Message())
		return
	}
	body := newPacedBody(r.Body)
	defer body.Close()
	r = r.WithContext(context.WithValue(ctx, pacedKey{}, body))
	r.Body = body
	s.behindHTTP.ServeHTTP(w, r)
}

// pacedKey finds the pacedBody of a call.
type pacedKey struct{}

// messagesAhead is the number of a call's messages that are read before its handler has taken any.
const messagesAhead = 2

// pacedBody is a request body of gRPC messages that is read no faster than the handler takes them. gRPC's adapter for
// net/http reads a body into memory as fast as it arrives, which defeats flow control.
type pacedBody struct {
	body    io.ReadCloser
	allowed chan struct{} // has a token for each message that may be read
	closed  context.Context
	close   context.CancelFunc

	prefix   []byte // the unread part of the current message's flag and length
	left     int64  // unread bytes of the current message
	tooLarge bool   // the current message is, so nothing more is read
}

func newPacedBody(body io.ReadCloser) *pacedBody {
	b := &pacedBody{body: body, allowed: make(chan struct{}, messagesAhead)}
	b.closed, b.close = context.WithCancel(context.Background())
	for range messagesAhead {
		b.allowMessage()
	}
	return b
}

// allowMessage lets one more message be read.
func (b *pacedBody) allowMessage() { chans.Wake(b.allowed) }

func (b *pacedBody) Read(p []byte) (n int, err error) {
	if len(b.prefix) == 0 && b.left == 0 {
		if err := b.nextMessage(); err != nil {
			return 0, err
		}
	}
	if len(b.prefix) > 0 {
		n = copy(p, b.prefix)
		b.prefix = b.prefix[n:]
		return n, nil
	}
	n, err = b.body.Read(p[:min(int64(len(p)), b.left)])
	b.left -= int64(n)
	return n, err
}

func (b *pacedBody) nextMessage() error {
	if b.tooLarge {
		return io.ErrUnexpectedEOF
	}
	prefix := make([]byte, 5)
	if _, err := io.ReadFull(b.body, prefix); err != nil {
		return err
	}
	select {
	case <-b.allowed:
	case <-b.closed.Done():
		return http.ErrBodyReadAfterClose
	}
	b.prefix, b.left = prefix, int64(binary.BigEndian.Uint32(prefix[1:]))
	if b.left > largestMessage { // gRPC refuses it when it sees the length
		b.left, b.tooLarge = 0, true
	}
	return nil
}

func (b *pacedBody) Close() error {
	b.close()
	return b.body.Close()
}
