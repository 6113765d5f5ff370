package main

import (
	"slices"
	"testing"

	apps "k8s.io/api/apps/v1"
	"sigs.k8s.io/yaml"
)

// TestSidecar checks that Kubernetes knows every field, and that both probes use the proxy's admin endpoint.
func TestSidecar(t *testing.T) {
	var d apps.Deployment
	if err := yaml.UnmarshalStrict([]byte(read(t, "../../examples/proxy/sidecar.yaml")), &d); err != nil {
		t.Fatal(err)
	}
	c := d.Spec.Template.Spec.InitContainers[0]
	if c.StartupProbe == nil || c.ReadinessProbe == nil {
		t.Fatal("the proxy needs a startup probe and a readiness probe")
	}
	startup, ready := c.StartupProbe.TCPSocket, c.ReadinessProbe.HTTPGet
	if !slices.Contains(c.Args, "--admin=:"+ready.Port.String()) || startup.Port != ready.Port ||
		ready.Path != "/readyz" {
		t.Errorf("the probes %v and %v do not match the arguments %q", startup, ready, c.Args)
	}
}
