package front

import (
	"context"
	"net"
	"net/http"
	"net/netip"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// AnonymousRefusal says why a frontend refuses clients on other machines, and what its operator can do.
const AnonymousRefusal = "clients at a non-loopback address are refused: authentication is disabled, and they have " +
	"no certificate; through 127.0.0.1, run etcdctl user add root and etcdctl auth enable, or start the frontend " +
	"with --trusted-ca-file or --allow-unauthenticated-clients"

var errAnonymous = status.Error(codes.PermissionDenied, "prime-etcd: "+AnonymousRefusal)

// anonymousKey is the metadata by which the gateway marks the call of an anonymous client. A client that sends it
// only restricts itself.
const anonymousKey = "prime-etcd-anonymous"

// anonymous reports whether a call may come from another machine, and has no verified client certificate. Such a call
// is served only while authentication is enabled.
func (s *Server) anonymous(ctx context.Context) bool {
	p, ok := peer.FromContext(ctx)
	if s.o.AllowUnauthenticated || !ok {
		return false
	}
	local, tcp := p.LocalAddr.(*net.TCPAddr)
	if !tcp { // a Unix socket, or the gateway
		return len(metadata.ValueFromIncomingContext(ctx, anonymousKey)) > 0
	}
	if secure, ok := p.AuthInfo.(credentials.TLSInfo); ok && len(secure.State.VerifiedChains) > 0 {
		return false
	}
	return !local.IP.IsLoopback() || !isLoopback(p.Addr)
}

func isLoopback(a net.Addr) bool {
	if tcp, ok := a.(*net.TCPAddr); ok {
		return tcp.IP.IsLoopback()
	}
	parsed, _ := netip.ParseAddrPort(a.String()) // the zero address is not a loopback address
	return parsed.Addr().IsLoopback()
}

// withPeer returns the context of an HTTP request, with its connection described as for a gRPC call.
func withPeer(r *http.Request) context.Context {
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // fails for a Unix socket
	p := &peer.Peer{Addr: net.TCPAddrFromAddrPort(from)}
	p.LocalAddr, _ = r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	if r.TLS != nil {
		p.AuthInfo = credentials.TLSInfo{State: *r.TLS}
	}
	return peer.NewContext(r.Context(), p)
}

// markAnonymous returns the metadata that the gateway adds to the call for a request.
func (s *Server) markAnonymous(_ context.Context, r *http.Request) metadata.MD {
	if s.anonymous(withPeer(r)) {
		return metadata.Pairs(anonymousKey, "true")
	}
	return nil
}

// admitAnonymous refuses an anonymous call while authentication is disabled. Server.check and Server.writer repeat
// this for calls that were admitted earlier.
func (s *Server) admitAnonymous(ctx context.Context) error {
	if s.store.View().Auth.IsAuthEnabled() || !s.anonymous(ctx) {
		return nil
	}
	// Another frontend may have enabled authentication just now.
	if err := s.barrier(ctx); err != nil || s.store.View().Auth.IsAuthEnabled() {
		return err
	}
	return errAnonymous
}
