package apptest_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/apptest"
)

// hexLines cannot restore an update of more than 32 KiB.
type hexLines struct{ text []byte }

func newHexLines(int, string) (*hexLines, error) { return new(hexLines), nil }

func (h *hexLines) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte {
		h.text = fmt.Appendf(h.text, "%x\n", r.Payload)
		return nil
	}).Deliver(batch)
}

func (h *hexLines) Snapshot() (app.Snapshot, error) { return app.Bytes(bytes.Clone(h.text)), nil }

func (h *hexLines) Restore(from io.Reader) error {
	h.text = nil
	lines := bufio.NewScanner(from)
	for lines.Scan() {
		h.text = append(append(h.text, lines.Bytes()...), '\n')
	}
	return lines.Err()
}

func TestLargestPayloadIsTried(t *testing.T) {
	report, err := apptest.Run(newHexLines, apptest.Options{Updates: []string{"put a 1", "put b 2"}})
	if err != nil || report.Defect == nil {
		t.Fatalf("no defect: %v, %v", report, err)
	}
}
