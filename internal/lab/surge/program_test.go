package surge

import (
	"errors"
	"strings"
	"testing"
)

func TestCallerProgramCrashOrBadOutputIsAnError(t *testing.T) {
	for script, want := range map[string]string{
		"echo no client >&2; exit 3":                       "no client",
		"echo hello; read call":                            `unexpected line "hello"`,
		"echo ready; read call; echo crashed >&2":          "crashed",
		"echo ready; read call; echo done 99 1 x; read on": `unexpected line "done 99 1 x"`,
	} {
		l := New(1)
		err := l.StartCallerPrograms(t.Context(), Cluster{Endpoints: []string{"unused"}, Dir: t.TempDir()}, Program{Line: []string{"sh", "-c", script}, Clients: 1}, 1)
		if err == nil {
			err = l.WarmUpClients(t.Context())
		}
		l.Close()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("running the program %q: error = %v, want one with %q", script, err, want)
		}
	}
}

func TestAProgramsLostLeaseIsCounted(t *testing.T) {
	const script = `echo ready; read id client key rest; echo ran $id $key; read finish; echo lost $id; echo failed $id 1 gone; read on`
	l := New(1)
	defer l.Close()
	program := Program{Line: []string{"sh", "-c", script}, Clients: 1}
	if err := l.StartCallerPrograms(t.Context(), Cluster{Endpoints: []string{"unused"}, Dir: t.TempDir()}, program, 1); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(l.StartJobs(t.Context(), 1), l.Drain(t.Context())); err != nil {
		t.Fatal(err)
	}
	if v := l.Ledger.Judge(nil); v.LostLeases != 1 || v.Effects != 1 {
		t.Errorf("Judge after a job lost its lease = %+v, want 1 lost lease and 1 effect", v)
	}
}

func FuzzProgramLine(f *testing.F) {
	for _, line := range []string{"done 1 2 response", "inflight 1 2", "ran 1 key", "lost 1", "failed 1", "done 2 2"} {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		reply := make(chan Reply, 1)
		p := &callerProcess{ledger: &Ledger{}, waiting: map[int64]chan Reply{1: reply}}
		understood := p.handleLine(line)
		if happened := len(reply) + len(p.ledger.keys) + p.ledger.lostLeases; understood != (happened == 1) {
			t.Errorf("line %q: understood = %v with %d effects, want one effect exactly if it is understood",
				line, understood, happened)
		}
	})
}
