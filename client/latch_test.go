package client

import (
	"testing"
	"testing/synctest"
)

// Result and Done wait for the outcome, whether Done is first called before it or afterwards.
func TestResultAndDone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 8)
		for _, selected := range []bool{false, true} {
			p, _ := c.SubmitAsync(t.Context(), nil)
			returned := make(chan error, 2)
			go func() {
				_, err := p.Result()
				returned <- err
			}()
			if selected {
				go func() {
					<-p.Done()
					returned <- nil
				}()
			}
			if synctest.Wait(); len(returned) != 0 || (p.done.ch != nil) != selected {
				t.Errorf("selected %v: %d calls returned early, channel %v", selected, len(returned), p.done.ch)
			}
			succeed(c, p)
			if <-p.Done(); <-returned != nil {
				t.Errorf("selected %v: %v", selected, p.err)
			}
		}
	})
}
