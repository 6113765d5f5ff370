package manage_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/manage"
)

// A program signs a change file only if the change is one that it expects.
func ExampleCluster_Sign() {
	cluster := manage.Cluster{Dir: "plant-7", Confirm: func(_ string, plan manage.Plan) error {
		if plan.Survivors != nil || plan.Reset {
			return errors.New("a forced reconfiguration needs a person's approval")
		}
		for _, d := range append(plan.Adopted, plan.Differences...) {
			if d.Setting != "epoch" && d.Setting != "limits.sessions" {
				return fmt.Errorf("not allowed: %s", d)
			}
		}
		return nil
	}}
	if _, err := cluster.Sign(context.Background(), "change.json", must(config.ReadKey("operator.key"))); err != nil {
		log.Fatal(err)
	}
}

// A new replica replaces r4, and fetches the state when it is opened. In production, call Keygen, JoinRunning and
// InstallOperators on its own machine, so that its private key stays there. If the next epoch needs new replicas for
// its quorum, use Change.Out, start them with Result.Next, and then call Submit.
func ExampleCluster_Reconfigure_replace() {
	r4, _, err := config.Keygen("r4", config.Replica{ID: 4, PeerAddress: "db5:7100", ClientAddress: "db5:7101"})
	if err != nil {
		log.Fatal(err)
	}
	cluster, operator := manage.Cluster{Dir: "plant-7"}, must(config.ReadKey("operator.key"))
	change := manage.Change{Edits: config.Edits{Replace: []config.Replica{r4}}}
	result := must(cluster.Reconfigure(context.Background(), change, operator))
	must(config.JoinRunning("r4", result.Next, config.LAN()))
	if err := manage.InstallOperators("r4", result.Operators); err != nil {
		log.Fatal(err)
	}
}
