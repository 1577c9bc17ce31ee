package randomlog

import (
	"fmt"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

func (g *Generator) fillPutNamespace(m *fsm.Machine, c *fsm.Command) {
	c.AttemptId = fmt.Sprint("change-", g.rnd.IntN(30))
	c.Policy = &fsmpb.PolicyPatch{
		Preset: pickRarely(g, 8, new(pickOne(g, "strict", "gateway")), nil),
		TtlUs:  new(g.randomMicros()), RetentionUs: new(g.randomMicros() - 1000),
		LeaseUs: pointerOrNilAtRandom(g, g.randomMicros()), MaxLeaseUs: pointerOrNilAtRandom(g, 100*g.randomMicros()),
		RerunOnLeaseExpiry: pointerOrNilAtRandom(g, g.oneIn(2)), RerunOnExpired: pointerOrNilAtRandom(g, g.oneIn(2)),
		RejectDuplicates: pointerOrNilAtRandom(g, g.oneIn(3)), Redact: pointerOrNilAtRandom(g, g.oneIn(2)),
		MaxResponseBytes:    pointerOrNilAtRandom(g, pickOne[int64](g, 0, 100, fsm.DefaultMaxResponseBytes, g.largestResponseLimit())),
		MaxRecords:          pointerOrNilAtRandom(g, pickRarely[int64](g, 4, 3, 0)),
		MaxBytes:            pointerOrNilAtRandom(g, pickRarely[int64](g, 4, 4000, 0)),
		FingerprintWindowUs: pointerOrNilAtRandom(g, g.randomMicros()),
		BirthLeadUs:         pointerOrNilAtRandom(g, g.randomMicros()),
		Caller:              pointerOrNilAtRandom(g, pickOne(g, "", "none", "header:A", "header:B")),
	}
	g.fillKeepForeverPolicy(m, c)
	if g.Level >= fsm.KeepByDefaultLevel && c.Namespace != Namespaces(m)[0] && g.oneIn(4) {
		c.Policy.RetentionUs = nil
	}
	fsm.AddNewNamespaceDefaults(c.Policy, g.Level)
	if ns, ok := m.Namespace(c.Namespace); ok && g.oneIn(8) {
		c.ExpectedVersion = ns.Version
	}
}

func (g *Generator) largestResponseLimit() int64 {
	if g.Level < fsm.LargeResponsesLevel {
		return fsm.DefaultMaxResponseBytes
	}
	return fsm.MaxResponseBytes
}

// fillKeepForeverPolicy turns that policy on or off, mostly without contradicting the other settings. A kept
// key is never granted again, so it leaves the busier namespace alone.
func (g *Generator) fillKeepForeverPolicy(m *fsm.Machine, c *fsm.Command) {
	if g.Level < 7 || c.Namespace == Namespaces(m)[0] {
		return
	}
	keep := !g.oneIn(3)
	c.Policy.KeepForever = pickRarely(g, 4, nil, &keep)
	if keep && !g.oneIn(8) {
		c.Policy.RerunOnExpired, c.Policy.RerunOnLeaseExpiry = new(false), new(false)
	}
}

// pointerOrNilAtRandom returns a field of a patch, or nil.
func pointerOrNilAtRandom[T any](g *Generator, value T) *T { return pickRarely(g, 2, &value, nil) }

func (g *Generator) fillDeleteNamespace(m *fsm.Machine, c *fsm.Command) {
	c.Namespace, c.Force = Namespaces(m)[1], g.oneIn(2)
}

// fillForget names one key, or a time and a few records to read. Below its level it makes a sweep.
func (g *Generator) fillForget(m *fsm.Machine, c *fsm.Command) {
	c.Namespace, c.Limit = pickOne(g, c.Namespace, Namespaces(m)[1]), g.rnd.Uint32N(4)
	switch {
	case g.Level < fsm.KeepByDefaultLevel:
		c.Op = fsmpb.Op_OP_SWEEP
	case !g.oneIn(3):
		c.Key, c.FromKey, c.BeforeUs = "", pickOne(g, "", c.Key), int64(m.Now())+1-g.randomMicros()
	}
}

func (g *Generator) fillFeatureLevel(m *fsm.Machine, c *fsm.Command) {
	if c.Hold = g.oneIn(5); !c.Hold {
		c.Level, c.Force = min(m.Level()+1+g.rnd.Uint32N(3), g.Level), !g.oneIn(4)
	}
}

var encryptionKeys = []uint64{1, 2, 1 << 63}

func (g *Generator) fillEncryptionKey(_ *fsm.Machine, c *fsm.Command) {
	if g.Encrypts {
		c.EncryptionKey, c.Force = pickOne(g, encryptionKeys...), g.oneIn(4)
	}
}

func (g *Generator) fillCredential(m *fsm.Machine, c *fsm.Command) {
	secret := func(ends int64) *fsmpb.Secret {
		return &fsmpb.Secret{Sha256: fsm.HashSecret(fmt.Sprint("secret ", g.rnd.IntN(20))), EndsAtUs: ends}
	}
	c.Grant = &fsmpb.Credential{
		Name: pickOne(g, "ops", "shop"), Role: pickOne(g, fsm.RoleRead, fsm.RoleWrite, fsm.RoleOperator, fsm.RoleAdmin),
		Namespaces: []string{pickOne(g, c.Namespace, fsm.AllNamespaces)},
		Secrets:    []*fsmpb.Secret{secret(int64(m.Now()) + g.randomMicros()), secret(0)}[g.rnd.IntN(2):],
	}
	if old := m.Credentials().ByName(c.Grant.Name); old != nil {
		c.ExpectedVersion, c.Grant.Version, c.Grant.CreatedAtUs = old.Version, old.Version, old.CreatedAtUs
	}
}

var spareNodes = []string{"spare-1", "spare-2"}

func (g *Generator) fillNodeCommand(m *fsm.Machine, c *fsm.Command) {
	id := pickOne(g, spareNodes...)
	c.Node = &fsmpb.Node{
		Id:          id,
		Instance:    pickOne(g, "i1", "i2"),
		HttpAddress: "http://" + id,
		PeerAddress: id + ":1",
		Version:     pickOne(g, "v1", "v2"),
	}
	c.Wish, c.Hold = fsmpb.NodeWish(1+g.rnd.IntN(4)), g.oneIn(2)
	c.Join = &fsmpb.Secret{Sha256: fsm.HashSecret(fmt.Sprint(c.Op, g.rnd.IntN(2))), EndsAtUs: int64(m.Now().Add(time.Hour))}
	if invited := m.Node(id).GetJoin(); c.Op == fsmpb.Op_OP_NODE_JOIN && g.Joins && invited != nil {
		c.Join = invited
	}
}
