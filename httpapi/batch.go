package httpapi

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

type batchBody struct {
	Operations idem.List[jsontext.Value] `json:"operations"`
}

// batchResult is the answer to one item, the same that the item would get if it were
// sent alone.
type batchResult struct {
	status int
	body   any
}

type batchAnswer struct{ results []batchResult }

// batchResponses limits the responses in one batch answer. A thousand duplicates could
// replay 256 MiB. Everything else takes less than 4 KiB per item, so an answer stays
// under 16 MiB.
const batchResponses = 12 << 20

// fit limits the responses that e writes to what a batch may return and to what may
// still wait to be written, and grows the buffer for them. It returns the number of
// bytes that it has counted as waiting.
func (a *batchAnswer) fit(e *encoder, waiting *budget, namespace string) (taken int) {
	size := 0
	for i := range a.results {
		size += outcomeSize(a.results[i].body)
	}
	if e.joined {
		size = min(size, joinedResponses)
	}
	taken = waiting.take(namespace, min(size, batchResponses))
	e.bounded, e.room = true, taken
	e.b = slices.Grow(e.b, taken+len(a.results)<<10)
	return taken
}

// outcomeSize returns an upper bound of what writeOutcome writes for a body.
func outcomeSize(body any) int {
	place := shownRecord(body)
	if place == nil || *place == nil || !(*place).Settled() {
		return 0
	}
	r := *place
	size := int(r.ResponseSize) + 64 // the members' names
	for _, pointer := range r.Redacted {
		size += 6*len(pointer) + 3 // every character escaped
	}
	return size
}

func (a *batchAnswer) write(e *encoder) {
	e.raw(`{"results":[`)
	for i := range a.results {
		if i > 0 {
			e.raw(",")
		}
		e.raw("{")
		e.number(`"status":`, uint64(a.results[i].status))
		if body, ok := a.results[i].body.(*answer); ok && e.joined {
			e.flag(`"replayed":`, replayed(body.res) == "true")
		}
		e.name(`"body":`)
		e.body(a.results[i].body)
		e.raw("}")
	}
	e.raw("]}")
}

// serveBatch proposes a list of independent operations as one log entry. A malformed
// list is refused as a whole. A malformed item gets its own 400, and the others are
// still decided. If there is no decision, each item that was proposed gets that error.
func (c *call) serveBatch() *reply {
	b, err := c.body(false)
	defer b.free()
	if err != nil {
		return c.refuse(err)
	}
	for _, name := range []string{"Idempotency-Key", "If-Match"} {
		if len(c.r.Header[name]) > 0 {
			return c.refuse(invalid(name + " header is not allowed with a batch: each item names its own"))
		}
	}
	if err := c.takeJoined(); err != nil {
		return c.refuse(err)
	}
	if err := b.list(); err != nil {
		return c.refuse(err)
	}
	if len(b.items) == 0 {
		return c.refuse(invalid(fmt.Sprintf("operations has 0 items, 1 to %d are allowed", MaxBatchOperations)))
	}
	if !c.admitResponse(b.items) {
		return c.refuse(overloadedByReaders)
	}
	c.slab = make([]fsm.Command, len(b.items))
	items := make([]item, len(b.items))
	results := make([]batchResult, len(b.items))
	cmds := make([]*fsm.Command, 0, len(b.items))
	decided := make([]int, 0, len(b.items))
	for i := range b.items {
		items[i].correlation = c.correlation
		if c.joined != "" {
			items[i].correlation = c.srv.newID()
		}
		if err := items[i].decode(c, &b.items[i]); err != nil {
			place := *err
			if place.Detail == "" {
				_, st := problemTypeOf(err.Code)
				place.Detail = st.Detail
			}
			if c.joined == "" {
				place.Detail = "operations[" + strconv.Itoa(i) + "]: " + place.Detail
			}
			results[i] = c.batchResult(&items[i], c.refuseItem(&items[i], &place))
			continue
		}
		cmds = append(cmds, items[i].cmd)
		decided = append(decided, i)
	}
	rep := &reply{status: http.StatusOK, outcome: "batch", body: &batchAnswer{results}}
	if len(cmds) == 0 {
		return rep
	}
	if d, answered := c.replaysAmong(cmds); len(answered) > 0 {
		for _, i := range decided {
			results[i] = againJoined
		}
		for n, at := range answered {
			i := decided[at]
			results[i] = c.batchResult(&items[i], c.answer(&items[i], d, &d.Results[n]))
		}
		rep.index, rep.at = d.Index, d.Time
		return rep
	}
	if callerOf(c.r.Context()).left() {
		for _, cmd := range cmds {
			if fsm.Tokenless(cmd) {
				cmd.NotAfterUs = 1 // has passed long ago
			}
		}
	}
	d, fault := c.decideBatch(cmds)
	var refused *idem.Error
	if fault != nil {
		refused = c.asError(fault)
	} else if len(d.Results) != len(cmds) {
		refused = c.fault("node gave %d results to %d commands", len(d.Results), len(cmds))
	}
	if refused != nil && refused.Code == idem.CodeUnauthorized { // the token was revoked meanwhile
		return c.refuse(refused)
	}
	for n, i := range decided {
		switch {
		case refused != nil && refused.Code == idem.CodeUpgradeNeeded && c.joined != "", // one of the calls needs it
			refused == nil && d.Results[n].Outdated && !d.Results[n].Unknown && c.joined != "",
			refused == nil && d.Results[n].Code == idem.CodeInFlight && items[i].wait > 0:
			results[i] = againAlone
		case refused != nil:
			results[i] = c.batchResult(&items[i], c.refuseItem(&items[i], refused))
		default:
			results[i] = c.batchResult(&items[i], c.answer(&items[i], d, &d.Results[n]))
		}
	}
	if refused == nil {
		rep.index, rep.at = d.Index, d.Time
	}
	return rep
}

// list finds the items of a batch. If everything is plain it needs one pass; otherwise
// the strict decoder reads the list, or refuses it.
func (b *body) list() *idem.Error {
	var ok bool
	if b.items, b.members, ok = idem.PlainList(b.items[:0], b.members[:0], b.data, "operations"); ok {
		return nil
	}
	var list batchBody
	if err := idem.Unmarshal(b.data, &list); err != nil {
		return err
	}
	b.items, b.members = b.items[:0], b.members[:0]
	for _, data := range list.Operations {
		it := idem.Item{Data: data}
		first := len(b.members)
		if b.members, ok = idem.PlainMembers(b.members, data); ok {
			it.Members = b.members[first:len(b.members):len(b.members)]
		} else {
			b.members = b.members[:first]
		}
		b.items = append(b.items, it)
	}
	return nil
}

// decode reads one item: first its op, then the members of that operation.
func (it *item) decode(c *call, from *idem.Item) *idem.Error {
	in := input{data: from.Data, batch: true, members: from.Members, plain: from.Members != nil}
	op, err := in.op()
	if err != nil {
		return err
	}
	decode, ok := decoders[op]
	if !ok {
		return invalid("op must be reserve, commit, fail, release, extend, doubt, abandon, cancel, resolve or redact")
	}
	it.op = op
	if err := c.need(roleOf(op), c.namespace); err != nil {
		return err
	}
	return decode(c, &in, it)
}

// op returns the op of an item.
func (in *input) op() (string, *idem.Error) {
	for i := range in.members {
		if string(in.members[i].Name) == "op" {
			op, _, err := stringMember("op", in.members[i].Value)
			return op, err
		}
	}
	return itemOp(in.data)
}

// itemOp finds the op of an item without decoding the rest.
func itemOp(data jsontext.Value) (string, *idem.Error) {
	if data.Kind() != '{' {
		return "", invalid("an item must be an object")
	}
	dec := jsontext.NewDecoder(bytes.NewReader(data))
	_, _ = dec.ReadToken()
	for dec.PeekKind() == '"' {
		name, err := dec.ReadToken()
		if err != nil {
			break
		}
		if name.String() != "op" {
			if err := dec.SkipValue(); err != nil {
				break
			}
			continue
		}
		v, err := dec.ReadValue()
		if err != nil {
			break
		}
		op, _, bad := stringMember("op", v)
		return op, bad
	}
	return "", invalid("op is missing")
}

// batchResult keeps the status and the body of an item's answer, and counts it.
func (c *call) batchResult(it *item, rep *reply) batchResult {
	switch {
	case it.op == "":
	case c.joined != "":
		c.account(it.op, rep.status, rep.outcome, it.key, it.correlation)
	default:
		c.srv.metrics.count(it.op, rep.outcome, c.namespace)
	}
	return batchResult{rep.status, rep.body}
}
