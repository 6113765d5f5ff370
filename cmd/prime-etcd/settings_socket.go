package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/status"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/unixsock"
)

// Only one process may use a frontend's key, so commands ask a running frontend to change the store's settings. It
// listens on a Unix socket in its data directory, and accepts only its own user and root, who can read the key anyway.
// A connection carries one storeSettings and one settingsAnswer, in JSON.
const (
	settingsSocket = "settings.sock"
	// settingsTimeout limits a connection. The frontend serves one at a time.
	settingsTimeout = 20 * time.Second
	settingsBytes   = 4 << 10 // of a message
)

// storeSettings are the replicated settings of the store. In a change, a zero field is left as it is.
type storeSettings struct {
	StoreVersion    int   `json:"store_version"` // prime change sets it
	QuotaBytes      int64 `json:"quota_bytes"`
	MaxRequestBytes int   `json:"max_request_bytes"`
	MaxTxnOps       int   `json:"max_txn_ops"`
}

type settingsAnswer struct {
	Settings storeSettings `json:"settings"`
	Error    string        `json:"error,omitempty"`
}

// apply orders a change, and returns the settings after it.
func (change storeSettings) apply(ctx context.Context, s *verified.Store) (now storeSettings, err error) {
	err = s.Barrier(ctx)
	limits := store.Limits{RequestBytes: change.MaxRequestBytes, TxnOps: change.MaxTxnOps}
	if err == nil && limits != (store.Limits{}) {
		err = s.SetLimits(ctx, rootUser, limits)
	}
	if err == nil && change.QuotaBytes != 0 {
		err = s.SetQuota(ctx, rootUser, change.QuotaBytes)
	}
	if refusal, is := status.FromError(err); is && err != nil {
		return now, errors.New(refusal.Message())
	}
	limits = s.View().Limits()
	_, quota := s.View().Size()
	return storeSettings{s.Status().Cluster.ApplicationVersion, quota, limits.RequestBytes, limits.TxnOps}, err
}

// changeSettings changes the settings through the directory's frontend if that is running, and otherwise with its key.
func (f rootFlags) changeSettings(on *commandline.Invocation, change storeSettings) (now storeSettings, err error) {
	data, _ := f.dataDir()
	conn, dialing := unixsock.Dial(on.Context, data, settingsSocket)
	if dialing != nil || f.Timeout < 0 { // act reports what is wrong with the flags or the directory
		err = f.act(on, func(ctx context.Context, s *verified.Store) (err error) {
			now, err = change.apply(ctx, s)
			return err
		})
		if errors.Is(err, errKeyInUse) || errors.Is(err, dirlock.ErrInUse) {
			return now, fmt.Errorf("another process uses the key in %s, and no frontend answers in %s: %w; run the "+
				"command as the frontend's user, with the frontend's --data-dir if it has one", f.Dir, data, dialing)
		}
		return now, err
	}
	defer conn.Close()
	defer context.AfterFunc(on.Context, func() { _ = conn.Close() })()
	var answer settingsAnswer
	err = errors.Join(conn.SetDeadline(time.Now().Add(cmp.Or(f.Timeout, 3*settingsTimeout))),
		json.NewEncoder(conn).Encode(change), json.NewDecoder(io.LimitReader(conn, settingsBytes)).Decode(&answer))
	switch {
	case err != nil:
		return now, fmt.Errorf("the frontend of %s did not answer, so the outcome is unknown: %w; check its log, and "+
			"repeat the command", data, err)
	case answer.Error != "":
		return now, errors.New(answer.Error)
	}
	return answer.Settings, nil
}

// serveSettings answers the commands that change settings, until stop is called.
func (f *folder) serveSettings(s *verified.Store) (stop func()) {
	l, err := unixsock.Listen(f.cfg.DataDir, settingsSocket)
	if err != nil {
		f.log.Warn("cannot listen for prime-etcd limits and quota; run them in the directory of another frontend, or "+
			"while this one is stopped", "error", err)
		return func() {}
	}
	l.Log = f.log
	life, end := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() {
		for life.Err() == nil {
			if conn, err := l.Accept(); err == nil {
				f.answerSettings(life, conn, s)
				continue
			}
			select { // for example, file descriptors are exhausted
			case <-life.Done():
			case <-time.After(time.Second):
			}
		}
	})
	return func() {
		end()
		_ = l.Close() // the next start replaces a socket that is left
		serving.Wait()
	}
}

func (f *folder) answerSettings(life context.Context, conn net.Conn, s *verified.Store) {
	defer conn.Close()
	defer context.AfterFunc(life, func() { _ = conn.Close() })()
	ctx, cancel := context.WithTimeoutCause(life, settingsTimeout, fmt.Errorf("timed out after %s; check with prime "+
		"status that the replicas are running, and repeat the command", settingsTimeout))
	defer cancel()
	_ = conn.SetDeadline(time.Now().Add(settingsTimeout + time.Second)) // fails only if conn is closed
	var change storeSettings
	var answer settingsAnswer
	request := json.NewDecoder(io.LimitReader(conn, settingsBytes))
	request.DisallowUnknownFields()
	err := request.Decode(&change)
	if err != nil {
		err = fmt.Errorf("the running frontend does not understand the request: %w; use the same version of %s", err, name)
	} else if answer.Settings, err = change.apply(ctx, s); err == nil && change != (storeSettings{}) {
		f.log.Info("changed the store's settings", "quota_bytes", answer.Settings.QuotaBytes,
			"max_request_bytes", answer.Settings.MaxRequestBytes, "max_txn_ops", answer.Settings.MaxTxnOps)
	}
	if err != nil {
		answer.Error = commandline.Cause(ctx, err).Error()
	}
	_ = json.NewEncoder(conn).Encode(answer) // the command reports a missing answer
}
