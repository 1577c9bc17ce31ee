package peers

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/onced/onced/internal/bench"
)

// jvm has the callers in Java. Its compiler needs most of a minute on two cores, so one process
// serves all rounds. That reads the seconds of each phase as a line of its input.
type jvm struct {
	language
	process *exec.Cmd
	asks    io.Writer
	answers *json.Decoder
}

func (l *jvm) begin(ctx context.Context, dir string) (err error) {
	l.built, err = BuildJava(ctx, l.clients, l.path("tools/bench/peers/Callers.java"), dir)
	return err
}

// BuildJava builds the Java client of a tree, and a program into dir. It returns the class path.
func BuildJava(ctx context.Context, tree, source, dir string) (string, error) {
	module := filepath.Join(tree, "clients/java/onced")
	list := filepath.Join(dir, "classpath")
	_, err := runIn(ctx, module, "mvn", "-B", "-q", "compile", "dependency:build-classpath", "-DincludeScope=runtime", "-Dmdep.outputFile="+list)
	if err != nil {
		return "", err
	}
	jars, err := os.ReadFile(list)
	if err != nil {
		return "", err
	}
	path := dir + ":" + filepath.Join(module, "target/classes") + ":" + string(jars)
	_, err = runIn(ctx, dir, "javac", "-Xlint:all", "-cp", path, "-d", dir, source)
	return path, err
}

func (l *jvm) end() {
	if l.process != nil {
		_ = l.process.Process.Kill()
		_ = l.process.Wait()
		l.process = nil
	}
}

func (l *jvm) run(ctx context.Context, j job) (*bench.Result, error) {
	if l.process == nil {
		if err := l.start(ctx, j); err != nil {
			return nil, err
		}
		j.warmup *= l.kind.warmups
	}
	process := l.process.Process
	hung := time.AfterFunc(j.warmup+j.measured+2*time.Minute, func() { _ = process.Kill() })
	defer hung.Stop()
	var last phase
	for _, length := range []time.Duration{j.warmup, j.measured} {
		if _, err := fmt.Fprintln(l.asks, length.Seconds()); err != nil {
			return nil, err
		}
		if err := l.answers.Decode(&last); err != nil {
			return nil, fmt.Errorf("its program has ended or hung: %w", err)
		}
		if err := j.mark(); err != nil {
			return nil, err
		}
	}
	return last.result(), nil
}

func (l *jvm) start(ctx context.Context, j job) error {
	cmd, err := l.command(ctx, j)
	if err != nil {
		return err
	}
	if l.asks, err = cmd.StdinPipe(); err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	l.process, l.answers = cmd, json.NewDecoder(out)
	return nil
}
