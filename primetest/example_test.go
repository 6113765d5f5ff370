package primetest_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/primebft/prime/primetest"
)

// A leader proposes conflicting orders. The other replicas prove it faulty and replace it, and the update is executed
// exactly once. In your own tests, t is the test's *testing.T.
func Example() {
	runAsTest(func(t testing.TB) {
		c := primetest.New(t, newCounter)
		old := c.AttackLeader("two-proposals")

		result, err := c.Client().Submit(context.Background(), []byte("42"))
		if err != nil {
			t.Fatal(err)
		}
		leader := c.WaitNewLeader(old)
		c.WaitConverged()
		fmt.Println("result:", string(result.Value))
		fmt.Println("at the new leader:", c.App(leader).total.Load())
	})
	// Output:
	// result: 42
	// at the new leader: 42
}
