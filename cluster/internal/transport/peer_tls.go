package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/internal/pki"
)

// tlsFirstByte is the first byte of a TLS connection. It differs from ConnRaft and
// ConnPeer, so one port can serve all three.
const tlsFirstByte = 0x16

// unauthenticatedPeerError says why a connection is refused before its hello: it speaks the
// wrong protocol, or has the wrong certificate.
type unauthenticatedPeerError struct{ why string }

func (e *unauthenticatedPeerError) Error() string { return e.why }

// acceptTLSAndReadConnKind reads an accepted connection up to the byte that says what it carries. If
// that is inside TLS, who is the node that the caller's certificate names.
func (n *Network) acceptTLSAndReadConnKind(c *trackedConn) (kind byte, who string, err error) {
	var first [1]byte
	if _, err := io.ReadFull(c, first[:]); err != nil {
		return 0, "", err
	}
	switch {
	case first[0] != tlsFirstByte && (n.cfg.TLS == nil || n.cfg.PlaintextToo):
		return first[0], "", nil
	case first[0] != tlsFirstByte:
		return 0, "", &unauthenticatedPeerError{
			"the caller uses plaintext, but " + n.cfg.NodeID + " accepts only TLS: " +
				"start the caller with --tls-dir",
		}
	case n.cfg.TLS == nil:
		return 0, "", &unauthenticatedPeerError{"the caller uses TLS, but " + n.cfg.NodeID + " has no --tls-dir"}
	}

	own := n.cfg.TLS.Get()
	// The TLS handshake accepts any certificate, or none. It is checked afterwards,
	// where the reply can say what is wrong with it.
	ctx, cancel := context.WithDeadline(n.ctx, c.since.Add(handshakeTimeout))
	defer cancel()
	secure, err := n.handshakes.Server(ctx, &prefixedConn{c.raw, first[:]}, &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{*own.Cert},
		ClientAuth: tls.RequestClientCert, SessionTicketsDisabled: true,
	})
	if err != nil {
		if op, ok := errors.AsType[*net.OpError](err); ok {
			if op.Op == "remote error" {
				return 0, "", &unauthenticatedPeerError{
					"the caller rejects the certificate of " + n.cfg.NodeID + " (" + op.Err.Error() + "): " +
						"see the log of the caller",
				}
			}
			err = op.Err // without addresses, so that many unauthenticated peers are one line in the log
		}
		return 0, "", &unauthenticatedPeerError{"TLS handshake failed: " + err.Error()}
	}

	c.Conn = secure
	if who, err = n.nodeIDFromCertificate(secure.ConnectionState().PeerCertificates, x509.ExtKeyUsageClientAuth); err != nil {
		return 0, "", &unauthenticatedPeerError{err.Error()}
	}
	_, err = io.ReadFull(c, first[:])
	return first[0], who, err
}

// nodeIDFromCertificate returns the id of the node that the certificate names. Addresses are not
// compared: they change, and a node's id does not.
func (n *Network) nodeIDFromCertificate(chain []*x509.Certificate, usage x509.ExtKeyUsage) (id string, err error) {
	own := n.cfg.TLS.Get()
	name, err := own.Verify(chain, usage, n.cfg.Wall())
	switch {
	case err != nil:
		return "", err
	case name.Kind != pki.Node:
		return "", fmt.Errorf("%s is a %s: this port is for the nodes of the cluster", name.ID, name.Kind)
	case name.Cluster != own.Name.Cluster:
		return "", fmt.Errorf("%s is a node of cluster %s, and this is %s", name.ID, name.Cluster, own.Name.Cluster)
	}
	return name.ID, nil
}

// sendRefusalAndDrain sends a refusal to a caller that may not even say hello. It then reads
// on until the caller has received the refusal: a connection that is closed with
// unread bytes can lose its last reply.
func sendRefusalAndDrain(c *trackedConn, why string) {
	b, err := AppendFrame(nil, &peerpb.HelloReply{Refused: why}, MaxFrame)
	if err != nil {
		return
	}
	if _, err := c.Write(b); err != nil {
		return
	}
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_, _ = io.Copy(io.Discard, io.LimitReader(c, MaxHello))
	}
}

// startClientTLS starts TLS on a connection that was just dialled. who is the node that
// responded.
func (n *Network) startClientTLS(ctx context.Context, c *trackedConn) (who string, err error) {
	own := n.cfg.TLS.Get()
	conn, err := n.handshakes.Client(ctx, c.raw, &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return own.Cert, nil
		},
		InsecureSkipVerify: true, // nodeIDFromCertificate checks the node's id instead of a host name
		VerifyConnection: func(s tls.ConnectionState) error {
			who, err = n.nodeIDFromCertificate(s.PeerCertificates, x509.ExtKeyUsageServerAuth)
			return err
		},
	})
	if err != nil {
		return "", err
	}
	c.Conn = conn
	return who, nil
}

// isPlaintextPeerError reports whether a handshake failed as it does with a node that speaks
// no TLS: that one hangs up on the first byte.
func isPlaintextPeerError(err error) bool {
	return errors.As(err, &tls.RecordHeaderError{}) || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
}

// prefixedConn is a connection from which some bytes were already read.
type prefixedConn struct {
	net.Conn
	read []byte
}

func (c *prefixedConn) Read(b []byte) (int, error) {
	if len(c.read) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.read)
	c.read = c.read[n:]
	return n, nil
}
