package client

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"time"
)

const (
	maxTxBegins = 10
	// cleanupTimeout limits each step after the function has failed. These steps go on when
	// the caller has left, because they decide what becomes of the key.
	cleanupTimeout = 10 * time.Second
)

var (
	errTxEndedByFunction = errors.New("the function of Tx ended the transaction itself, " +
		"so a part of its work may be committed: leave COMMIT and ROLLBACK to Tx")
	errMarkerExists = errors.New("another attempt has committed the marker")
	errMarkerHidden = errors.New("it is in another schema or hidden from this role")
	errRollBack     = errors.New("nothing to commit")
	errUnlogged     = errors.New("onced_effects is unlogged, so a crash of PostgreSQL would lose its markers: " +
		"run ALTER TABLE onced_effects SET LOGGED")
)

// txOutcomeMarker is the column outcome of onced_effects. All clients write the same form. The
// restore runbook selects by the namespace, and needs it first.
type txOutcomeMarker struct {
	Namespace       string         `json:"namespace"`
	Key             string         `json:"key"`
	Verdict         string         `json:"verdict"`
	Response        jsontext.Value `json:"response,omitzero"`
	ResponseOmitted bool           `json:"responseOmitted,omitzero"`
	ErrorCode       string         `json:"errorCode,omitempty"`

	text  string
	own   bool  // this attempt wrote it
	cause error // of a failure in this attempt
}

// omittedResultPlaceholder is a result that is recorded as left out.
type omittedResultPlaceholder struct{}

func (omittedResultPlaceholder) MarshalJSON() ([]byte, error) {
	return nil, errors.New("the marker has no response")
}

// toRunResult returns the outcome as a run of Do returns it.
func (m *txOutcomeMarker) toRunResult() (v any, err error) {
	if m.ResponseOmitted {
		v = omittedResultPlaceholder{}
	} else if m.Response != nil {
		v = m.Response
	}
	if m.Verdict == "failed" {
		return nil, AllAttempts(FailedWith(m.ErrorCode, m.cause, v))
	}
	if v == nil {
		return nil, nil
	}
	return encodedResult(m.Response), nil
}

// txAttempt is one attempt of Tx at the effect with the id. It may take several database
// transactions.
type txAttempt[H any] struct {
	db                 Database[H]
	id, namespace, key string
	redrive            bool // an earlier attempt may have written the marker into another table

	began   []string         // the result of sqlMark; nil until the marker is inserted
	written *txOutcomeMarker // the outcome that this attempt has tried to commit
	undone  bool             // the function's writes are certainly gone
	ended   bool             // the function has ended the transaction
}

// runOnceAndReturnMarker runs the function in a transaction with the marker, unless one is committed
// already. It returns the committed marker, of this attempt or of another.
func (t *txAttempt[H]) runOnceAndReturnMarker(ctx context.Context, run func(H) (any, error)) (*txOutcomeMarker, error) {
	var failed *failedErrorMark
	found, err := t.transactUnlessMarkerExists(ctx, "", func(tx H, query Query) error {
		v, err := run(tx)
		if _, failed = findNotStartedOrFailedMark(err); err == nil {
			err = t.storeResultInMarker(ctx, query, v)
		}
		if err != nil {
			t.rollBackToSavepoint(ctx, query)
		}
		return err
	})

	switch {
	case found != nil:
		return t.parseMarker(*found)
	case err == nil:
		return t.written, nil
	case t.began == nil && errors.Is(err, errMarkerExists): // and it could not be read
		return nil, err
	case t.began == nil && sqlState(err) == "42P01":
		return nil, NotStarted(fmt.Errorf("create the table onced_effects, as in docs/code/postgres.md: %w", err))
	case t.began == nil && sqlState(err) == "42P10":
		return nil, NotStarted(fmt.Errorf("effect_id alone must be unique in onced_effects, or a retry runs the work again: run "+
			"CREATE UNIQUE INDEX ON onced_effects (effect_id), "+
			"or move the rows of a partitioned table into a plain one: %w", err))
	case t.began == nil, t.undone && failed == nil:
		return nil, NotStarted(err)
	}
	return t.findOutcomeAfterError(ctx, err, failed)
}

// findOutcomeAfterError reads the marker in a new transaction, to find out whether the work has
// committed in spite of cause. If the function has failed for good, it first tries to commit a
// marker that says so.
func (t *txAttempt[H]) findOutcomeAfterError(
	ctx context.Context, cause error, failed *failedErrorMark,
) (*txOutcomeMarker, error) {
	revisit := func(outcome string, end error) (*string, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		return t.transactUnlessMarkerExists(ctx, outcome, func(H, Query) error { return end })
	}

	if t.ended { // its later writes may stand, so a marker without an outcome must stop redrives
		_, err := revisit("", nil)
		return nil, errors.Join(errTxEndedByFunction, cause, err)
	}

	if failed != nil && t.prepareOutcomeToWrite(
		&txOutcomeMarker{Verdict: "failed", ErrorCode: failed.code, cause: failed.err},
		encodableFailureResponse(failed.response),
	) == nil {
		found, err := revisit(t.written.text, nil)
		if found == nil && err == nil {
			return t.written, nil
		}
		if err != nil {
			cause = err
		}
	}

	found, err := revisit("", errRollBack)
	switch {
	case found != nil:
		return t.parseMarker(*found)
	case errors.Is(err, errRollBack):
		return nil, NotStarted(cause)
	}
	return nil, errors.Join(cause, err) // joined, so that the function's marks do not count
}

// transactUnlessMarkerExists begins a transaction and inserts the marker. If one is committed already, it
// returns its outcome. Otherwise it calls then, and commits unless that fails.
func (t *txAttempt[H]) transactUnlessMarkerExists(
	ctx context.Context, outcome string, then func(H, Query) error,
) (*string, error) {
	for begins := 1; ; begins++ {
		var inserted, marked bool
		var found *string
		err := t.db.Transact(ctx, func(tx H, query Query) (err error) {
			inserted, err = t.insertMarker(ctx, query, outcome)
			if err != nil {
				return err
			}
			if inserted {
				return then(tx, query)
			}

			marked = true
			found, err = query(ctx, sqlRead, t.id)
			switch {
			case err != nil:
				return err
			case found == nil:
				return errMarkerHidden
			case *found == "":
				return errRollBack
			}
			return nil
		})
		if err == nil && ctx.Err() != nil { // the driver may have cancelled the wait for a standby
			err = fmt.Errorf("the context has ended during COMMIT: %w", context.Cause(ctx))
		}

		switch {
		case err == nil, found != nil && *found == "":
			return found, nil
		case !inserted && sqlState(err) == "40001" && begins < maxTxBegins:
			continue // the other attempt has committed after our snapshot
		case marked:
			return nil, fmt.Errorf("%w, and its outcome is not confirmed: %w", errMarkerExists, err)
		}
		return nil, err
	}
}

// insertMarker sends the first statements of a transaction. It reports false if another
// transaction has inserted the marker.
func (t *txAttempt[H]) insertMarker(ctx context.Context, query Query, outcome string) (inserted bool, err error) {
	if t.began == nil {
		_, err = query(ctx, sqlSavepoint)
	} else {
		_, err = query(ctx, sqlRevisit, t.began[0], t.began[1])
	}
	if err == nil && t.redrive {
		err = t.findMarkerInOtherSchemas(ctx, query)
	}
	if err != nil {
		return false, err
	}
	began, err := decodeQueriedJSONArray(query(ctx, sqlMark, t.id, outcome))
	switch {
	case err != nil || began == nil:
		return false, err
	case began[3] == "u":
		return false, errUnlogged
	case t.began == nil:
		t.began = began
	}
	return true, nil
}

func (t *txAttempt[H]) findMarkerInOtherSchemas(ctx context.Context, query Query) error {
	others, err := query(ctx, sqlOtherTables, t.id)
	if err != nil || others == nil {
		return err
	}
	_, err = query(ctx, sqlSearch)
	return err
}

// storeResultInMarker writes the function's result into the marker.
func (t *txAttempt[H]) storeResultInMarker(ctx context.Context, query Query, v any) error {
	if err := t.prepareOutcomeToWrite(&txOutcomeMarker{Verdict: "committed"}, v); err != nil {
		return err
	}
	was, err := decodeQueriedJSONArray(query(ctx, sqlSwitch, t.began[0], t.began[1], t.began[2]))
	var stored *string
	if was != nil {
		stored, err = query(ctx, sqlStore, t.written.text, t.id, was[0], was[1])
	}
	if t.ended = err == nil && stored == nil; t.ended {
		return errors.New("the marker is not in the transaction any more")
	}
	return err
}

// rollBackToSavepoint undoes the function's writes after an error, and so finds out whether this is
// still the transaction of the marker.
func (t *txAttempt[H]) rollBackToSavepoint(ctx context.Context, query Query) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	_, err := query(ctx, sqlUndo)
	state := sqlState(err)
	t.ended = t.ended || state == "25P01" || state == "3B001" // no transaction, or another one
	t.undone = err == nil && !t.ended
}

// prepareOutcomeToWrite completes m, and makes it the outcome that this attempt writes.
func (t *txAttempt[H]) prepareOutcomeToWrite(m *txOutcomeMarker, response any) (err error) {
	m.Namespace, m.Key, m.own = t.namespace, t.key, true
	if m.Response, err = encodeJSONValue("the result", response); err != nil || m.Response != nil && !m.Response.IsValid() {
		m.Response, m.ResponseOmitted = nil, true
	}
	text, err := encodeRequestBody(m)
	m.text, t.written = string(text), m
	return err
}

// parseMarker reads the outcome of a committed marker.
func (t *txAttempt[H]) parseMarker(text string) (*txOutcomeMarker, error) {
	if t.written != nil && t.written.text == text {
		return t.written, nil
	}
	m := &txOutcomeMarker{}
	if json.Unmarshal([]byte(text), m) != nil || m.Verdict != "committed" && m.Verdict != "failed" {
		return nil, fmt.Errorf("the row %s of onced_effects has no outcome: %w", t.id, errTxEndedByFunction)
	}
	return m, nil
}

// decodeQueriedJSONArray decodes the result of a query that is a JSON array, or no row.
func decodeQueriedJSONArray(text *string, err error) (items []string, _ error) {
	if text != nil && err == nil {
		err = json.Unmarshal([]byte(*text), &items)
	}
	return items, err
}

// sqlState returns PostgreSQL's code of an error, as pgx and lib/pq report it, or "".
func sqlState(err error) string {
	var coded interface{ SQLState() string }
	if errors.As(err, &coded) {
		return coded.SQLState()
	}
	return ""
}
