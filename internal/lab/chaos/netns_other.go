//go:build !linux

package chaos

import "net/http"

// netnsNetwork is a network of network namespaces, which only Linux has.
type netnsNetwork struct{ Network }

func newNetnsNetwork(int) (*netnsNetwork, error)          { return nil, errUnsupported }
func (nn *netnsNetwork) newNodes(string) []*Node          { return nil }
func (nn *netnsNetwork) useClientNamespace(*http.Client)  {}
func (nn *netnsNetwork) namespace(int) string             { return "" }
func (nn *netnsNetwork) runInNamespace(int, func()) error { return errUnsupported }
func (nn *netnsNetwork) SetPacketLoss(int) error          { return errUnsupported }
func (nn *netnsNetwork) SetLinkState(int, string) error   { return errUnsupported }
