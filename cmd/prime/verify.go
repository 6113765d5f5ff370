package main

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/textfile"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/receipt"
)

// verifyCmd is prime verify.
type verifyCmd struct {
	File              string   `arg:"" help:"The receipt."`
	Dir               string   `placeholder:"DIR" help:"Trusted configuration of any epoch: a cluster or replica directory, or your own copy of cluster.toml."`
	Changes           []string `sep:"none" placeholder:"PATH" help:"Untrusted source of further reconfigurations: a replica directory, or a later --full receipt."`
	Payload           *string  `emptyok:"" placeholder:"TEXT" help:"Also verify that the receipt answers this update. - reads its exact bytes from standard input."`
	AcceptRetiredKeys bool     `help:"Accept signing keys that were since rotated or replaced. An attacker who has stolen such keys can forge the receipt."`
	JSON              bool     `name:"json" help:"Print JSON, with the payload and the result in base64."`
}

// Help is shown below the flags.
func (*verifyCmd) Help() string {
	return `Verifies, without contacting the cluster, that f+1 replicas signed the receipt. A receipt proves that a
client's update was executed at a position in the order, with a given result. If it carries the payload, or
with --payload, it also proves the content of the update. It does not prove when the update was executed.

The signers' keys must be derivable from files that you trust: the cluster.toml in --dir and, if present, the
operators.toml and the epochs directory next to it. Never take these files from the party that presents the receipt.
f+1 of the keys must be in the newest of these files, or be from a later epoch. The output shows how many still are.

Exits with 0 if the receipt is valid, with 1 if it is invalid or the cluster has discarded the update, and with 2 if
a file is missing.

Example:
  prime verify --dir demo/r1 breaker-7.json
  prime verify --dir demo/r1 --payload "open breaker 7" breaker-7.json
  prime verify --dir trusted/cluster.toml --changes newer.json --json breaker-7.json`
}

// verified is a verdict as scripts see it.
type verified struct {
	Holds  bool        `json:"holds"`
	Reason string      `json:"reason,omitempty"` // why not: format, cluster, signatures, chain, payload, undone or retired
	Error  string      `json:"error,omitempty"`
	Signed *signedView `json:"signed,omitempty"` // only if the signatures prove it
}

// signedView is what replicas have signed, and on what that rests.
type signedView struct {
	Cluster string `json:"cluster"` // hex
	submitted
	Update    string        `json:"update,omitempty"` // SHA-256 of the payload, in hex
	Payload   []byte        `json:"payload,omitzero"` // base64; only if the signatures cover it
	Signers   []int         `json:"signers"`
	KeysEpoch uint32        `json:"keys_epoch"`
	F         int           `json:"f"`
	Basis     receipt.Basis `json:"basis"`
	Undone    uint32        `json:"undone,omitempty"` // the epoch that began without the update
	Current   currentKeys   `json:"current"`
	Unless    string        `json:"unless"`
	NotShown  string        `json:"not_shown"`

	ignored int // signatures that are not valid with the keys of KeysEpoch
}

// currentKeys says how many of the signing keys are in the newest epoch that the verifier knows.
type currentKeys struct {
	Keys     int    `json:"keys"`
	Required int    `json:"required"`
	Epoch    uint32 `json:"epoch"`
}

const (
	notShown        = "the content of the update, when it was executed, or whether it still has an effect"
	notShownIfNamed = "when the update was executed, or whether it still has an effect"
	// maxPayload is the largest value of limits.update_bytes.
	maxPayload = 1 << 20
	// maxPrinted is the size of the largest payload or result that is printed without --json.
	maxPrinted = 4 << 10
	// backupPrefix begins the file of prime backup.
	backupPrefix = "primebak"
)

// whyNot names for scripts why a receipt does not hold.
var whyNot = map[error]string{receipt.ErrFormat: "format", receipt.ErrCluster: "cluster",
	receipt.ErrSignatures: "signatures", receipt.ErrChain: "chain", receipt.ErrUndone: "undone",
	receipt.ErrPayload: "payload", receipt.ErrRetired: "retired"}

// Run checks the receipt.
func (c *verifyCmd) Run(g *globals) error {
	if c.Dir == "" {
		return usageError(errors.New("--dir: a receipt cannot be verified against its own keys; " +
			"specify a cluster.toml that you trust, or a replica directory such as demo/r1"))
	}
	trust, err := receipt.LoadTrust(c.Dir)
	if err != nil {
		return usageError(err)
	}
	trust.AcceptRetiredKeys = c.AcceptRetiredKeys
	more, err := c.moreChanges()
	if err != nil {
		return usageError(fmt.Errorf("--changes: %w", err))
	}
	payload, err := c.readPayload(g)
	if err != nil {
		return usageError(fmt.Errorf("--payload: %w", err))
	}
	var verdict receipt.Verdict
	r, err := readReceipt(c.File)
	if err == nil {
		r.Changes = append(r.Changes, more...)
		verdict, err = c.verify(g, r, trust)
	}
	if c.Payload != nil && (verdict.Signers != nil || errors.Is(err, receipt.ErrRetired)) {
		if mismatch := r.Attach(payload); mismatch != nil {
			verdict, err = receipt.Verdict{}, explainMismatch(r, payload, mismatch)
		}
	}
	v := verified{Holds: err == nil}
	for known, reason := range whyNot {
		if errors.Is(err, known) {
			v.Reason, v.Error = reason, err.Error()
		}
	}
	if err != nil && v.Reason == "" {
		return usageError(err)
	}
	if verdict.Signers != nil {
		v.Signed = newSignedView(r, verdict)
	}
	return c.print(g, &v, trust.Cluster.Name, err)
}

// verify adds the reconfigurations of the replicas in a cluster directory. Like --changes, they are untrusted.
func (c *verifyCmd) verify(g *globals, r *receipt.Receipt, trust receipt.Trust) (receipt.Verdict, error) {
	for _, replica := range clusterdir.Members(c.Dir) { // all of them, because only one may know of a rollback
		changes, err := receipt.ReadChanges(replica)
		if err != nil { // another replica may be readable; otherwise Verify has the remedy
			fmt.Fprintf(g.err, "warning: a rollback that only %s has recorded is not detected: %v\n", replica, err)
		}
		r.Changes = append(r.Changes, changes...)
	}
	return r.Verify(trust)
}

// readPayload returns the update that --payload names.
func (c *verifyCmd) readPayload(g *globals) ([]byte, error) {
	if c.Payload == nil {
		return nil, nil
	}
	if *c.Payload != "-" {
		return []byte(*c.Payload), nil
	}
	payload, err := vfs.ReadAll(g.in, maxPayload)
	if vfs.IsTooLarge(err) {
		err = errors.New("standard input is larger than any update (1 MiB); pass only the submitted bytes")
	}
	return payload, err
}

// explainMismatch names the cause if the receipt covers the payload's text, but not its bytes. That is no match,
// because an application may distinguish the two.
func explainMismatch(r *receipt.Receipt, payload []byte, mismatch error) error {
	text := textfile.Text(payload)
	if r.CheckPayload(text) != nil && r.CheckPayload(bytes.TrimSuffix(text, []byte("\n"))) != nil {
		return mismatch
	}
	return fmt.Errorf("%w: it differs from the update only in line ends, a byte order mark or UTF-16 encoding; pass "+
		"the exact bytes, for example as --payload TEXT", receipt.ErrPayload)
}

// readReceipt reads a receipt's file.
func readReceipt(file string) (r *receipt.Receipt, err error) {
	f, err := os.Open(file)
	if err == nil {
		defer f.Close()
		in := bufio.NewReader(f)
		if prefix, _ := in.Peek(len(backupPrefix)); string(prefix) == backupPrefix { // Read reports I/O errors
			return nil, fmt.Errorf("%w: it is a backup; verify it with prime backup check", receipt.ErrFormat)
		}
		r, err = receipt.Read(in)
	}
	if err != nil && !errors.Is(err, receipt.ErrFormat) {
		err = fmt.Errorf("%s: %s; specify a file created by prime submit --receipt", file, fsutil.Reason(err))
	}
	return r, err
}

// moreChanges are those of --changes.
func (c *verifyCmd) moreChanges() (all []receipt.Change, err error) {
	for _, path := range c.Changes {
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			some, err := receipt.ReadChanges(path)
			if err != nil {
				return nil, err
			}
			if len(some) == 0 {
				return nil, fmt.Errorf(
					"%s contains no reconfigurations; specify a directory that contains a replica's epochs directory", path)
			}
			all = append(all, some...)
			continue
		}
		other, err := readReceipt(path)
		if errors.Is(err, receipt.ErrFormat) {
			err = fmt.Errorf("%s: %w", path, err)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, other.Changes...)
	}
	return all, nil
}

func newSignedView(r *receipt.Receipt, v receipt.Verdict) *signedView {
	s := &signedView{Cluster: hex.EncodeToString(r.Cluster[:]), Signers: v.Signers, KeysEpoch: v.Epoch, F: v.F,
		Basis: v.Basis, Undone: v.Undone, NotShown: notShown, Payload: r.Payload,
		ignored: len(r.Signatures) - len(v.Signers),
		Current: currentKeys{v.Current, v.Required, v.CurrentEpoch},
		submitted: submitted{r.Epoch, r.Ordinal, r.Index, hex.EncodeToString(r.Client[:]), r.Seq,
			append([]byte{}, r.Result...)},
		Unless: fmt.Sprintf("more than %d of the replica keys of epoch %d were compromised, then or later",
			v.F, v.Epoch),
	}
	if r.Update != [32]byte{} {
		s.Update, s.NotShown = hex.EncodeToString(r.Update[:]), notShownIfNamed
	}
	if v.Basis != receipt.Trusted {
		s.Unless += ", or keys that signed the changes"
	}
	return s
}

// basisText says to people why keys are believed.
var basisText = map[receipt.Basis]string{
	receipt.Trusted:  "which you trust",
	receipt.Forward:  "derived from your trusted epoch by signed rosters or changes",
	receipt.Backward: "from which signed changes lead to your trusted epoch",
}

// text describes what was proved.
func (s *signedView) text(cluster string) string {
	var b strings.Builder
	row := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "  %-10s %s\n", name, fmt.Sprintf(format, args...))
	}
	fmt.Fprintf(&b, "cluster %s has executed update %d of client %s\n", cluster, s.Seq, s.Client)
	row("place", "%d.%d in epoch %d", s.Ordinal, s.Index, s.Epoch)
	if s.Payload != nil {
		row("payload", "%s", quoteBytes(s.Payload))
	}
	row("result", "%s", quoteBytes(s.Result))
	if s.Update != "" {
		row("update", "SHA-256 %s", s.Update)
	}
	signers := make([]string, len(s.Signers))
	for i, id := range s.Signers {
		signers[i] = fmt.Sprint("r", id)
	}
	row("signed by", "%s with the keys of epoch %d, %s", strings.Join(signers, ", "), s.KeysEpoch, basisText[s.Basis])
	if s.ignored > 0 {
		row("ignored", "%d of the signatures: not valid with the keys of that epoch", s.ignored)
	}
	remark := ""
	if s.Current.Keys < s.Current.Required {
		remark = "; too few to exclude a forgery with retired keys"
	} else if s.Basis == receipt.Forward {
		remark = "; your trusted files are older, so they cannot show later changes"
	}
	row("current", "%d of these keys as of epoch %d, %d required%s", s.Current.Keys, s.Current.Epoch,
		s.Current.Required, remark)
	row("unless", "%s", s.Unless)
	row("not shown", "%s", s.NotShown)
	return b.String()
}

// quoteBytes returns a Go string literal, which is unambiguous and cannot control a terminal. Printable text with
// double quotes, such as JSON, gets backquotes instead of escapes.
func quoteBytes(b []byte) string {
	switch {
	case len(b) > maxPrinted:
		return fmt.Sprintf("%d bytes with SHA-256 %x; use --json to print them", len(b), sha256.Sum256(b))
	case bytes.ContainsRune(b, '"') && bytes.Equal(escapeControls(b), b):
		return fmt.Sprintf("%#q", b)
	}
	return fmt.Sprintf("%q", b)
}

// print says the verdict, and ends the command by it.
func (c *verifyCmd) print(g *globals, v *verified, cluster string, refusal error) error {
	if c.JSON {
		if err := g.printJSON(v); err != nil || v.Holds {
			return err
		}
		return errReported
	}
	if v.Signed != nil {
		if !v.Holds {
			fmt.Fprintln(g.out, "NOT VALID; the receipt only claims that")
		}
		fmt.Fprint(g.out, v.Signed.text(cluster))
	}
	switch {
	case v.Holds:
		return nil
	case errors.Is(refusal, receipt.ErrChain) && !errors.Is(refusal, succession.ErrUnproven):
		return fmt.Errorf("%s is not valid: %s; use --changes to add the reconfigurations from a replica that took "+
			"part in them, or from a later receipt created with --full", c.File, v.Error)
	}
	return fmt.Errorf("%s is not valid: %s", c.File, v.Error)
}
