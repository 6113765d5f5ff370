package reconfig_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// emergency is a change with which survivors go on after ordinal 90, when one of them had come to 100.
func emergency(running config.Cluster) reconfig.Change {
	c := next(running)
	c.Survivors = &reconfig.Survivors{Ordinal: 90, Digest: [32]byte{1}, Newest: 100, Form: reconfig.FormOf(running)}
	return c
}

// TestWhatSurvivorsBegin: a change that nobody votes for names the state with which the epoch begins, and leaves the
// operators as they are.
func TestWhatSurvivorsBegin(t *testing.T) {
	t.Parallel()
	running, who := cluster(t, 1, 0), operators(1, "alice")
	good := document(t, emergency(running), "alice")
	if err := good.Check(running, who); err != nil {
		t.Error(err)
	}
	named(t, "nobody has signed", document(t, emergency(running)).Check(running, who), "signatures: ")
	for want, change := range map[string]func(*reconfig.Change){
		"operators: ":      func(c *reconfig.Change) { c.Operators = operators(1, "bob") },
		"survivors.form: ": func(c *reconfig.Change) { c.Survivors.Form.Sessions++ },
		"next.replica: no replica of the running epoch remains": func(c *reconfig.Change) {
			rekey(&c.Next, "x", 1, 2, 3, 4)
		},
	} {
		c := emergency(running)
		change(&c)
		named(t, want, document(t, c, "alice").Check(running, who), want)
	}
	good.Change.Next.Survivors[0]++
	named(t, "another state", good.Check(running, who), "next.survivors: it differs from the checkpoint")
}

// TestWhenSurvivorsBegin: what operators have signed for one emergency is of no use later, nor to a cluster that has
// gone on.
func TestWhenSurvivorsBegin(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	d := document(t, emergency(running), "alice")
	if err := d.CheckBegins(100, until); err != nil {
		t.Error(err)
	}
	named(t, "it has executed more", d.CheckBegins(101, until), "survivors.newest: the replica has executed ordinal 101")
	named(t, "it is too late", d.CheckBegins(100, until.Add(time.Second)), "until: ")
	named(t, "the cluster has to decide", document(t, next(running), "alice").CheckBegins(1, until), "survivors: ")
}
