package unixsock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/bits"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/internal/sys/vnet"
)

// Listener accepts connections of the folder's owner.
type Listener struct {
	// Log gets warnings about refused connections, unless it is nil. Set it before the first Accept.
	Log *slog.Logger

	place   place
	inner   net.Listener
	uid     uint32 // who may connect, besides root
	refused atomic.Uint64
}

// Check finds what would make Listen fail in a folder whose lock nobody else holds. It changes nothing.
func Check(folder, name string) error {
	p, err := locate(folder, name)
	if err != nil {
		return err
	}
	if err := CheckAncestors(folder); err != nil {
		return err
	}
	if p.indirect() {
		if err := checkDir(filepath.Dir(p.bind), p.uid); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	_, err = socketAt(p.link)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// socketAt returns path if it is a socket, and its target if it is a link to a socket or to nothing.
func socketAt(path string) (string, error) {
	info, err := vfs.Lstat(path)
	switch {
	case err != nil:
		return "", err
	case info.Mode().Type() == fs.ModeSocket:
		return path, nil
	case info.Mode().Type() != fs.ModeSymlink:
		return "", fmt.Errorf("%s exists and is neither a socket nor a link; move it elsewhere", path)
	}
	target, err := vfs.Readlink(path)
	if err != nil {
		return "", err
	}
	if !filepath.IsAbs(target) {
		target = filepath.Join(filepath.Dir(path), target)
	}
	if info, err := vfs.Stat(path); err == nil && info.Mode().Type() != fs.ModeSocket {
		return "", fmt.Errorf("%s is a link to %s, which is not a socket; move the link elsewhere", path, target)
	}
	return target, nil
}

// Listen serves the socket of this name in folder. A file that a dead process left is replaced; a socket that somebody serves
// is refused. The caller holds the folder's lock, so that no two processes do this at once.
func Listen(folder, name string) (*Listener, error) {
	p, err := locate(folder, name)
	if err != nil {
		return nil, err
	}
	if err := CheckAncestors(folder); err != nil {
		return nil, err
	}
	if p.indirect() {
		if err := makeDir(filepath.Dir(p.bind), p.uid); err != nil {
			return nil, err
		}
	}
	for _, path := range []string{p.link, p.bind} {
		if err := clearStale(path); err != nil {
			return nil, err
		}
	}
	inner, err := vnet.Listen("unix", p.bind)
	if err != nil {
		return nil, err
	}
	l := &Listener{place: p, inner: inner, uid: uint32(os.Geteuid())}
	vfs.Give(p.bind) // the directory's owner must be able to replace it after a crash
	// Until the mode is set, others may connect: Accept asks the kernel who they are.
	if err := vfs.Chmod(p.bind, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	if p.indirect() {
		if err := vfs.Symlink(p.bind, p.link); err != nil {
			return nil, errors.Join(err, l.Close())
		}
	}
	return l, nil
}

// clearStale removes what a dead process left at path. It removes only what socketAt accepts.
func clearStale(path string) error {
	socket, err := socketAt(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	conn, err := vnet.Dial(context.Background(), nil, "unix", socket)
	if err == nil {
		_ = conn.Close()
		return fmt.Errorf("another process serves %s: stop it first", path)
	}
	if !errors.Is(err, syscall.ECONNREFUSED) && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s cannot be replaced: %w", path, err)
	}
	if err := vfs.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Accept waits for the next connection of the owner or root. Others are closed and counted.
func (l *Listener) Accept() (vnet.Stream, error) {
	for {
		conn, err := l.inner.Accept()
		if err != nil {
			return nil, err
		}
		uid, err := peerUID(conn)
		if err == nil && trusted(uid, l.uid) {
			return conn.(vnet.Stream), nil
		}
		l.noteRefusal(uid, err)
		_ = conn.Close()
	}
}

// Serve calls handle for each connection, until the listener or stop is closed. After an error, such as a lack of file
// descriptors, it writes a warning with the given name to Log, which must be set, and retries.
func (l *Listener) Serve(name string, stop <-chan struct{}, handle func(vnet.Stream)) {
	for pause := time.Duration(0); ; {
		sock, err := l.Accept()
		if err == nil {
			pause = 0
			handle(sock)
			continue
		}
		if errors.Is(err, net.ErrClosed) {
			return
		}
		pause = min(max(2*pause, 5*time.Millisecond), time.Second)
		l.Log.Warn("cannot accept a connection on the "+name, "error", err, "again_in", pause)
		select {
		case <-time.After(pause):
		case <-stop:
			return
		}
	}
}

// noteRefusal logs only when the count has doubled, so that another user cannot fill the log.
func (l *Listener) noteRefusal(uid uint32, unidentified error) {
	count := l.refused.Add(1)
	if l.Log == nil || bits.OnesCount64(count) != 1 {
		return
	}
	peer := slog.Any("uid", uid)
	if unidentified != nil {
		peer = slog.Any("error", unidentified)
	}
	l.Log.Warn("refused a connection: the socket admits only its owner and root, whatever its mode; "+
		"run the connecting program as the owner", "socket", l.Path(), "owner", l.uid, peer, "refusals", count)
}

// Refused is how many connections of other users were closed.
func (l *Listener) Refused() uint64 { return l.refused.Load() }

// Path is where the socket is, for people.
func (l *Listener) Path() string { return l.place.link }

// Close stops accepting and removes the socket.
func (l *Listener) Close() error {
	if l.place.indirect() {
		if target, err := vfs.Readlink(l.place.link); err == nil && target == l.place.bind {
			_ = vfs.Remove(l.place.link)
		}
	}
	return l.inner.Close() // removes the socket, too
}

// Dial connects to the socket of this name in folder. ErrNotRunning means that nobody serves it. The server must be this
// process's user or root. Root also accepts the directory's owner.
func Dial(ctx context.Context, folder, name string) (vnet.Stream, error) {
	p, err := locate(folder, name)
	if err != nil {
		return nil, err
	}
	path, err := p.follow()
	if err != nil {
		return nil, err
	}
	if err := CheckAncestors(folder); err != nil {
		return nil, err
	}
	c, err := vnet.Dial(ctx, nil, "unix", path)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, fs.ErrNotExist):
		return nil, ErrNotRunning
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("only the owner of %s may use its socket (user %d): %w", folder, p.uid, fs.ErrPermission)
	case err != nil:
		return nil, err
	}
	conn, ok := c.(vnet.Stream)
	if !ok {
		_ = c.Close()
		return nil, fmt.Errorf("%s is not a Unix socket", path)
	}
	// A Listener admits no other user than root, so a server that does may have replaced the whole directory.
	expected := cmp.Or(uint32(os.Geteuid()), p.uid)
	uid, err := peerUID(conn)
	if err == nil && !trusted(uid, expected) {
		err = fmt.Errorf("user %d serves %s instead of user %d: not trusted; stop that process", uid, path, expected)
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

// peerUID returns the user at the other end of a connection.
func peerUID(conn net.Conn) (uint32, error) {
	switch c := conn.(type) {
	case *net.UnixConn:
		return kernelPeerUID(c)
	case interface{ PeerUID() uint32 }: // of a vnet.Network
		return c.PeerUID(), nil
	}
	return 0, errors.ErrUnsupported
}
