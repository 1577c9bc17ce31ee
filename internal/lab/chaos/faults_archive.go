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
	{
		Name: "archivehangs", About: "the archive's S3 server never responds, although it carries out some requests",
		Needs: needsArchive, Inject: archiveFault(hangRequests),
	},
	{
		Name: "archivefails", About: "it responds with errors, also to requests that it has carried out",
		Needs: needsArchive, Inject: archiveFault(failRequests),
	},
	{
		Name: "archivecuts", About: "most uploads to it and downloads from it break off in the middle",
		Needs: needsArchive, Inject: archiveFault(cutRequests),
	},
}

func hangRequests(_ *http.Request, rng *rand.Rand) s3Handler {
	if rng.IntN(3) == 0 {
		return forwardThen(neverRespond)
	}
	return neverRespond
}

func failRequests(_ *http.Request, rng *rand.Rand) s3Handler {
	switch rng.IntN(4) {
	case 0:
		return respondS3Error(http.StatusServiceUnavailable, "SlowDown")
	case 1:
		return respondS3Error(http.StatusForbidden, "AccessDenied")
	case 2:
		return respondS3Error(http.StatusInternalServerError, "InternalError")
	}
	return forwardThen(respondS3Error(http.StatusInternalServerError, "InternalError"))
}

// cutRequests lets some requests pass, so that bases get under way and stay incomplete.
func cutRequests(r *http.Request, rng *rand.Rand) s3Handler {
	if r.Method == http.MethodDelete || rng.IntN(3) == 0 {
		return nil
	}
	return cutTransferHalfway
}

// archiveFault returns a fault that disrupts the requests to the archive. In half of the cases a
// node is killed meanwhile, and must start without the archive. Writes must go on, and every
// node must catch up afterwards.
func archiveFault(s s3FaultPicker) func(context.Context, *faultEnv, *rand.Rand) (*activeFault, error) {
	return func(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
		a := env.nodes.archive
		fault := &activeFault{target: "archive", effectiveAt: env.history.now(), duration: a.nextOutageLength(rng)}
		a.proxy.setFault(s)

		if rng.IntN(2) == 0 {
			n, leads := env.pickVictim(ctx, rng)
			fault.target, fault.hitLeader = "archive+"+n.ID, leads
			n.kill()
			if err := errors.Join(env.nodes.start(n), env.nodes.awaitReady(ctx, recoveryTimeout, n)); err != nil {
				a.proxy.setFault(nil)
				return nil, err
			}
		}

		fault.heal = func(ctx context.Context) (string, error) {
			err := env.awaitWriteDuringArchiveFault(ctx)
			faulted := a.proxy.setFault(nil)
			if err != nil {
				return "", err
			}

			ended := time.Now()
			err = env.nodes.awaitArchived(ctx)
			return fmt.Sprintf("%d requests spoilt, writes went on, and the archive caught up in %.1f s",
				faulted, time.Since(ended).Seconds()), err
		}
		return fault, nil
	}
}

// nextOutageLength returns some seconds. After each fault has come once, every fourth outage lasts
// longer than the archive keeps its objects.
func (a *s3Archive) nextOutageLength(rng *rand.Rand) time.Duration {
	a.outages++
	if a.outages%4 == 0 {
		return randomDuration(rng, archiveKeep, 2*archiveKeep)
	}
	return randomDuration(rng, time.Second, 3*time.Second)
}

// awaitWriteDuringArchiveFault waits until a request to the archive was disrupted, and a write after it
// was acknowledged.
func (env *faultEnv) awaitWriteDuringArchiveFault(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	if poll(ctx, func() (bool, error) { return env.nodes.archive.proxy.hasFaultedRequest(), nil }) != nil {
		return errors.New("no node has called the archive")
	}
	from := env.history.now()
	if poll(ctx, func() (bool, error) { return env.history.firstAckAfter(from) > 0, nil }) != nil {
		return errors.New("no write succeeds while the archive is sick")
	}
	return nil
}
