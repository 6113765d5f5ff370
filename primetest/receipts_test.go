package primetest_test

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
	"github.com/primebft/prime/receipt"
)

// newPayments records each update. The query "paid? X" reports whether X was one of them.
func newPayments(int, string) (*app.Map, error) {
	return app.NewMap(func(state map[string]string, r app.Record) []byte {
		state[string(r.Payload)] = "paid"
		return []byte("OK")
	}, func(state map[string]string, payload []byte) ([]byte, bool) {
		name, ok := strings.CutPrefix(string(payload), "paid? ")
		return []byte(state[name]), ok
	}), nil
}

// verifyFile verifies a receipt's file against a directory.
func verifyFile(t *testing.T, r *receipt.Receipt, dir string) (receipt.Verdict, error) {
	t.Helper()
	trust, err := receipt.LoadTrust(dir)
	if err != nil {
		t.Fatal(err)
	}
	if r, err = receipt.Read(bytes.NewReader(r.Encode())); err != nil {
		t.Fatal(err)
	}
	return r.Verify(trust)
}

func TestReceiptOfQuery(t *testing.T) { vtime.Test(t, testReceiptOfQuery) }

func testReceiptOfQuery(t *testing.T) {
	c := primetest.New(t, newPayments)
	conn := c.Client()
	if _, err := conn.Submit(t.Context(), []byte("p1")); err != nil {
		t.Fatal(err)
	}
	if r, err := receipt.Query(t.Context(), conn, []byte("p2")); r != nil || !errors.Is(err, client.ErrNoQuery) {
		t.Errorf("an update as a query: %+v, %v", r, err)
	}
	for query, want := range map[string]string{"paid? p1": "paid", "paid? p2": ""} {
		r, err := receipt.Query(t.Context(), conn, []byte(query))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := verifyFile(t, r, c.Dir(1)); err != nil || string(r.Result) != want ||
			r.CheckPayload([]byte(query)) != nil {
			t.Errorf("%s: result %q, %v", query, r.Result, err)
		}
	}

	c.Isolate(1, 2) // the replicas still answer queries, but order nothing
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := receipt.Query(ctx, conn, []byte("paid? p1"))
	if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, client.ErrOutcomeUnknown) ||
		!strings.Contains(err.Error(), "cannot order") {
		t.Errorf("without a quorum: %v", err)
	}
	c.Heal()
}

// TestEvidenceIsRenewed: a receipt lasts while f+1 of its signers remain, and a query then proves the payment again.
//
//make:test-long
func TestEvidenceIsRenewed(t *testing.T) { vtime.Test(t, testEvidenceIsRenewed) }

func testEvidenceIsRenewed(t *testing.T) {
	long(t)
	c := primetest.New(t, newPayments)
	result, err := c.Client().Submit(t.Context(), []byte("p1"))
	if err != nil {
		t.Fatal(err)
	}
	original, err := receipt.Get(t.Context(), result)
	if err != nil {
		t.Fatal(err)
	}
	for id := 1; id <= 3; id++ {
		c.Replace(id)
		c.WaitConverged()
		v, err := verifyFile(t, original, c.Dir(4))
		if id == 3 && !errors.Is(err, receipt.ErrRetired) ||
			id < 3 && (err != nil || v.Current != 4-id || v.Required != 2 || v.CurrentEpoch != c.Config().Epoch) {
			t.Errorf("after %d replacements: %+v, %v", id, v, err)
		}
	}
	c.Replace(4)
	c.WaitConverged()

	query := []byte("paid? p1")
	renewed, err := receipt.Query(t.Context(), c.Client(), query)
	if err == nil {
		err = renewed.Attach(query)
	}
	if err != nil || string(renewed.Result) != "paid" {
		t.Fatalf("%+v, %v", renewed, err)
	}
	operator, _ := c.Operator()
	for _, dir := range []string{operator.Dir, c.Dir(1), c.Dir(4)} {
		if v, err := verifyFile(t, original, dir); err == nil {
			t.Errorf("%s accepts the original receipt: %+v", dir, v)
		}
		if v, err := verifyFile(t, renewed, dir); err != nil || v.Basis != receipt.Trusted || v.Current != 4 {
			t.Errorf("%s: %+v, %v", dir, v, err)
		}
	}
}
