package main

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime-etcd/internal/certs"
	"github.com/primebft/prime/cmd/prime-etcd/internal/front"
)

// problems collects the errors of a command line, so that one start reports them all.
type problems []error

func (p *problems) add(format string, args ...any) { *p = append(*p, usage(format, args...)) }

func (p *problems) err() error { return errors.Join(*p...) }

// serveProblems returns one line for each flag of prime-etcd serve that is unknown or invalid. It changes no file.
func serveProblems(args []string) error {
	var line struct {
		Version  bool
		LogLevel string   `enum:"debug,info,warn,error" default:"info"`
		Serve    serveCmd `cmd:""`
	}
	parser, err := kong.New(&line, kong.NoDefaultHelp(), kong.OptionFunc(commandline.RegisterMappers))
	if err != nil {
		return err
	}
	// The parser stops at its first error, so give it one more flag at a time.
	var p problems
	valid := []string{"serve", "--dir=."}
	for args = args[slices.Index(args, "serve")+1:]; len(args) > 0; {
		n := 1
		for n < len(args) && !strings.HasPrefix(args[n], "--") {
			n++
		}
		if _, err := parser.Parse(slices.Concat(valid, args[:n])); err != nil {
			p = append(p, err)
		} else {
			valid = append(valid, args[:n]...)
		}
		args = args[n:]
	}
	if _, err := parser.Parse(valid); err != nil {
		return err
	}
	c, quiet := &line.Serve, slog.New(slog.DiscardHandler)
	_, badCompaction := c.compaction()
	_, badRotation := c.rotation()
	_, files, badNetwork := c.checkNetwork(&front.Options{Log: quiet})
	p = append(p, c.check(), badCompaction, badRotation, badNetwork, c.checkTracing())
	if files.CertFile != "" && files.KeyFile != "" && !slices.ContainsFunc(
		[]string{files.CertFile, files.KeyFile, files.CAFile, files.CRLFile}, isPipe) {
		_, err := certs.Load(files, quiet)
		p = append(p, err)
	}
	return p.err()
}

// isPipe reports whether a file can be read only once, as after a shell's process substitution.
func isPipe(file string) bool {
	info, err := os.Stat(file)
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

// million is the sampling rate at which every call is traced.
const million = 1_000_000

func (f tracingFlags) checkTracing() error {
	var p problems
	if f.Tracing && (f.TracingRate < 0 || f.TracingRate > million) {
		p.add("--distributed-tracing-sampling-rate: must be from 0 to %d", million)
	}
	if _, _, err := net.SplitHostPort(f.TracingAddress); f.Tracing && err != nil {
		p.add("--distributed-tracing-address %q: must be HOST:PORT", f.TracingAddress)
	}
	return p.err()
}

// warnOfUnusedValues logs the values that are accepted, as in etcd, but have no effect.
func (c *serveCmd) warnOfUnusedValues(log *slog.Logger) {
	if c.Progress < 100*time.Millisecond {
		log.Warn("--watch-progress-notify-interval is raised to its minimum of 100ms")
	}
	for _, suite := range tls.CipherSuites() {
		if slices.Contains(trimmed(c.CipherSuites), suite.Name) && suite.SupportedVersions[0] == tls.VersionTLS13 {
			log.Warn("--cipher-suites does not restrict TLS 1.3; remove the item", "item", suite.Name)
		}
	}
	for _, host := range trimmed(slices.Concat(c.Hosts, c.AllowedHostnames)) {
		if _, _, err := net.SplitHostPort(host); err == nil {
			log.Warn("an item of --host-whitelist or --client-cert-allowed-hostname matches no host; remove its scheme "+
				"and port", "item", host)
		}
	}
}
