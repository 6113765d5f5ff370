package store

import (
	"cmp"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
)

// Limits of requests: the defaults, which are etcd's and are fixed in version 0, and the values that can be set.
const (
	// RequestBytes is the default size of the largest request.
	RequestBytes = 1536 << 10
	// MinRequestBytes and MaxRequestBytes bound Limits.RequestBytes. The maximum is the one that etcd recommends.
	MinRequestBytes, MaxRequestBytes = 64 << 10, 10 << 20
	// TxnOps is the default of Limits.TxnOps.
	TxnOps = 128
	// MinTxnOps and MaxTxnOps bound Limits.TxnOps.
	MinTxnOps, MaxTxnOps = 1, 32768
)

var errLimits = status.Errorf(codes.InvalidArgument, "prime-etcd: the request size limit must be from %d KiB to "+
	"%d MiB, and the transaction limit from %d to %d", MinRequestBytes>>10, MaxRequestBytes>>20, MinTxnOps, MaxTxnOps)

// Limits are the cluster settings that bound a request. They are part of the replicated state.
type Limits struct {
	// RequestBytes is the size of the largest request, like etcd's --max-request-bytes.
	RequestBytes int
	// TxnOps is the largest number of compares, or of operations in one branch, like etcd's --max-txn-ops. A nested
	// transaction may use what its parents leave.
	TxnOps int
}

// DefaultLimits returns the limits of a new store.
func DefaultLimits() Limits { return Limits{RequestBytes, TxnOps} }

// SetLimits is the request that changes the limits. A zero field leaves its limit unchanged. It needs version 1.
func SetLimits(user string, l Limits) Request {
	w := codec.Writer(userRequest(limitsKind, user, int64(l.RequestBytes)))
	w.Int(int64(l.TxnOps))
	return Request(w)
}

// liveLimits is the section with the current limits. Any goroutine may call get.
type liveLimits struct{ current atomic.Pointer[Limits] }

func (l *liveLimits) get() Limits { return *l.current.Load() }
func (l *liveLimits) reset()      { l.current.Store(new(DefaultLimits())) }

func (l *liveLimits) encode(w *codec.Writer) {
	w.Count(l.get().RequestBytes)
	w.Count(l.get().TxnOps)
}

func (l *liveLimits) decode(r *codec.Reader) {
	if !l.set(r.Int(), r.Int()) {
		r.Fail()
	}
}

// set changes both limits, or neither if one is out of range.
func (l *liveLimits) set(requestBytes, txnOps int64) bool {
	if requestBytes < MinRequestBytes || requestBytes > MaxRequestBytes || txnOps < MinTxnOps || txnOps > MaxTxnOps {
		return false
	}
	l.current.Store(&Limits{int(requestBytes), int(txnOps)})
	return true
}

func (s *Store) setLimits(_ call, r *codec.Reader) Outcome {
	v, old := s.View(), s.limits.get()
	who, requestBytes, txnOps := v.user(string(r.Bytes())), r.Int(), r.Int()
	if r.End() != nil {
		return Outcome{Err: errNoRequest}
	}
	if err := v.Auth.IsAdminPermitted(who); err != nil {
		return Outcome{Err: err}
	}
	if !s.limits.set(cmp.Or(requestBytes, int64(old.RequestBytes)), cmp.Or(txnOps, int64(old.TxnOps))) {
		return Outcome{Err: errLimits}
	}
	return Outcome{}
}

// Limits returns the current limits of requests. It takes no lock.
func (v *View) Limits() Limits { return v.store.limits.get() }
