package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"net/url"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc/grpclog"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime-etcd/internal/front"
	"github.com/primebft/prime/cmd/prime-etcd/internal/settings"
	"github.com/primebft/prime/internal/sys/secret"
)

// runWithSettings executes a command line together with etcd's variables and configuration file.
func runWithSettings(on *commandline.Invocation, args []string) int {
	r, err := settings.Resolve(args, os.Environ())
	if r.Command == "serve" {
		// The command itself reports a single problem, but would stop there.
		if more := serveProblems(r.Args); err != nil || more != nil && strings.Contains(more.Error(), "\n") {
			err = errors.Join(err, more)
		}
	}
	if err != nil {
		for line := range strings.SplitSeq(secret.Redact(err.Error()), "\n") {
			fmt.Fprintln(on.Err, name+":", line)
		}
		return commandline.ExitUsage
	}
	if r.LogLevel != "" {
		_ = commandline.LogLevel(r.LogLevel).AfterApply(on) // the parser reports an invalid level
	}
	if len(r.Sources) > 0 {
		on.Log.Info("using etcd settings", "from", r.Sources)
	}
	for _, warning := range r.Warnings {
		on.Log.Warn(warning)
	}
	return commandline.Run(on, new(cli), r.Args)
}

// transportFlags are etcd's flags for gRPC and HTTP.
type transportFlags struct {
	MaxStreams   uint32        `name:"max-concurrent-streams" placeholder:"N" help:"Calls and streams per connection. Default: as many as the frontend serves in total."`
	PingMinTime  time.Duration `name:"grpc-keepalive-min-time" default:"5s" help:"Shortest interval between a client's pings."`
	PingInterval time.Duration `name:"grpc-keepalive-interval" default:"2h" help:"Ping a client after this long without traffic; 0 disables it."`
	PingTimeout  time.Duration `name:"grpc-keepalive-timeout" default:"20s" help:"Close a connection that does not answer a ping in this time; 0 disables pings."`
	CORS         []string      `name:"cors" placeholder:"ORIGIN" help:"Origins that browsers may call from, or *. Default: none for the JSON gateway."`
	Hosts        []string      `name:"host-whitelist" placeholder:"HOST" help:"Host names accepted in HTTP requests without TLS. Default: localhost, IP addresses, and the names in listen and advertised URLs."`
	Gateway      bool          `name:"enable-grpc-gateway" default:"true" help:"Serve the JSON gateway at /v3/. Disable it with --enable-grpc-gateway=false."`
	Pprof        bool          `name:"enable-pprof" help:"Serve profiles at /debug/pprof/."`
}

// transport checks the flags, and returns them as the frontend takes them.
func (f transportFlags) transport() (front.Transport, error) {
	t := front.Transport{MaxStreams: f.MaxStreams, PingMinTime: f.PingMinTime, PingInterval: f.PingInterval,
		PingTimeout: f.PingTimeout, CORS: trimmed(f.CORS), Hosts: trimmed(f.Hosts), NoGateway: !f.Gateway,
		Profiling: f.Pprof}
	var p problems
	if min(f.PingMinTime, f.PingInterval, f.PingTimeout) < 0 {
		p.add("--grpc-keepalive-min-time, -interval, -timeout: must not be negative")
	}
	if f.PingMinTime == 0 {
		t.PingMinTime = 5 * time.Minute // etcd then leaves gRPC's default in place
	}
	if f.PingInterval == 0 || f.PingTimeout == 0 {
		t.PingInterval = math.MaxInt64
	}
	for _, origin := range t.CORS {
		if u, err := url.Parse(origin); origin != "*" && (err != nil || u.Host == "" || u.Path != "" || hasExtras(u)) {
			p.add("--cors %q: must be * or an origin such as https://example.com", origin)
		}
	}
	return t, p.err()
}

// trimmed returns the items of a comma-separated list without blanks.
func trimmed(list []string) []string { return strings.Fields(strings.Join(list, " ")) }

// silenceGRPC turns off gRPC's own log, unless it is asked for. Any client can make it write a line for each call.
func silenceGRPC() {
	if os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL") == "" {
		grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, io.Discard))
	}
}
