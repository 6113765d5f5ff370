//go:build prime_minimal

package main

import (
	"log/slog"

	"google.golang.org/grpc/stats"
)

// startTracing refuses tracing, whose exporter is not in the minimal build.
func (f tracingFlags) startTracing(*slog.Logger) (handler stats.Handler, stop func(), err error) {
	if f.Tracing {
		return nil, nil, usage("--enable-distributed-tracing: not in the minimal build; use the full build")
	}
	return nil, func() {}, nil
}
