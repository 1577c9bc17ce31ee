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
	{
		Name: "encrypt", About: "a new encryption key made current: the first turns encryption on, and the others rotate",
		Needs: needsKeyFiles, Inject: injectKeyRotation,
	},
	{
		Name: "keyless", About: "one node restarted without its encryption keys, and sent duplicates by a caller that fails open",
		Needs: needsKeyFiles, Inject: restartWithoutKeys,
	},
}

func (env *faultEnv) keyFile(n *Node) string { return filepath.Join(env.dir, n.ID+".keys") }

// createKeyFiles gives every node an empty key file, before its first start.
func (env *faultEnv) createKeyFiles() error {
	for _, n := range env.nodes.allWithSpare() {
		n.args = append(n.args, "--encryption-key-file", env.keyFile(n))
	}
	return env.writeEncryptionKeyFiles(nil, env.nodes.allWithSpare()...)
}

func (env *faultEnv) writeEncryptionKeyFiles(text []byte, nodes ...*Node) error {
	for _, n := range nodes {
		if err := os.WriteFile(env.keyFile(n), text, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// rotateEncryptionKey gives all nodes a new key, and makes it current.
func (env *faultEnv) rotateEncryptionKey(ctx context.Context, rng *rand.Rand) (encryption.ID, error) {
	key := encryption.NewKey()
	env.keys = append(env.keys, key.Line(time.Now())...)
	if err := env.writeEncryptionKeyFiles(env.keys, env.nodes.allWithSpare()...); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	n := env.nodes.All[rng.IntN(len(env.nodes.All))]
	var refusal error
	err := poll(ctx, func() (bool, error) {
		refusal = env.nodes.httpSend(ctx, http.MethodPost, n, "/v1/cluster/encryption", fmt.Sprintf(`{"key":"%s"}`, key.ID()))
		return refusal == nil, nil
	})
	return key.ID(), errors.Join(err, refusal)
}

func injectKeyRotation(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	id, err := env.rotateEncryptionKey(ctx, rng)
	if err != nil {
		return nil, err
	}
	return &activeFault{target: "all", heal: func(ctx context.Context) (string, error) {
		return "responses are encrypted with key " + id.String(), poll(ctx, func() (bool, error) {
			s, err := env.nodes.status(ctx, env.nodes.All[0])
			used := func(k idem.EncryptionKey) bool { return k.ID == id.String() && k.NeededUntil != "" }
			return err == nil && s.Encryption != nil && slices.ContainsFunc(s.Encryption.Keys, used), nil
		})
	}}, nil
}

func restartWithoutKeys(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	if env.keys == nil {
		if _, err := env.rotateEncryptionKey(ctx, rng); err != nil {
			return nil, err
		}
	}

	n, leads := env.pickVictim(ctx, rng)
	caller, err := env.newFailOpenCaller(n)
	if err != nil {
		return nil, err
	}
	if err := caller.call(ctx); err != nil {
		return nil, errors.Join(err, caller.client.Close())
	}

	effectiveAt := env.history.now()
	n.kill()
	if err := errors.Join(env.writeEncryptionKeyFiles(nil, n), env.nodes.start(n), env.awaitKeyless(ctx, n)); err != nil {
		return nil, errors.Join(err, caller.client.Close())
	}

	heal := func(ctx context.Context) (string, error) {
		refusal := caller.call(ctx)
		err := errors.Join(
			caller.client.Close(),
			env.writeEncryptionKeyFiles(env.keys, n),
			env.nodes.awaitReady(ctx, recoveryTimeout, n),
		)
		env.keylessPeriods = append(env.keylessPeriods, [2]int64{effectiveAt, env.history.now()})
		if caller.runs != 1 || !errors.Is(refusal, client.ErrDuplicate) {
			err = errors.Join(err, fmt.Errorf("a caller that fails open ran its work %d times, and was told: %v",
				caller.runs, refusal))
		}
		return "it was not ready, and a caller that fails open got idempotency_duplicate", err
	}
	return &activeFault{
		effectiveAt: effectiveAt, target: n.ID, hitLeader: leads,
		duration: randomDuration(rng, time.Second, 3*time.Second), heal: heal,
	}, nil
}

// awaitKeyless waits until the missing key is all that keeps n from being ready.
func (env *faultEnv) awaitKeyless(ctx context.Context, n *Node) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	return poll(ctx, func() (bool, error) {
		_, why := env.nodes.httpGet(ctx, n, "/readyz")
		return why != nil && strings.Contains(why.Error(), `"reason":"encryptionKey`), nil
	})
}

// failOpenCaller has one key, and knows only one node.
type failOpenCaller struct {
	client *client.Client
	key    string
	runs   int
}

func (env *faultEnv) newFailOpenCaller(n *Node) (*failOpenCaller, error) {
	c, err := client.New(
		client.WithEndpoints(n.url("")), client.WithoutDiscovery(),
		client.WithToken(clusterToken), client.WithNamespace("default"),
		client.WithTransport(env.nodes.http.Transport), client.WithLogger(slog.New(slog.DiscardHandler)),
	)
	return &failOpenCaller{client: c, key: fmt.Sprint("fail-open-", env.history.now())}, err
}

func (f *failOpenCaller) call(ctx context.Context) error {
	work := func(context.Context, client.Attempt) (string, error) {
		f.runs++
		return "charged", nil
	}
	_, err := client.Do(ctx, f.client, client.Call{Key: f.key, Operation: "charge", ClaimTimeout: recoveryTimeout},
		work, client.FailOpen())
	return err
}

// markIfResponseUnreadable handles an answer that lacks its response because the node could not
// decrypt it. It keeps what the model can compare. r may be nil.
func (a *Answer) markIfResponseUnreadable(r *idem.Record) {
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

// checkUnreadableOnlyWhileKeyless returns an error if a response was unreadable while all nodes had their keys.
func checkUnreadableOnlyWhileKeyless(ops []*Op, keyless [][2]int64) error {
	for _, o := range ops {
		during := func(span [2]int64) bool { return o.Return >= span[0] && o.Call <= span[1] }
		if o.Fate == FateKnown && o.Answer.Unreadable && !slices.ContainsFunc(keyless, during) {
			return fmt.Errorf("a response could not be decrypted although no key was missing: %s", o)
		}
	}
	return nil
}
