package front

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// healthService begins the names of the methods of gRPC's health service.
const healthService = "/grpc.health.v1.Health/"

// liveness is the service that answers as /livez does. The default service, "", answers as /readyz does.
const liveness = "liveness"

type healthServer struct {
	healthpb.UnimplementedHealthServer
	s *Server
}

func (h healthServer) status(ctx context.Context, service string) *healthpb.HealthCheckResponse {
	answer, s := &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_NOT_SERVING}, h.s
	switch {
	case service != "" && service != liveness:
		answer.Status = healthpb.HealthCheckResponse_SERVICE_UNKNOWN
	case s.readOwnCopy(ctx) != nil:
	case service == liveness, s.standing.hasLeader() && s.noCorruption(ctx) == nil && s.readLatest(ctx) == nil:
		answer.Status = healthpb.HealthCheckResponse_SERVING
	}
	return answer
}

func (h healthServer) Check(
	ctx context.Context, r *healthpb.HealthCheckRequest,
) (*healthpb.HealthCheckResponse, error) {
	if answer := h.status(ctx, r.Service); answer.Status != healthpb.HealthCheckResponse_SERVICE_UNKNOWN {
		return answer, nil
	}
	return nil, status.Errorf(codes.NotFound, `unknown service; check "" for readiness, or %q`, liveness)
}

func (h healthServer) List(ctx context.Context, _ *healthpb.HealthListRequest) (*healthpb.HealthListResponse, error) {
	return &healthpb.HealthListResponse{Statuses: map[string]*healthpb.HealthCheckResponse{
		"": h.status(ctx, ""), liveness: h.status(ctx, liveness)}}, nil
}

// Watch reports each change of the status, including the one at the start of a drain.
func (h healthServer) Watch(r *healthpb.HealthCheckRequest, client healthpb.Health_WatchServer) error {
	ctx, last := client.Context(), healthpb.HealthCheckResponse_UNKNOWN
	for {
		ended := context.Cause(ctx)
		if answer := h.status(ctx, r.Service); answer.Status != last {
			if err := client.Send(answer); err != nil {
				return err
			}
			last = answer.Status
		}
		if ended != nil {
			return ended
		}
		select {
		case <-time.After(h.s.limits.probe):
		case <-ctx.Done():
		}
	}
}
