package chaos

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/encryption"
)

var encryptionFaults = []*Fault{
	{Name: "encrypt", About: "a new encryption key made current: the first turns encryption on, and the others rotate", Needs: keyFiles, Inject: encrypt},
	{Name: "keyless", About: "one node restarted without its encryption keys, and sent duplicates by a caller that fails open", Needs: keyFiles, Inject: keyless},
}

func (r *rig) keyFile(n *Node) string { return filepath.Join(r.dir, n.ID+".keys") }

// giveKeyFiles gives every node an empty key file, before its first start.
func (r *rig) giveKeyFiles() error {
	for _, n := range r.nodes.machines() {
		n.args = append(n.args, "--encryption-key-file", r.keyFile(n))
	}
	return r.writeKeys(nil, r.nodes.machines()...)
}

func (r *rig) writeKeys(text []byte, nodes ...*Node) error {
	for _, n := range nodes {
		if err := os.WriteFile(r.keyFile(n), text, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// rotate gives all nodes a new key, and makes it current.
func (r *rig) rotate(ctx context.Context, rng *rand.Rand) (encryption.ID, error) {
	key := encryption.NewKey()
	r.keys = append(r.keys, key.Line(time.Now())...)
	if err := r.writeKeys(r.keys, r.nodes.machines()...); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, recoverTime)
	defer cancel()
	n := r.nodes.All[rng.IntN(len(r.nodes.All))]
	var refusal error
	err := poll(ctx, func() (bool, error) {
		refusal = r.nodes.send(ctx, http.MethodPost, n, "/v1/cluster/encryption", fmt.Sprintf(`{"key":"%s"}`, key.ID()))
		return refusal == nil, nil
	})
	return key.ID(), errors.Join(err, refusal)
}

func encrypt(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	id, err := r.rotate(ctx, rng)
	if err != nil {
		return nil, err
	}
	return &injured{target: "all", heal: func(ctx context.Context) (string, error) {
		return "responses are encrypted with key " + id.String(), poll(ctx, func() (bool, error) {
			s, err := r.nodes.status(ctx, r.nodes.All[0])
			used := func(k idem.EncryptionKey) bool { return k.ID == id.String() && k.NeededUntil != "" }
			return err == nil && s.Encryption != nil && slices.ContainsFunc(s.Encryption.Keys, used), nil
		})
	}}, nil
}

func keyless(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	if r.keys == nil {
		if _, err := r.rotate(ctx, rng); err != nil {
			return nil, err
		}
	}

	n, leads := r.victim(ctx, rng)
	caller, err := r.newFailOpenCaller(n)
	if err != nil {
		return nil, err
	}
	if err := caller.call(ctx); err != nil {
		return nil, errors.Join(err, caller.client.Close())
	}

	struck := r.history.now()
	n.kill()
	if err := errors.Join(r.writeKeys(nil, n), r.nodes.start(n), r.awaitKeyless(ctx, n)); err != nil {
		return nil, errors.Join(err, caller.client.Close())
	}

	heal := func(ctx context.Context) (string, error) {
		refusal := caller.call(ctx)
		err := errors.Join(caller.client.Close(), r.writeKeys(r.keys, n), r.nodes.awaitReady(ctx, recoverTime, n))
		r.keyless = append(r.keyless, [2]int64{struck, r.history.now()})
		if caller.runs != 1 || !errors.Is(refusal, client.ErrDuplicate) {
			err = errors.Join(err, fmt.Errorf("a caller that fails open ran its work %d times, and was told: %v",
				caller.runs, refusal))
		}
		return "it was not ready, and a caller that fails open got idempotency_duplicate", err
	}
	return &injured{struck: struck, target: n.ID, leader: leads, hold: between(rng, time.Second, 3*time.Second), heal: heal}, nil
}

// awaitKeyless waits until the missing key is all that keeps n from being ready.
func (r *rig) awaitKeyless(ctx context.Context, n *Node) error {
	ctx, cancel := context.WithTimeout(ctx, recoverTime)
	defer cancel()
	return poll(ctx, func() (bool, error) {
		_, why := r.nodes.get(ctx, n, "/readyz")
		return why != nil && strings.Contains(why.Error(), `"reason":"encryptionKey`), nil
	})
}

// failOpenCaller has one key, and knows only one node.
type failOpenCaller struct {
	client *client.Client
	key    string
	runs   int
}

func (r *rig) newFailOpenCaller(n *Node) (*failOpenCaller, error) {
	c, err := client.New(
		client.WithEndpoints(n.url("")), client.WithoutDiscovery(),
		client.WithToken(clusterToken), client.WithNamespace("default"),
		client.WithTransport(r.nodes.http.Transport), client.WithLogger(slog.New(slog.DiscardHandler)),
	)
	return &failOpenCaller{client: c, key: fmt.Sprint("fail-open-", r.history.now())}, err
}

func (f *failOpenCaller) call(ctx context.Context) error {
	work := func(context.Context, client.Attempt) (string, error) {
		f.runs++
		return "charged", nil
	}
	_, err := client.Do(ctx, f.client, client.Call{Key: f.key, Operation: "charge", ClaimTimeout: recoverTime},
		work, client.FailOpen())
	return err
}

// noteUnreadable handles an answer that lacks its response because the node could not
// decrypt it. It keeps what the model can compare. r may be nil.
func (a *Answer) noteUnreadable(r *idem.Record) {
	refused := a.Says == "duplicate" && r != nil && a.Verdict == r.Status
	if !refused && (r == nil || r.ResponseUnreadable == "" && !r.ResponseLeftOut) {
		return
	}
	if refused {
		a.Says, a.Verdict = "replayed", ""
	}
	a.Unreadable = true
	a.Record.Text, a.Record.ErrorCode, a.Record.Settled = "", "", 0
}

// checkUnreadable returns an error if a response was unreadable while all nodes had their keys.
func checkUnreadable(ops []*Op, keyless [][2]int64) error {
	for _, o := range ops {
		during := func(span [2]int64) bool { return o.Return >= span[0] && o.Call <= span[1] }
		if o.Fate == Known && o.Answer.Unreadable && !slices.ContainsFunc(keyless, during) {
			return fmt.Errorf("a response could not be decrypted although no key was missing: %s", o)
		}
	}
	return nil
}
