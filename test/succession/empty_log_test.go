package succession

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
)

// r1 enters epoch 2, and fails before it has a log there. Then the quorum is lost, so its start cannot finish. It must
// still offer the state with which the epoch began.
func TestSurvivorWithEmptyLogOffersItsState(t *testing.T) {
	for survivors := 1; survivors <= 2; survivors++ {
		t.Run(fmt.Sprint(survivors, " survivors"), func(t *testing.T) {
			run(t, func(t *testing.T, c cluster) {
				kept := c.add(c.Client(), 5)
				c.WaitConverged()
				undo := vfs.Intercept(c.Dir(1), func(op vfs.Op) (func(), error) {
					if strings.Contains(op.Path, datadir.LogDir+"-2") {
						return nil, syscall.EIO
					}
					return nil, nil
				})
				manager, _ := c.sign(settingChange("name=other"))
				_, err := manager.Submit(t.Context(), changeFile)
				c.must(err)
				c.must(vfs.Remove(changeFile))
				c.Wait("r1 to fail", func() bool { return c.Replica(1).Err() != nil })
				undo()
				for _, id := range append(c.IDs()[survivors:], 1) {
					c.Kill(id)
				}
				c.Restart(1)
				vtime.Elapse(30 * time.Second)
				if s := c.Replica(1).Status(); s.Epoch != 2 || !strings.HasPrefix(s.State, "starting") {
					t.Fatalf("r1 is in epoch %d: %s", s.Epoch, s.State)
				}
				c.forceWithSpares(survivors)
				c.wantCount(c.Client(), kept)
			})
		})
	}
}
