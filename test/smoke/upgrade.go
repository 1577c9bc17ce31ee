package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// upgrade changes the binary of the nodes one by one under load: up, down, up and
// finish. Leadership moves after each step, and the first changed node must lead the
// others for a while. No node may halt, and only calls that need the new version may be
// refused.
func (c *cluster) upgrade(ctx context.Context, older, newer string, clients int) (string, error) {
	c.bin = older
	if err := c.start(); err != nil {
		return "", err
	}
	level, err := c.activeLevel(ctx)
	if err != nil {
		return "", err
	}
	rises := level < fsm.Level
	runs := []string{older, older, older} // the binary of each node
	acked, err := c.underLoad(ctx, clients, func(ctx context.Context, r *roller) error {
		for _, bin := range []string{newer, older, newer} {
			for n := range runs {
				runs[n] = bin
				if err := c.change(ctx, r, n, runs); err != nil {
					return err
				}
				if bin == newer {
					if err := c.worksAt(ctx, n, level); err != nil {
						return err
					}
				}
			}
			fmt.Println("upgrade: all nodes run", bin)
		}
		if !rises {
			return nil
		}
		if err := c.finish(ctx); err != nil {
			return err
		}
		for n := range runs {
			if err := c.worksAt(ctx, n, fsm.Level); err != nil {
				return err
			}
		}
		return r.more(ctx, 200)
	})
	if err != nil {
		return "", err
	}
	if err := c.sameHashes(ctx); err != nil {
		return "", err
	}
	if rises {
		if err := c.refusesOlder(older); err != nil {
			return "", err
		}
	}
	if err := verify(ctx, c.endpoints, acked); err != nil {
		return "", err
	}
	return fmt.Sprintf("upgrade: commits=%d lost=0", len(acked)), nil
}

// change starts node n with its new binary, and moves leadership by restarting the
// leader. The first changed node must lead the others.
func (c *cluster) change(ctx context.Context, r *roller, n int, runs []string) error {
	restart := func(n int) error {
		c.bin = runs[n]
		return c.restart(ctx, r, n)
	}
	if err := restart(n); err != nil {
		return err
	}
	for move := range 30 {
		leader, err := c.run("leader")
		if err != nil {
			return err
		}
		if leader == fmt.Sprint(n+1) || move > 0 && n > 0 {
			return r.more(ctx, 200)
		}
		if err := restart(int(leader[0] - '1')); err != nil {
			return err
		}
	}
	return fmt.Errorf("n%d never came to lead", n+1)
}

// worksAt checks that node n follows the rules of a feature level: redriveFor needs level 3,
// and from level 4 a release keeps the effect id.
func (c *cluster) worksAt(ctx context.Context, n int, level uint32) error {
	url, key := c.endpoints[n]+"/v1/namespaces/default/", fmt.Sprintf("next-%d-%d", n, time.Now().UnixNano())
	var grants [2]idem.Answer
	for i := range grants {
		status, reply, err := post(ctx, url+"reserve", fmt.Appendf(nil, `{"key":%q,"redriveFor":"10m"}`, key))
		switch {
		case err != nil:
			return err
		case level < 3 && status == http.StatusConflict && bytes.Contains(reply, []byte(`"upgrade_needed"`)):
			return nil
		case level < 3 || status != http.StatusCreated || json.Unmarshal(reply, &grants[i]) != nil:
			return fmt.Errorf("at level %d, n%d responds %d to a reserve with redriveFor: %s", level, n+1, status, reply)
		}
		status, reply, err = post(ctx, url+"release", fmt.Appendf(nil, `{"key":%q,"token":%q}`, key, grants[i].Token))
		if err != nil || status != http.StatusOK {
			return errors.Join(fmt.Errorf("n%d responds %d to a release: %s", n+1, status, reply), err)
		}
	}
	if before, after := grants[0].EffectID, grants[1].EffectID; (before == after) != (level >= 4) {
		return fmt.Errorf("at level %d, n%d grants the effect id %s after a release of %s", level, n+1, after, before)
	}
	return nil
}

func (c *cluster) activeLevel(ctx context.Context) (uint32, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.endpoints[0]+"/v1/cluster", nil)
	if err != nil {
		return 0, err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()
	var status struct{ Upgrade idem.Upgrade }
	err = json.NewDecoder(res.Body).Decode(&status)
	return status.Upgrade.Active, err
}

func (c *cluster) finish(ctx context.Context) error {
	status, reply, err := post(ctx, c.endpoints[0]+"/v1/cluster/upgrade", []byte(`{"action":"finish","actor":"smoke"}`))
	if err != nil {
		return err
	}
	if status != http.StatusOK {
		return fmt.Errorf("upgrade finish is answered %d: %s", status, reply)
	}
	fmt.Printf("upgrade: finished, %s\n", bytes.TrimSpace(reply))
	return nil
}

// refusesOlder starts the older binary with the data of n1, and checks that it exits
// with 78.
func (c *cluster) refusesOlder(older string) error {
	if _, err := c.run("stop"); err != nil {
		return err
	}
	out, err := exec.Command(older, "server", "--node-id", "n1", "--data-dir", filepath.Join(c.dir, "n1"),
		"--http-addr", strings.TrimPrefix(c.endpoints[0], "http://")).CombinedOutput()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 78 || !strings.Contains(string(out), "at feature level") {
		return fmt.Errorf("the older binary on the data: %v\n%s", err, out)
	}
	fmt.Printf("upgrade: the older binary: %s", out)
	return c.start()
}
