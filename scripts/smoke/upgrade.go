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
				if bin == newer && rises {
					if err := c.asksForNew(ctx, n, http.StatusConflict); err != nil {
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
			if err := c.asksForNew(ctx, n, http.StatusCreated); err != nil {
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

// asksForNew sends node n a call that needs feature level 3.
func (c *cluster) asksForNew(ctx context.Context, n, want int) error {
	body := fmt.Sprintf(`{"key":"next-%d-%d","redriveFor":"10m"}`, n, time.Now().UnixNano())
	status, reply, err := post(ctx, c.endpoints[n]+"/v1/namespaces/default/reserve", []byte(body))
	if err != nil {
		return err
	}
	if status != want || want == http.StatusConflict && !bytes.Contains(reply, []byte(`"upgrade_needed"`)) {
		return fmt.Errorf("the new operation on n%d is answered %d, not %d: %s", n+1, status, want, reply)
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
