package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/internal/running"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/logqueue"
	"github.com/primebft/prime/internal/sys/secret"
	"github.com/primebft/prime/internal/sys/textfile"
	"github.com/primebft/prime/internal/sys/throttle"
	"github.com/primebft/prime/internal/sys/vfs"
)

// logFlags are etcd's flags for the log.
type logFlags struct {
	LogFormat   string        `enum:"console,json" default:"console" help:"Log format: console or json."`
	LogOutputs  []string      `placeholder:"OUTPUT" help:"Where to write the log: stderr, stdout or files. Default: stderr."`
	LogRotation bool          `name:"enable-log-rotation" help:"Rotate the one file in --log-outputs."`
	Rotation    string        `name:"log-rotation-config-json" placeholder:"JSON" help:"Settings of rotation: maxsize (MiB, default 100), maxage (days), maxbackups, localtime and compress."`
	SlowCall    time.Duration `name:"warning-unary-request-duration" default:"300ms" help:"Warn of calls that take longer than this."`
	SlowApply   time.Duration `name:"warning-apply-duration" default:"100ms" help:"Warn of writes whose execution takes longer than this."`
}

// tracingFlags are etcd's flags for OpenTelemetry.
type tracingFlags struct {
	Tracing         bool   `name:"enable-distributed-tracing" help:"Send a span for each sampled gRPC call to an OpenTelemetry collector. Not in the minimal build."`
	TracingAddress  string `name:"distributed-tracing-address" default:"localhost:4317" help:"Address of the collector (OTLP over gRPC, without TLS)."`
	TracingService  string `name:"distributed-tracing-service-name" default:"etcd" help:"Service name in spans."`
	TracingInstance string `name:"distributed-tracing-instance-id" placeholder:"ID" help:"Service instance ID in spans."`
	TracingRate     int    `name:"distributed-tracing-sampling-rate" placeholder:"N" help:"Calls to sample per million, besides those that the client samples. Default: 0."`
}

// logTargets returns the files in --log-outputs, and whether standard error and standard output are among them.
func (f logFlags) logTargets() (files []string, stderr, stdout bool) {
	for _, output := range f.LogOutputs {
		switch output = strings.TrimSpace(output); output {
		case "default", "stderr", "systemd/journal": // systemd passes standard error to the journal
			stderr = true
		case "stdout":
			stdout = true
		default:
			if output != "" && !slices.Contains(files, output) {
				files = append(files, output)
			}
		}
	}
	return files, stderr || !stdout && files == nil, stdout
}

// openLogFile opens a file for appending, with rotation if that is enabled.
func (f logFlags) openLogFile(path string) (io.WriteCloser, error) {
	file, err := vfs.OpenOS(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return nil, usage("--log-outputs %s: %s; specify stderr, stdout or a file that this user can write", path,
			fsutil.Reason(err))
	}
	if !f.LogRotation {
		return file, nil
	}
	info, err := file.Stat()
	if err := errors.Join(err, file.Close()); err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, usage("--enable-log-rotation: %s is not a regular file; specify one in --log-outputs", path)
	}
	return f.rotation()
}

// rotation checks the flags of rotation, and returns the rotated file, which is not open yet. It returns nil if
// rotation is disabled.
func (f logFlags) rotation() (io.WriteCloser, error) {
	if !f.LogRotation {
		return nil, nil
	}
	files, _, _ := f.logTargets()
	if len(files) != 1 {
		return nil, usage("--enable-log-rotation: requires exactly one file in --log-outputs")
	}
	rotated := &lumberjack.Logger{Filename: files[0]}
	text := []byte(cmp.Or(f.Rotation, "{}"))
	// As in etcd, keys are not case-sensitive. The first pass finds unknown and repeated ones.
	err := cmp.Or(textfile.JSON(bytes.ToLower(text), new(lumberjack.Logger)), json.Unmarshal(text, rotated))
	switch {
	case err != nil:
	case min(rotated.MaxSize, rotated.MaxAge, rotated.MaxBackups) < 0:
		err = errors.New("a number is negative")
	case rotated.Filename != files[0]:
		err = errors.New("filename differs from --log-outputs")
	default:
		return rotated, nil
	}
	return nil, usage(`--log-rotation-config-json: %v; specify an object such as {"maxsize": 100, "maxbackups": 5}`, err)
}

// reopenLogFile makes a result of openLogFile write to the file that path names now.
func reopenLogFile(file io.WriteCloser, path string) error {
	if plain, ok := file.(*os.File); ok {
		return running.Reopen(plain, path)
	}
	return file.Close() // lumberjack opens the path at its next write
}

// logOutput is an output besides standard error, where its failures are reported.
type logOutput struct {
	to       io.Writer
	warnings *throttle.Log
}

// Write implements io.Writer.
func (o logOutput) Write(line []byte) (int, error) {
	n, err := o.to.Write(line)
	if err != nil {
		o.warnings.Warn("log lines are lost: cannot write to one of --log-outputs; check its disk", slog.Any("error", err))
	}
	return n, err
}

// withLog calls serve with the invocation's logger replaced by the one that the flags describe, at the same level.
// Each output has its own queue, so that a slow one delays neither requests nor the others.
func (f logFlags) withLog(on *commandline.Invocation, serve func() error) error {
	files, stderr, stdout := f.logTargets()
	if _, err := f.rotation(); err != nil {
		return err
	}
	options := &slog.HandlerOptions{Level: slog.LevelDebug}
	for level := slog.LevelDebug; level < slog.LevelError && !on.Log.Enabled(on.Context, level); level++ {
		options.Level = level + 1
	}
	handler := func(to io.Writer) slog.Handler {
		to = secret.Writer{To: to}
		if f.LogFormat == "json" {
			return slog.NewJSONHandler(to, options)
		}
		return slog.NewTextHandler(to, options)
	}
	warnings := throttle.New(slog.New(handler(on.Err)))
	var outputs []io.Writer
	if stdout {
		outputs = append(outputs, on.Out)
	}
	for _, path := range files {
		file, err := f.openLogFile(path)
		if err != nil {
			return err
		}
		defer file.Close()
		defer running.OnHangup(func() {
			if err := reopenLogFile(file, path); err != nil {
				warnings.Warn("cannot reopen one of --log-outputs; still writing to the old file", slog.Any("error", err))
			}
		})()
		outputs = append(outputs, file)
	}
	var others []slog.Handler
	for _, output := range outputs {
		queue := logqueue.New(logOutput{output, warnings})
		defer queue.Close()
		others = append(others, handler(queue))
	}
	all := slices.Clone(others)
	if stderr {
		all = append(all, handler(on.Err))
	}
	on.Log = slog.New(slog.NewMultiHandler(all...))
	err := serve()
	if err != nil { // the caller prints it on standard error
		slog.New(slog.NewMultiHandler(others...)).Error("frontend has stopped", "error", err)
	}
	return err
}
