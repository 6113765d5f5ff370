package proxy

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/nonblock"
	"github.com/primebft/prime/internal/sys/textfile"
	"github.com/primebft/prime/internal/sys/unixsock"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Endpoint holds the flags that say where a proxy listens, and who may use it.
type Endpoint struct {
	Socket    string `placeholder:"PATH" help:"Listen on this Unix socket, for the same user and root."`
	Listen    string `placeholder:"HOST:PORT" help:"Listen on TCP instead. Needs a token, and TLS except on loopback."`
	TokenFile string `placeholder:"FILE" help:"File with the bearer token that callers must send."`
	TLSCert   string `name:"tls-cert" placeholder:"FILE" help:"Certificate chain for HTTPS, in PEM."`
	TLSKey    string `name:"tls-key" placeholder:"FILE" help:"Private key of that certificate, in PEM."`
	Admin     string `placeholder:"HOST:PORT" help:"Serve only /readyz and /metrics here, without a token or TLS."`

	Log *slog.Logger `kong:"-"` // for warnings about the Unix socket; may be nil
}

// Lengths of a token, in characters.
const (
	minToken = 16
	maxToken = 1024
)

const createToken = "create one with (umask 077; openssl rand -hex 32 > FILE)"

// Open checks the flags, reads their files and starts to listen.
func (e Endpoint) Open() (l net.Listener, token string, err error) {
	if err := e.check(); err != nil {
		return nil, "", commandline.UsageError(err)
	}
	if token, err = readToken(e.TokenFile); err != nil {
		return nil, "", commandline.UsageError(fmt.Errorf("--token-file: %w", err))
	}
	secure, err := e.readCertificate()
	if err != nil {
		return nil, "", commandline.UsageError(fmt.Errorf(
			"--tls-cert, --tls-key: %w; specify the PEM files of a certificate and its key", err))
	}
	if l, err = e.listen(); err != nil {
		return nil, "", err
	}
	l = nonblockListener{l}
	if secure != nil {
		l = tls.NewListener(l, secure)
	}
	return l, token, nil
}

var errNeedsTLS = errors.New("--listen: other machines could read the token; " +
	"use 127.0.0.1:PORT, or add --tls-cert and --tls-key")

func (e Endpoint) check() error {
	_, _, malformed := net.SplitHostPort(e.Listen)
	switch {
	case (e.Socket == "") == (e.Listen == ""):
		return errors.New("specify either --socket or --listen")
	case (e.TLSCert == "") != (e.TLSKey == ""):
		return errors.New("specify both --tls-cert and --tls-key")
	case e.Socket != "":
		return nil
	case malformed != nil:
		return fmt.Errorf("--listen: %w; specify HOST:PORT, such as 127.0.0.1:7200", malformed)
	case e.TokenFile == "":
		return errors.New("--listen: needs --token-file, because every caller acts with the proxy's key; " + createToken)
	case e.TLSCert == "" && !address.Loopback(e.Listen):
		return errNeedsTLS
	}
	return nil
}

func (e Endpoint) listen() (net.Listener, error) {
	if e.Socket != "" {
		dir := filepath.Dir(e.Socket)
		if err := vfs.MkdirAll(dir, 0o700); err != nil {
			return nil, fmt.Errorf("--socket: %w; specify a path in a directory of this user", err)
		}
		if err := unixsock.CheckDirectory(dir, ""); err != nil {
			return nil, fmt.Errorf("--socket: %w", err)
		}
		l, err := unixsock.Listen(dir, filepath.Base(e.Socket))
		if err != nil {
			return nil, fmt.Errorf("--socket: %w", err)
		}
		l.Log = e.Log
		if e.Log != nil && strings.HasSuffix(e.Socket, "/") { // a refusal would break callers that use this path
			e.Log.Warn("--socket names a directory, so the socket is inside it; specify the socket's own path",
				"socket", l.Path())
		}
		return unixListener{l}, nil
	}
	l, err := address.Listen(e.Listen)
	if err != nil {
		return nil, fmt.Errorf("--listen: %w; specify a free port of this machine", err)
	}
	if e.TLSCert == "" && !address.Loopback(l.Addr().String()) { // localhost can resolve to any address
		return nil, errors.Join(commandline.UsageError(errNeedsTLS), l.Close())
	}
	return l, nil
}

// readCertificate returns nil if the endpoint has no TLS.
func (e Endpoint) readCertificate() (*tls.Config, error) {
	if e.TLSCert == "" {
		return nil, nil
	}
	chain, err := fsutil.Read(e.TLSCert)
	if err != nil {
		return nil, err
	}
	key, err := fsutil.Read(e.TLSKey)
	if err != nil {
		return nil, err
	}
	chain, key = textfile.Text(chain), textfile.Text(key)
	pair, err := tls.X509KeyPair(chain, key)
	if bad := textfile.CheckPEM(chain); err != nil && bad != nil {
		return nil, fmt.Errorf("%s: %w", e.TLSCert, bad)
	}
	if bad := textfile.CheckPEM(key); err != nil && bad != nil {
		return nil, fmt.Errorf("%s: %w", e.TLSKey, bad)
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}, err
}

// readToken returns an empty token only for an empty file name.
func readToken(file string) (string, error) {
	if file == "" {
		return "", nil
	}
	info, err := os.Stat(file)
	if err != nil {
		if _, err := os.Stat(filepath.Dir(file)); len(file) >= minToken && (err != nil || filepath.Base(file) == file) {
			file = "the value is not the path of a file" // it may be the token
		}
		return "", fmt.Errorf("%s: %s; %s", file, fsutil.Reason(err), createToken)
	}
	text, err := fsutil.ReadUpTo(file, vfs.MaxSecret)
	text = textfile.Text(text)
	token := strings.TrimSpace(string(text))
	unusable := func(r rune) bool { return r <= ' ' || r > '~' }
	switch {
	case err != nil:
		return "", err
	case info.Mode()&0o006 != 0:
		return "", fmt.Errorf("all users can access %s; run chmod o= on it", file)
	case len(token) < minToken || len(token) > maxToken || strings.ContainsFunc(token, unusable):
		if bad := textfile.Check(text); bad != nil {
			return "", fmt.Errorf("%s: %w", file, bad)
		}
		return "", fmt.Errorf("%s must contain a token of %d to %d ASCII characters without spaces; %s",
			file, minToken, maxToken, createToken)
	}
	return token, nil
}

// nonblockListener applies package nonblock to its connections, which make four system calls for each request.
type nonblockListener struct{ net.Listener }

func (l nonblockListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return nonblock.Wrap(conn), nil
}

// unixListener makes a unixsock.Listener a net.Listener.
type unixListener struct{ *unixsock.Listener }

func (l unixListener) Accept() (net.Conn, error) { return l.Listener.Accept() }
func (l unixListener) Addr() net.Addr            { return &net.UnixAddr{Net: "unix", Name: l.Path()} }
