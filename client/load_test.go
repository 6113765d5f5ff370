package client_test

import (
	"testing"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestLoad checks that a client works from a cluster.toml and a PEM key, and that Load refuses other files.
func TestLoad(t *testing.T) { vtime.Test(t, testLoad) }

func testLoad(t *testing.T) {
	file := clusterFile(t, gatewaytest.New(t, four(), nil))
	certFile, keyFile := pemFiles(t, gatewaytest.Key("alice"))
	cfg, err := client.Load(file, keyFile)
	if err != nil {
		t.Fatal(err)
	}
	if r, err := dial(t, cfg).Submit(t.Context(), []byte("go")); err != nil || string(r.Value) != "ok:go" {
		t.Fatal(r, err)
	}
	if _, err = client.Load(file, certFile); err == nil {
		t.Error("a certificate was taken for a key")
	}
	if _, err = client.Load(keyFile, keyFile); err == nil {
		t.Error("a key was taken for a cluster.toml")
	}
}
