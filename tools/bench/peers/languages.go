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
)

// languageClient is a program that calls the cluster with one of its clients, or a rival. It gets
// a scriptJob as its argument. Each line of its input has the seconds of a turn, after which it
// prints its callStats. It ends with its input, and fails at the first error or wrong response.
type languageClient struct{ clientProgram }

type scriptJob struct {
	Guard    string `json:"guard"`
	Redis    string `json:"redis"` // its address, for a rival
	Callers  int    `json:"callers"`
	Threads  bool   `json:"threads"`  // each caller is a thread
	Replayed int    `json:"replayed"` // keys for each caller; 0: every key is fresh
	Padding  string `json:"padding"`  // follows the key in a response
	Document string `json:"document"` // JSON; if there is one, each request and each result has it
}

func (l *languageClient) start(ctx context.Context, dir string) (err error) {
	switch {
	case l.guard != byOnced:
		return l.install(ctx)
	case l.kind == golang:
		l.built = filepath.Join(dir, "callers")
		_, err = runIn(ctx, l.clients, "go", "build", "-buildvcs=false",
			"-o", l.built, l.path("tools/bench/peers/gocallers/main.go"))
	default:
		_, err = exec.LookPath(l.interpreter())
	}
	return err
}

func (l *languageClient) stop() {} // its program ends with its callers

func (l *languageClient) pids() []int {
	if l.guard != byOnced {
		return l.store.pids()
	}
	return l.cluster.pids()
}

func (l *languageClient) connect(ctx context.Context, j callerJob) (callers, error) {
	asked := scriptJob{
		Guard:    l.guard,
		Redis:    l.store.address,
		Callers:  j.callers,
		Threads:  j.work == guardThreads,
		Padding:  padding,
		Document: j.work.document(),
	}
	if j.work.replays() {
		asked.Replayed = replayedKeys
	}
	line, env, err := l.invocation(ctx, "callers", asked)
	if err != nil {
		return nil, err
	}
	p := &programCallers{cmd: exec.CommandContext(ctx, line[0], line[1:]...)}
	p.cmd.Env, p.cmd.Stderr = append(cleanEnvironment(), env...), os.Stderr
	if p.turns, err = p.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	p.tallies = json.NewDecoder(out)
	return p, p.cmd.Start()
}

// programTimeout is how long a program may hang before it is killed.
const programTimeout = 2 * time.Minute

// programCallers are callers in a process of their own.
type programCallers struct {
	cmd     *exec.Cmd
	turns   io.WriteCloser
	tallies *json.Decoder
}

func (p *programCallers) callFor(_ context.Context, length time.Duration) (t callStats, err error) {
	defer time.AfterFunc(length+programTimeout, p.kill).Stop()
	if _, err = fmt.Fprintln(p.turns, length.Seconds()); err == nil {
		err = p.tallies.Decode(&t)
	}
	if err != nil {
		return t, fmt.Errorf("its program has ended or hung: %w", err)
	}
	return t, nil
}

// verify lets the program end. Its exit code says whether its checks have passed.
func (p *programCallers) verify(context.Context) error {
	defer time.AfterFunc(programTimeout, p.kill).Stop()
	p.turns.Close()
	if err := p.cmd.Wait(); err != nil {
		return fmt.Errorf("its program: %w", err)
	}
	return nil
}

func (p *programCallers) kill() { _ = p.cmd.Process.Kill() }

func (p *programCallers) disconnect() {
	p.kill()
	_ = p.cmd.Wait() // verify may have waited already
}
