package transporttest_test

import (
	"testing"

	"github.com/primebft/prime/internal/lab/transport/memory"
	"github.com/primebft/prime/internal/lab/transport/transporttest"
)

// A transport implementation runs the conformance suite from one of its tests.
func Example() {
	testConformance := func(t *testing.T) {
		transporttest.Run(t, func(_ *testing.T, s transporttest.Setup) transporttest.Opener {
			return memory.New(memory.Options{
				Replicas:    s.Replicas,
				BudgetBytes: s.BudgetBytes,
				MaxFrame:    s.MaxFrame,
			}).Endpoint
		})
	}
	_ = testConformance // in a test file, declare it as func TestConformance(t *testing.T)
}
