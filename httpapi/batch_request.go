package httpapi

import (
	"bytes"
	"encoding/json/jsontext"

	"github.com/onced/onced/idem"
)

type batchBody struct {
	Operations idem.List[jsontext.Value] `json:"operations"`
}

// parseBatchItems finds the items of a batch. If everything is plain it needs one pass; otherwise
// the strict decoder reads the list, or refuses it.
func (b *requestBody) parseBatchItems() *idem.Error {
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

// decodeBatchItem reads one item of a batch: first its op, then the members of that operation.
func (o *keyOperation) decodeBatchItem(c *call, from *idem.Item) *idem.Error {
	in := undecodedOperation{data: from.Data, batch: true, members: from.Members, plain: from.Members != nil}
	op, err := in.opName()
	if err != nil {
		return err
	}
	decode, ok := operationDecoders[op]
	if !ok {
		return invalidRequestError("op must be reserve, commit, fail, release, extend, doubt, abandon, cancel, resolve or redact")
	}
	o.op = op
	if err := c.requireRole(roleRequiredFor(op), c.namespace); err != nil {
		return err
	}
	return decode(c, &in, o)
}

// opName returns the op of an item.
func (o *undecodedOperation) opName() (string, *idem.Error) {
	for i := range o.members {
		if string(o.members[i].Name) == "op" {
			op, _, err := decodeStringField("op", o.members[i].Value)
			return op, err
		}
	}
	return scanOpName(o.data)
}

// scanOpName finds the op of an item without decoding the rest.
func scanOpName(data jsontext.Value) (string, *idem.Error) {
	if data.Kind() != '{' {
		return "", invalidRequestError("an item must be an object")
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
		op, _, bad := decodeStringField("op", v)
		return op, bad
	}
	return "", invalidRequestError("op is missing")
}
