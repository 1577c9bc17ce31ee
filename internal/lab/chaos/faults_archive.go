package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"
)

var archiveFaults = []*Fault{
	{Name: "archivehangs", About: "the archive's S3 server never responds, although it carries out some requests", Needs: archive, Inject: sickArchive(hangRequests)},
	{Name: "archivefails", About: "it responds with errors, also to requests that it has carried out", Needs: archive, Inject: sickArchive(failRequests)},
	{Name: "archivecuts", About: "most uploads to it and downloads from it break off in the middle", Needs: archive, Inject: sickArchive(cutRequests)},
}

func hangRequests(_ *http.Request, rng *rand.Rand) s3Handler {
	if rng.IntN(3) == 0 {
		return doneBut(swallow)
	}
	return swallow
}

func failRequests(_ *http.Request, rng *rand.Rand) s3Handler {
	switch rng.IntN(4) {
	case 0:
		return refuse(http.StatusServiceUnavailable, "SlowDown")
	case 1:
		return refuse(http.StatusForbidden, "AccessDenied")
	case 2:
		return refuse(http.StatusInternalServerError, "InternalError")
	}
	return doneBut(refuse(http.StatusInternalServerError, "InternalError"))
}

// cutRequests lets some requests pass, so that bases get under way and stay incomplete.
func cutRequests(r *http.Request, rng *rand.Rand) s3Handler {
	if r.Method == http.MethodDelete || rng.IntN(3) == 0 {
		return nil
	}
	return cutOff
}

// sickArchive returns a fault that spoils the requests to the archive. In half of the cases a
// node is killed meanwhile, and must start without the archive. Writes must go on, and every
// node must catch up afterwards.
func sickArchive(s spoiler) func(context.Context, *rig, *rand.Rand) (*injured, error) {
	return func(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
		a := r.nodes.archive
		hurt := &injured{target: "archive", struck: r.history.now(), hold: a.outageLength(rng)}
		a.proxy.spoil(s)

		if rng.IntN(2) == 0 {
			n, leads := r.victim(ctx, rng)
			hurt.target, hurt.leader = "archive+"+n.ID, leads
			n.kill()
			if err := errors.Join(r.nodes.start(n), r.nodes.awaitReady(ctx, recoverTime, n)); err != nil {
				a.proxy.spoil(nil)
				return nil, err
			}
		}

		hurt.heal = func(ctx context.Context) (string, error) {
			err := r.awaitWriteBesideFault(ctx)
			spoilt := a.proxy.spoil(nil)
			if err != nil {
				return "", err
			}

			ended := time.Now()
			err = r.nodes.awaitArchived(ctx)
			return fmt.Sprintf("%d requests spoilt, writes went on, and the archive caught up in %.1f s",
				spoilt, time.Since(ended).Seconds()), err
		}
		return hurt, nil
	}
}

// outageLength returns some seconds. After each fault has come once, every fourth outage lasts
// longer than the archive keeps its objects.
func (a *archiving) outageLength(rng *rand.Rand) time.Duration {
	a.outages++
	if a.outages%4 == 0 {
		return between(rng, archiveKeep, 2*archiveKeep)
	}
	return between(rng, time.Second, 3*time.Second)
}

// awaitWriteBesideFault waits until a request to the archive was spoilt, and a write after it
// was acknowledged.
func (r *rig) awaitWriteBesideFault(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, recoverTime)
	defer cancel()
	if poll(ctx, func() (bool, error) { return r.nodes.archive.proxy.hasSpoilt(), nil }) != nil {
		return errors.New("no node has called the archive")
	}
	from := r.history.now()
	if poll(ctx, func() (bool, error) { return r.history.firstAckAfter(from) > 0, nil }) != nil {
		return errors.New("no write succeeds while the archive is sick")
	}
	return nil
}
