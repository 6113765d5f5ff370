//go:build !prime_minimal

package main

import (
	"context"
	"log/slog"
	"time"

	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	"go.opentelemetry.io/otel/sdk/trace"
	"google.golang.org/grpc/stats"

	"github.com/primebft/prime/internal/sys/throttle"
)

// flushTimeout limits the export of the last spans at exit.
const flushTimeout = 2 * time.Second

// startTracing returns the gRPC handler that creates spans, or nil if tracing is disabled. stop exports the last ones.
func (f tracingFlags) startTracing(log *slog.Logger) (handler stats.Handler, stop func(), err error) {
	if !f.Tracing {
		return nil, func() {}, nil
	}
	if err := f.checkTracing(); err != nil {
		return nil, nil, err
	}
	exporter, err := otlptracegrpc.New(context.Background(), otlptracegrpc.WithInsecure(),
		otlptracegrpc.WithEndpoint(f.TracingAddress))
	if err != nil {
		return nil, nil, usage("--distributed-tracing-address %q: %v", f.TracingAddress, err)
	}
	warnings := throttle.New(log)
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) {
		warnings.Warn("cannot export spans; check the collector at --distributed-tracing-address", slog.Any("error", err))
	}))
	service := []attribute.KeyValue{attribute.String("service.name", f.TracingService)}
	if f.TracingInstance != "" {
		service = append(service, attribute.String("service.instance.id", f.TracingInstance))
	}
	provider := trace.NewTracerProvider(trace.WithBatcher(exporter),
		trace.WithResource(resource.NewSchemaless(service...)),
		trace.WithSampler(trace.ParentBased(trace.TraceIDRatioBased(float64(f.TracingRate)/million))))
	handler = otelgrpc.NewServerHandler(otelgrpc.WithTracerProvider(provider),
		otelgrpc.WithPropagators(propagation.TraceContext{}))
	return handler, func() {
		ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
		defer cancel()
		_ = provider.Shutdown(ctx) // spans that cannot be exported are dropped
	}, nil
}
