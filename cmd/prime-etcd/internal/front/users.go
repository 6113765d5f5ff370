package front

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/auth"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/watch"
)

type (
	beganKey    struct{} // a time.Time
	acceptedKey struct{} // an *atomic.Bool: the token had not expired when the call began
	recheckKey  struct{} // set by recheck
)

// lasting marks a call that may outlive its token. A client cannot change the token of an open stream, so expiry is
// judged as of the call's beginning. A new password ends the token all the same.
func lasting(ctx context.Context) context.Context {
	if ctx.Value(beganKey{}) != nil {
		return ctx
	}
	return context.WithValue(context.WithValue(ctx, beganKey{}, time.Now()), acceptedKey{}, new(atomic.Bool))
}

func tokenOf(ctx context.Context) string {
	text := cmp.Or(sent(ctx, rpctypes.TokenFieldNameGRPC), sent(ctx, rpctypes.TokenFieldNameSwagger))
	return strings.TrimPrefix(text, "Bearer ")
}

// certified is the user that the caller's certificate names. The gateway's connection has none.
func (s *Server) certified(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		if secure, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			return s.commonName(&secure.State)
		}
	}
	return ""
}

func (s *Server) commonName(state *tls.ConnectionState) string {
	if !s.o.ClientCertAuth || state == nil || len(state.VerifiedChains) == 0 {
		return ""
	}
	return state.VerifiedChains[0][0].Subject.CommonName
}

// user says who calls, as far as a view can tell; nobody is "".
func (s *Server) user(ctx context.Context, v *store.View) (string, error) {
	text := tokenOf(ctx)
	if text == "" || !v.Auth.IsAuthEnabled() {
		return s.certified(ctx), nil
	}
	c, ok := s.tokens.Check(text)
	if !ok || c.Stamp != v.Stamp(c.User) || !s.useToken(ctx, c) {
		return "", auth.ErrInvalidAuthToken
	}
	return c.User, nil
}

// userBarrier is barrier for a call that may have a token. The call extends the token first, so that the token of a
// client that keeps trying does not expire while the cluster has no quorum.
func (s *Server) userBarrier(ctx context.Context) error {
	_, _ = s.user(ctx, s.store.View()) // the check that counts follows the barrier
	return s.barrier(ctx)
}

// writer says in whose name a request is submitted. The state machine knows no tokens, so that of a password which
// was just changed at another front must be found out here. An anonymous request needs a user: authentication may be
// disabled before the request is ordered.
func (s *Server) writer(ctx context.Context) (string, error) {
	if tokenOf(ctx) != "" {
		if err := s.userBarrier(ctx); err != nil {
			return "", err
		}
	}
	v := s.store.View()
	name, err := s.user(ctx, v)
	switch {
	case err != nil || name != "" || !s.anonymous(ctx):
		return name, err
	case v.Auth.IsAuthEnabled():
		return "", auth.ErrUserEmpty
	}
	return "", errAnonymous
}

// rule says why a user may not do something. It is asked only while auth is enabled.
type rule func(*store.View, *auth.AuthInfo) error

func anyUser(_ *store.View, who *auth.AuthInfo) error {
	if who.Username == "" {
		return auth.ErrUserEmpty
	}
	return nil
}

func rootOnly(v *store.View, who *auth.AuthInfo) error { return v.Auth.IsAdminPermitted(who) }

func mayRead(key, end []byte) rule {
	return func(v *store.View, who *auth.AuthInfo) error { return v.Auth.IsRangePermitted(who, key, end) }
}

func (s *Server) check(ctx context.Context, v *store.View, may rule) error {
	if !v.Auth.IsAuthEnabled() {
		if s.anonymous(ctx) {
			return errAnonymous
		}
		return nil
	}
	var who auth.AuthInfo
	revision := v.Auth.Revision()
	name, err := s.user(ctx, v)
	if err != nil {
		return err
	}
	if name != "" { // etcd knows nobody by the revision 0
		who = auth.AuthInfo{Username: name, Revision: revision}
	}
	return may(v, &who)
}

// Whether a read waits for a barrier.
const (
	linearizable = true
	serializable = false
)

// read calls get, which may be nil, with a view in which the caller has the right. If rights or the view change
// meanwhile, it does so again.
func (s *Server) read(ctx context.Context, fresh bool, may rule, get func(*store.View) error) error {
	if fresh {
		if err := s.userBarrier(ctx); err != nil {
			return err
		}
	}
	for ctx.Err() == nil {
		v := s.store.View()
		enabled, revision := v.Auth.IsAuthEnabled(), v.Auth.Revision()
		err := s.check(ctx, v, may)
		if !fresh && errors.Is(err, auth.ErrInvalidAuthToken) && s.mayBeValid(ctx, v, revision) {
			return s.read(ctx, linearizable, may, get)
		}
		if err == nil && get != nil {
			err = get(v)
		}
		if v == s.store.View() && enabled == v.Auth.IsAuthEnabled() && revision == v.Auth.Revision() {
			return err
		}
	}
	return context.Cause(ctx)
}

// mayBeValid reports whether a barrier could make the caller's token valid: its signer knew a later revision of the
// users, or another frontend may have extended it.
func (s *Server) mayBeValid(ctx context.Context, v *store.View, revision uint64) bool {
	c, ok := s.tokens.Check(tokenOf(ctx))
	return ok && (c.Revision > revision || s.shares() && c.Stamp == v.Stamp(c.User))
}

func (s *Server) permitWatch(ctx context.Context, key, end []byte) error {
	err := outward(s.read(ctx, serializable, mayRead(key, end), nil))
	s.logWatchRefusal(ctx, err)
	return err
}

// recheck is a local read that checks an open call again. The client has sent nothing, so its token is not extended.
func (s *Server) recheck(ctx context.Context, may rule, get func(*store.View) error) error {
	return s.read(context.WithValue(ctx, recheckKey{}, true), serializable, may, get)
}

// recheckWatches implements watch.Options.Recheck.
func (s *Server) recheckWatches(ctx context.Context, ranges []watch.Range) (refusals map[int]error, err error) {
	var caller auth.AuthInfo
	err = s.recheck(ctx, func(v *store.View, who *auth.AuthInfo) error {
		caller = *who
		return anyUser(v, who)
	}, func(v *store.View) error {
		refusals = map[int]error{}
		rights := v.ReadAuth()
		for i, r := range ranges {
			if err := rights.IsRangePermitted(&caller, r.Key, r.End); err != nil {
				refusals[i] = outward(err)
			}
		}
		return nil
	})
	if err != nil {
		return nil, outward(err)
	}
	return refusals, nil
}
