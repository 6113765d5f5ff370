// Package manage administers a cluster from code: it reconfigures the cluster, collects operators' signatures, and
// takes, checks and restores backups. The commands prime change, prime backup and prime restore are built on it, so
// both have the same checks and use the same files. Each command is one call, so a program cannot skip a check.
//
// Start with [Cluster]. Keys are Ed25519 keys behind [crypto.Signer], so a device or a key service can hold them.
// A signer receives the whole message, not a hash, and its signature is verified before it is used.
//
// Errors match the variables of this package with [errors.Is]. Their text is that of the commands: a flag in a message,
// such as --absent, stands for the field of the same name. The package never prints.
package manage

import (
	"crypto/ed25519"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/backup"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/sys/errkind"
)

// The kinds of errors. An error can match several of them, and also the error of a context that has ended.
var (
	// ErrInvalid means that an argument or a configuration file is wrong, so repeating the call does not help. The
	// commands exit with 2. For a fault in a configuration, config.Problems returns the details.
	ErrInvalid = errkind.ErrInvalid
	// ErrNotOperator means that a key does not belong to an operator, or that the cluster has no operators.
	ErrNotOperator = clusterdir.ErrNotOperator
	// ErrSignatures means that too few operators have signed, or that a signature in a file is invalid.
	ErrSignatures = errors.New("the change lacks valid signatures")
	// ErrUnavailable means that too few replicas respond, or that a replica whose vote is needed cannot or does not vote.
	ErrUnavailable = survey.ErrUnavailable
	// ErrConflict means that another change was committed first, or that the change has expired. Create it again,
	// unless the error says to complete another forced reconfiguration.
	ErrConflict = errors.New("the change can no longer be committed")
	// ErrPending means that replicas have received the signed change, so it has taken effect or may still do so: even if
	// the vote failed, a faulty replica can submit it until Plan.Until, or until another change is committed. The
	// deadline is in the cluster's agreed time, and a change that was proposed before it can take effect after it. So
	// waiting does not resolve the error: repeat Submit until it succeeds or returns ErrConflict, or see Reconfigure.
	// Only it and ErrMigration come with a Result. After any other error, the call has not changed the cluster.
	ErrPending = errors.New("the change may still take effect")
	// ErrMigration means that the application version has changed, but that the database's migration has failed on all
	// replicas, because the data has changed since its trial. A failed trial is ErrUnavailable, like any refused vote.
	ErrMigration = errors.New("the migration has failed")
	// ErrNoCheckpoint means that the cluster has nothing to back up yet.
	ErrNoCheckpoint = reader.ErrNoCheckpoint
	// ErrBadBackup means that a file is not a usable backup: it is damaged, lacks signatures or has another format.
	ErrBadBackup = errors.New("not a valid backup")
	// ErrUntrusted means that a backup cannot be traced to the trusted configuration.
	ErrUntrusted = backup.ErrUntrusted
)

// epochTimeout is the default time to wait for the next epoch.
const epochTimeout = 10 * time.Minute

// Cluster is an operator's access to a cluster. Only Dir is required. It holds no connections and needs no closing.
// Calls may run concurrently, but of two changes for the same epoch only one takes effect; Reconfigure may retry.
type Cluster struct {
	// Dir is a directory with cluster.toml and operators.toml, or the path of cluster.toml. The files may be from an
	// earlier epoch. Reconfigure, Sign and Submit update them after Confirm, except in the directory of a replica.
	// Other operators than those of operators.toml are signed or saved only if signed changes lead to them. Without that
	// file, a call signs only if it has the keys of all operators, and all are required.
	Dir string
	// Timeout limits the wait for the next epoch (default 10 minutes), and for a backup or checkpoint (default 3 hours).
	// By default, a backup's time begins again whenever its transfer gains.
	Timeout time.Duration
	// Confirm is called after all checks, before a change or a restore is signed or a change file is submitted. If it
	// returns an error, the call ends with that error. question is the prompt of the commands. Nil accepts a plan, and
	// implies Unattended. Sign, a forced reconfiguration and a reset can forge or lose data, and require Confirm.
	//
	// If the trial of a migration then shows that it pauses updates for over a second, or stops replicas, Confirm is
	// called again, with Plan.Pause and Plan.Stopping.
	//
	// A call that finds its change in effect calls Confirm before it saves Plan.Adopted. An error then only leaves the
	// files in Dir unchanged.
	Confirm func(question string, plan Plan) error
	// Unattended says that Confirm does not review Plan.Adopted. It is --yes. Such differences are then accepted only if
	// a replica shows that known operators have signed them. Otherwise a call that signs fails, and others save nothing.
	Unattended bool
	// Progress receives the steps of a call, one at a time, and never after the call has returned. It may be nil.
	Progress func(Progress)
	// Log receives diagnostics from backups and checkpoints. If it is nil, warnings and errors go to slog.Default().
	Log *slog.Logger
}

// Progress is a step of a call.
type Progress struct {
	Step        Step
	Text        string // for people: one or more lines, without a final line break
	Done, Total int    // for StepBackup: blocks downloaded, and in the checkpoint; 0 until the download starts
}

// Step is the kind of a Progress.
type Step string

// The steps. Later versions may add more.
const (
	StepInfo      Step = "info"      // the replicas' states, a vote, or a replica that has started the next epoch
	StepWarning   Step = "warning"   // a problem, such as a local file that was not updated; the call continues
	StepPlanned   Step = "planned"   // the change is known; Text is that of its Plan
	StepCommitted Step = "committed" // the cluster has committed the change, and applies it even if the call ends
	StepBackup    Step = "backup"    // a backup is waiting for a checkpoint or downloading it
)

// Plan describes a change or a restore. It is a copy: modifying it has no effect.
type Plan struct {
	Next        config.Cluster      // the configuration afterwards
	Operators   Operators           // may sign later changes
	Differences []config.Difference // from the current configuration and operators
	Text        string              // the plan for people, as the commands show it

	Absent    []int      // IDs of the replicas that need not vote
	Until     time.Time  // the deadline for committing the change; zero before the first signature
	Survivors *Survivors // not nil if the reconfiguration is forced, except in a dry run
	Reset     bool       // the cluster discards all of its state
	Backup    *Backup    // the file that a restore was given; otherwise nil

	// Pause is how long the slowest replica took to try the change's migration (see app.Migrator). Updates pause for
	// about that long. It is 0 before the trial, and without one.
	Pause time.Duration
	// Stopping lists the replicas whose trial shows that they will stop after the change, until another build is started
	// (see app.TrialResult). Pause does not include that time.
	Stopping []int

	// Adopted is how the running cluster differs from the files in Cluster.Dir, apart from rotated session keys. A
	// signature also covers these values. They are reported as StepWarning, and begin the Text that Confirm receives.
	Adopted []config.Difference
}

// Outcome says how far a call has come. The values are those of the commands' JSON output.
type Outcome string

// The outcomes.
const (
	OutcomeUnchanged Outcome = "unchanged" // the cluster already has this configuration
	OutcomePlanned   Outcome = "planned"   // a dry run
	OutcomeWritten   Outcome = "written"   // the signed change is in the file Change.Out
	OutcomeSigned    Outcome = "signed"    // signatures were added, and nothing else has changed
	OutcomePending   Outcome = "pending"   // only together with ErrPending; the commands report an error instead
	OutcomeRunning   Outcome = "running"   // the next epoch has started
	OutcomeRestored  Outcome = "restored"  // the directories are ready to start from the backup

	OutcomeMigrationFailed Outcome = "migration-failed" // only together with ErrMigration
)

// Result is the result of Reconfigure, Sign or Submit.
type Result struct {
	Plan
	Outcome  Outcome
	Summary  string    // the outcome in one line
	Left     []string  // the operator's remaining steps, one per line, such as starting a new replica
	Replicas []Replica // as they responded before the change
}

// Replica is the state that a replica reported.
type Replica struct {
	ID      int
	Err     error  // why it did not respond; the other fields are then zero
	Version string // of its binary
	Epoch   uint32
	Behind  uint64 // ordinals that it has to catch up on; 0 if it is within the normal window
}

// Operators are the public keys that may sign changes, and the number of signatures that a change requires.
type Operators struct {
	Quorum int
	Keys   []ed25519.PublicKey
}

// InstallOperators writes operators.toml into the directory of a replica, or into a cluster directory from
// config.Create and each replica directory in it. It is prime operators. A replica reads the file when it starts.
//
// Use it for a new cluster, and with Result.Operators for a replica that joins (config.JoinRunning). It does not
// replace other operators: only Reconfigure does.
func InstallOperators(dir string, operators Operators) error {
	o := reconfig.Operators(operators)
	if err := o.Validate(); err != nil {
		return classify(err)
	}
	if err := o.CheckNew(); err != nil {
		return classify(err)
	}
	if _, err := config.LoadCluster(filepath.Join(dir, config.ClusterFile)); err != nil {
		return classify(err)
	}
	for _, dir := range slices.Compact(append([]string{dir}, clusterdir.Members(dir)...)) {
		if err := clusterdir.Install(dir, o); err != nil {
			return classify(err)
		}
	}
	return nil
}
