package primetest_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
	"github.com/primebft/prime/receipt"
)

func storedChangesApp(int, string) (app.Application, error) {
	return app.WithMap(map[string]string{}, func(r app.Record) []byte { return []byte("ok") }), nil
}

func storedChangesMust[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// Release 5 offers two ways to keep receipts small: store the changes once, as JSON, or omit Configuration. After
// ordinary replacements, such receipts must still verify with the first files. Rules 7 are the control.
//
//make:test-long
func TestReceiptsVerifyWithStoredChanges(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, rules := range []int{7, config.NewestRules} {
		vtime.Run(t, fmt.Sprint("rules", rules), func(t *testing.T) {
			c := primetest.New(t, storedChangesApp,
				primetest.WithConfig(func(c *config.Cluster, _ *config.Node) { c.Rules = rules }))
			operator, _ := c.Operator()
			trust := storedChangesMust(receipt.LoadTrust(operator.Dir))
			c.Replace(4)
			c.Replace(3)
			c.WaitConverged()
			vtime.Elapse(5 * time.Second)
			fetched := storedChangesMust(receipt.Fetch(t.Context(), c.Config()))
			var stored []receipt.Change
			storedChangesMust(0, json.Unmarshal(storedChangesMust(json.Marshal(fetched)), &stored))
			c.Kill(2) // so that a new replica is always among the two signers
			r := storedChangesMust(receipt.New(storedChangesMust(c.Client().Submit(t.Context(), []byte("pay")))))
			r.Changes = fetched
			storedChangesMust(r.Verify(trust))

			r.Changes = stored
			if _, err := r.Verify(trust); err != nil {
				t.Errorf("with changes that were stored as JSON: %v", err)
			}
			r.Changes, r.Configuration = fetched, nil
			if _, err := storedChangesMust(receipt.Read(bytes.NewReader(r.Encode()))).Verify(trust); err != nil {
				t.Errorf("encoded without Configuration: %v", err)
			}
		})
	}
}

// What ReadChanges returns can be stored as JSON and read again, also for a replica that has joined.
func TestChangesOfJoinedReplicaCanBeStored(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	vtime.Test(t, func(t *testing.T) {
		c := primetest.New(t, storedChangesApp,
			primetest.WithConfig(func(c *config.Cluster, _ *config.Node) { c.Rules = 7 }))
		c.Replace(4)
		c.WaitConverged()
		vtime.Elapse(5 * time.Second)
		text := storedChangesMust(json.Marshal(storedChangesMust(receipt.ReadChanges(c.Dir(4)))))
		if err := json.Unmarshal(text, new([]receipt.Change)); err != nil {
			t.Errorf("%.40s cannot be read again: %v", text, err)
		}
	})
}
