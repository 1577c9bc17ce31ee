package surge

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

// Program is a program with clients. It finds the cluster in ONCED_ENDPOINTS, ONCED_CA_FILE,
// ONCED_TOKEN and SURGE_NAMESPACE, and gives the cluster 3 s to decide a claim, as a gateway does.
// It reads these lines, with times in milliseconds, and never waits for a call:
//
//	ID CLIENT KEY WORK WAIT LEASE    make this Call with that client
//	finish                           end the work of all jobs
//
// It writes these lines. BEGAN is in microseconds since 1970.
//
//	ready                    it reads its input from now on
//	ran ID KEY               the work has begun. It returns the ID, with zeros before it, as 62 digits
//	lost ID                  the job has lost its lease
//	OUTCOME ID BEGAN TEXT    the Reply
type Program struct {
	Line    []string
	Env     []string // additional variables
	Clients int
}

// callerProcess is a running Program.
type callerProcess struct {
	*localcluster.Process
	ledger      *Ledger
	gateways    []*localcluster.Process // that it calls
	ready       chan struct{}
	wake        chan struct{} // unsent has grown
	outputEnded chan struct{} // closed when its output has ended

	mu        sync.Mutex // guards all below
	unsent    []byte
	waiting   map[int64]chan Reply
	outputErr error
}

// StartCallerPrograms starts copies of a program, and adds their clients as one pool.
func (l *Load) StartCallerPrograms(ctx context.Context, c Cluster, program Program, copies int) error {
	var pool []Client
	first := len(l.programs)
	for range copies {
		p, err := l.launchProgram(c, program)
		if err != nil {
			return err
		}
		for i := range program.Clients {
			pool = append(pool, func(call Call) Reply { return p.call(i, call) })
		}
	}

	for _, p := range l.programs[first:] {
		select {
		case <-p.ready:
		case <-p.outputEnded:
			<-p.Done
			return p.checkRunning()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	l.AddClientPool(pool)
	return nil
}

func (l *Load) launchProgram(c Cluster, program Program) (*callerProcess, error) {
	name := filepath.Join(c.Dir, fmt.Sprintf("callers-%s%d.log", l.prefix, len(l.programs)))
	log, err := os.Create(name)
	if err != nil {
		return nil, err
	}
	defer log.Close()

	theirInput, input, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer theirInput.Close()
	l.cleanups = append(l.cleanups, func() { input.Close() })

	output, theirOutput, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer theirOutput.Close()

	line := slices.Concat(c.CommandPrefix, program.Line)
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = append(c.callerEnvironment(len(l.programs)), program.Env...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = theirInput, theirOutput, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	started, err := localcluster.Start(cmd)
	if err != nil {
		output.Close()
		return nil, err
	}
	started.Log = name

	p := &callerProcess{
		Process: started, ledger: &l.Ledger, waiting: map[int64]chan Reply{},
		ready: make(chan struct{}), wake: make(chan struct{}, 1), outputEnded: make(chan struct{}),
	}
	go p.writeInput(input)
	go p.readOutput(output)
	l.programs = append(l.programs, p)
	l.cleanups = append(l.cleanups, func() {
		p.Kill()
		<-p.outputEnded
	})
	return p, nil
}

// Programs returns the processes that have the clients.
func (l *Load) Programs() (all []*localcluster.Process) {
	for _, p := range l.programs {
		all = append(all, p.Process)
	}
	return all
}

// checkRunning returns an error if the program or one of its gateways has ended.
func (p *callerProcess) checkRunning() error {
	p.mu.Lock()
	err := errors.Join(p.outputErr, p.Ended())
	p.mu.Unlock()
	for _, g := range p.gateways {
		err = errors.Join(err, g.Ended())
	}
	return err
}

func (p *callerProcess) call(client int, c Call) Reply {
	reply := make(chan Reply, 1)
	p.mu.Lock()
	p.waiting[c.ID] = reply
	p.mu.Unlock()
	p.queueLine(fmt.Sprintln(c.ID, client, c.Key, c.Work.Milliseconds(), c.Wait.Milliseconds(), c.Lease.Milliseconds()))
	select {
	case r := <-reply:
		return r
	case <-p.outputEnded:
		return Reply{Outcome: Failed, Began: time.Now(), Text: "the program has ended"}
	}
}

func (p *callerProcess) finishJobs() { p.queueLine("finish\n") }

// queueLine never blocks, so that a program that is behind does not hold up the schedule.
func (p *callerProcess) queueLine(line string) {
	p.mu.Lock()
	p.unsent = append(p.unsent, line...)
	p.mu.Unlock()
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

func (p *callerProcess) writeInput(input *os.File) {
	for {
		select {
		case <-p.wake:
		case <-p.outputEnded:
			return
		}
		p.mu.Lock()
		lines := p.unsent
		p.unsent = nil
		p.mu.Unlock()
		_, _ = input.Write(lines) // it fails only if the program has ended, which readOutput notices
	}
}

func (p *callerProcess) readOutput(output *os.File) {
	defer close(p.outputEnded)
	defer output.Close()
	lines := bufio.NewScanner(output)
	if lines.Scan() && lines.Text() == "ready" {
		close(p.ready)
		for lines.Scan() && p.handleLine(lines.Text()) {
		}
	}
	if lines.Text() != "" || lines.Err() != nil {
		p.mu.Lock()
		p.outputErr = errors.Join(fmt.Errorf("%s wrote the unexpected line %q", p.Cmd, lines.Text()), lines.Err())
		p.mu.Unlock()
		p.Kill()
	}
}

// handleLine handles a line of the output, and reports whether it made sense.
func (p *callerProcess) handleLine(line string) bool {
	word, rest, _ := strings.Cut(line, " ")
	number, rest, _ := strings.Cut(rest, " ")
	id, err := strconv.ParseInt(number, 10, 64)
	if err != nil {
		return false
	}
	switch Outcome(word) {
	case "ran":
		p.ledger.RecordRun(rest, id)
		return true
	case "lost":
		p.ledger.recordLostLease()
		return true
	case Done, InFlight, Failed:
		number, text, _ := strings.Cut(rest, " ")
		began, err := strconv.ParseInt(number, 10, 64)
		return err == nil && p.deliverReply(id, Reply{Outcome: Outcome(word), Began: time.UnixMicro(began), Text: text})
	}
	return false
}

func (p *callerProcess) deliverReply(id int64, r Reply) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	reply, found := p.waiting[id]
	if found {
		delete(p.waiting, id)
		reply <- r
	}
	return found
}
