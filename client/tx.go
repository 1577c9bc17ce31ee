package client

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/idem"
)

// Tx does work in a PostgreSQL transaction once. It is Do with a marker row that
// commits together with the work. So after a crash at any point, a retry either finds
// the outcome or does the work, and no person is needed. Call.RedriveFor defaults to
// 24 hours. The database must have this table:
//
//	CREATE TABLE onced_effects (effect_id text PRIMARY KEY, outcome text,
//	  created_at timestamptz NOT NULL DEFAULT now());
//
// run must have no effect outside tx, and must not end it. If run returns an error,
// its writes are rolled back. An error marked by Failed is recorded and replayed.
// After any other, a retry runs again.
func Tx[T any](ctx context.Context, c *Client, db *sql.DB, call Call, run func(ctx context.Context, tx *sql.Tx) (T, error), opts ...DoOption) (Outcome[T], error) {
	call.RedriveFor = cmp.Or(call.RedriveFor, 24*time.Hour)
	var first T
	var done *marker // committed, by this attempt or an earlier one
	ran := false
	raw, err := Do(ctx, c, call, func(ctx context.Context, a Attempt) (any, error) {
		m, err := transaction{db, a.EffectID}.do(ctx, func(tx *sql.Tx) (_ any, err error) {
			ran = true
			first, err = run(ctx, tx)
			if err != nil {
				return nil, err
			}
			if b := c.encodeResult(&first); b != nil {
				return b, nil
			}
			return omitted{}, nil
		})
		if err != nil {
			return nil, err
		}
		done = m
		return m.result()
	}, append(slices.Clip(opts), func(o *doOptions) { o.ownEffectID = false })...)
	out := Outcome[T]{Value: first, Record: raw.Record, LeaseLost: raw.LeaseLost}
	switch {
	case ran && done != nil:
	case raw.Record != nil && raw.Record.Status != "released": // also if a probe has settled it
		out.Replayed, err = !ran, c.replay(raw.Record, &out.Value)
	case done != nil && done.Verdict == "committed": // the cluster has not recorded what the marker says
		out.Replayed = true
		if lacking := c.replay(&idem.Record{Key: call.Key, Response: done.Response}, &out.Value); lacking != nil {
			err = errors.Join(err, lacking)
		}
	}
	return out, err
}

// marker is the column outcome of onced_effects. All clients write the same form.
type marker struct {
	Verdict         string         `json:"verdict"`
	Response        jsontext.Value `json:"response,omitzero"`
	ResponseOmitted bool           `json:"responseOmitted,omitzero"`
	ErrorCode       string         `json:"errorCode,omitempty"`

	cause error // of a failure in this attempt
}

func (m *marker) setResponse(v any) {
	var err error
	if m.Response, err = value("the result", v); err != nil || m.Response != nil && !m.Response.IsValid() {
		m.Response, m.ResponseOmitted = nil, true
	}
}

// omitted is a result that is recorded as left out.
type omitted struct{}

func (omitted) MarshalJSON() ([]byte, error) { return nil, errors.New("the marker has no response") }

// result returns the outcome as a run of Do returns it.
func (m *marker) result() (v any, err error) {
	if m.ResponseOmitted {
		v = omitted{}
	} else if m.Response != nil {
		v = m.Response
	}
	if m.Verdict == "failed" {
		return nil, AllAttempts(FailedWith(m.ErrorCode, m.cause, v))
	}
	return v, nil
}

// transaction is one attempt at the effect with the id.
type transaction struct {
	db *sql.DB
	id string
}

// do returns the committed marker of this attempt or of an earlier one.
func (t transaction) do(ctx context.Context, run func(*sql.Tx) (any, error)) (*marker, error) {
	tx, err := t.begin(ctx)
	for tries := 1; sqlState(err) == "40001" && tries < 5; tries++ { // the other attempt committed after our snapshot
		tx, err = t.begin(ctx)
	}
	switch {
	case sqlState(err) == "42P01":
		return nil, NotStarted(fmt.Errorf("create the table onced_effects, as in docs/redrive.md: %w", err))
	case err != nil:
		return nil, NotStarted(err)
	case tx == nil:
		return t.read(ctx)
	}
	defer tx.Rollback() // if run panics
	m, err := t.work(ctx, tx, run)
	if err == nil {
		return m, tx.Commit() // after an error here nobody knows
	}
	_ = tx.Rollback()
	look, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if errors.Is(err, errEnded) { // its later writes may stand, so a marker without an outcome must stop redrives
		_, unmarked := t.db.ExecContext(look, insertMarker, t.id)
		return nil, errors.Join(err, unmarked)
	}
	if _, found := t.read(look); errors.Is(found, sql.ErrNoRows) {
		return nil, NotStarted(err)
	}
	return nil, errors.Join(err) // run may have committed by itself, so its marks do not count
}

const insertMarker = "INSERT INTO onced_effects (effect_id) VALUES ($1) ON CONFLICT DO NOTHING"

// begin starts a transaction and inserts the marker, which waits for a concurrent
// attempt. It returns nil if an earlier attempt has committed.
func (t transaction) begin(ctx context.Context) (*sql.Tx, error) {
	tx, err := t.db.BeginTx(ctx, nil)
	if err != nil {
		return nil, err
	}
	inserted, err := changesRow(tx.ExecContext(ctx, insertMarker, t.id))
	if !inserted {
		_ = tx.Rollback()
		return nil, err
	}
	return tx, nil
}

var errEnded = errors.New("the function of Tx has ended the transaction by itself")

// work calls run, and writes its outcome into the marker.
func (t transaction) work(ctx context.Context, tx *sql.Tx, run func(*sql.Tx) (any, error)) (*marker, error) {
	if _, err := tx.ExecContext(ctx, "SAVEPOINT onced_effect"); err != nil {
		return nil, err
	}
	m := &marker{Verdict: "committed"}
	v, err := run(tx)
	if err != nil {
		_, undo := tx.ExecContext(ctx, "ROLLBACK TO SAVEPOINT onced_effect")
		_, failed := classify(err)
		switch state := sqlState(undo); {
		case state == "25P01", state == "3B001": // no transaction, or another one
			return nil, errors.Join(errEnded, err)
		case failed == nil:
			return nil, err
		case undo != nil:
			return nil, undo
		}
		m, v = &marker{Verdict: "failed", ErrorCode: failed.code, cause: failed.err}, failureResponse(failed.response)
	}
	m.setResponse(v)
	text, err := body(m)
	if err != nil {
		return nil, err
	}
	stored, err := changesRow(tx.ExecContext(ctx, "UPDATE onced_effects SET outcome = $1 WHERE effect_id = $2 AND outcome IS NULL", string(text), t.id))
	if err == nil && !stored {
		err = errEnded
	}
	return m, err
}

// read returns the committed marker. The error is sql.ErrNoRows if there is none.
func (t transaction) read(ctx context.Context) (*marker, error) {
	var text []byte
	if err := t.db.QueryRowContext(ctx, "SELECT outcome FROM onced_effects WHERE effect_id = $1", t.id).Scan(&text); err != nil {
		return nil, err
	}
	m := &marker{}
	if json.Unmarshal(text, m) != nil || m.Verdict != "committed" && m.Verdict != "failed" {
		return nil, &idem.Error{Code: idem.CodeUncertain, Detail: "the row " + t.id + " of onced_effects has no outcome: an attempt committed by itself, perhaps halfway"}
	}
	return m, nil
}

func changesRow(res sql.Result, err error) (bool, error) {
	if err != nil {
		return false, err
	}
	n, err := res.RowsAffected()
	return n > 0, err
}

// sqlState returns PostgreSQL's code of an error, as pgx and lib/pq report it, or "".
func sqlState(err error) string {
	var coded interface{ SQLState() string }
	if errors.As(err, &coded) {
		return coded.SQLState()
	}
	return ""
}
