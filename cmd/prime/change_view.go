package main

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/manage"
)

// changeView is the result of prime change as scripts see it.
type changeView struct {
	Outcome     string              `json:"outcome"` // unchanged, planned, written, signed, running or migration-failed
	Epoch       uint32              `json:"epoch"`   // that the change begins, or that runs if there is nothing to change
	Digest      string              `json:"digest"`  // of that epoch's configuration
	Differences []config.Difference `json:"differences"`
	Replicas    []memberView        `json:"replicas"` // of the epoch before
	Left        []string            `json:"left"`     // what is left to do
	Survivors   *survivorsView      `json:"survivors,omitempty"`
	PauseS      float64             `json:"pause_s,omitempty"` // of updates, as the trial of a migration has measured it
}

// memberView is a replica as it has answered.
type memberView struct {
	ID      int    `json:"id"`
	Away    string `json:"away,omitempty"` // why it does not answer
	Version string `json:"version,omitempty"`
	Epoch   uint32 `json:"epoch,omitempty"`
	Behind  uint64 `json:"behind"` // ordinals
}

// survivorsView is what scripts see of a change that survivors begin.
type survivorsView struct {
	Ordinal     uint64 `json:"ordinal"`      // the next epoch goes on after it
	Vouched     []int  `json:"vouched"`      // replicas that have this state
	GivenUpTo   uint64 `json:"given_up_to"`  // what a survivor has executed after Ordinal, up to this; 0: nothing
	GivenUpBy   []int  `json:"given_up_by"`  // who has executed that
	UnknownTo   uint64 `json:"unknown_to"`   // what lost replicas may have executed after that; 0: nothing
	UnknownMore bool   `json:"unknown_more"` // or what no survivor has heard of
	Forgetful   []int  `json:"forgetful"`    // survivors that may have executed more than they remember
}

// prepare reads the operator's key, and finds out whether there is anybody to ask, before the replicas have any work.
func (c askFlags) prepare(g *globals, file string) (ed25519.PrivateKey, error) {
	if file == "" {
		return nil, usageError(errors.New("--operator-key: your operator private key is required, except with --dry-run"))
	}
	key, err := config.ReadKey(file)
	if err != nil {
		return nil, err
	}
	return key, c.mayAsk(g)
}

// mayAsk returns an error if --yes is missing and standard input is not a terminal.
func (c askFlags) mayAsk(g *globals) error {
	if file, ok := g.in.(*os.File); c.Yes || ok && term.IsTerminal(int(file.Fd())) {
		return nil
	}
	return usageError(errors.New("--yes: cannot ask for confirmation without a terminal; add --yes to proceed"))
}

// confirm asks at the terminal.
func (c askFlags) confirm(g *globals, question string) error {
	if c.Yes {
		return nil
	}
	fmt.Fprintf(g.err, "%s [y/N] ", question)
	yes, err := answered(g.ctx, g.in)
	switch {
	case err != nil:
		fmt.Fprintln(g.err) // the cursor is behind the question
		return err
	case !yes:
		return errors.New("not confirmed: nothing has changed")
	}
	return nil
}

// answered reads yes or no.
func answered(ctx context.Context, in io.Reader) (bool, error) {
	lines := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(in).ReadSlice('\n') // at most one buffer; the end of input means no
		lines <- strings.ToLower(strings.TrimSpace(string(line)))
	}()
	select {
	case line := <-lines:
		return line == "y" || line == "yes", nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// cluster returns the cluster of --dir. It prints the plan to standard output and progress to standard error.
func (c changeFlags) cluster(g *globals, timeout time.Duration) manage.Cluster {
	return manage.Cluster{Dir: c.Dir, Timeout: timeout, Unattended: c.Yes,
		Confirm: func(question string, _ manage.Plan) error { return c.confirm(g, question) },
		Progress: func(p manage.Progress) {
			switch {
			case p.Step == manage.StepWarning:
				fmt.Fprintln(g.err, "prime:", p.Text)
			case p.Step != manage.StepPlanned:
				fmt.Fprintln(g.err, p.Text)
			case !c.JSON:
				fmt.Fprintln(g.out, p.Text)
			}
		}}
}

// print prints the result of a change. survivors is nil unless this command has planned a forced reconfiguration.
func (c changeFlags) print(g *globals, r *manage.Result, survivors *manage.Survivors) error {
	if !c.JSON {
		printSummary(g, r.Summary, r.Left)
		return nil
	}
	view := changeView{Outcome: string(r.Outcome), Epoch: r.Next.Epoch, Digest: fmt.Sprintf("%x", r.Next.Digest()),
		Differences: append([]config.Difference{}, r.Differences...), Left: append([]string{}, r.Left...),
		Survivors: (*survivorsView)(survivors), PauseS: r.Pause.Seconds()}
	for _, m := range r.Replicas {
		v := memberView{ID: m.ID, Version: m.Version, Epoch: m.Epoch, Behind: m.Behind}
		if m.Err != nil {
			v.Away = m.Err.Error()
		}
		view.Replicas = append(view.Replicas, v)
	}
	return g.printJSON(view)
}

// printSummary prints an outcome and the operator's remaining steps.
func printSummary(g *globals, summary string, left []string) {
	fmt.Fprintln(g.out, summary)
	for _, line := range left {
		fmt.Fprintln(g.out, line)
	}
}
