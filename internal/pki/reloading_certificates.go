package pki

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/onced/onced/internal/fsguard"
	"github.com/onced/onced/internal/textfile"
)

// BadFiles is logged when the files of a Source can no longer be used.
const BadFiles = "cannot load the new certificates; the previous ones stay in use"

// Files names the files of a program's certificates, all in PEM.
type Files struct {
	Cert string // this program's certificate; "": none
	Key  string // its key; "": in Cert, or beside it, like node.key for node.crt
	CA   string // the trusted authorities; "": those of the system
}

// pollInterval is the shortest time between two reads of the files.
const pollInterval = time.Second

// Source returns the certificates that are in its files. Every connection asks it
// anew, so new files are used after a moment, without a restart. If new files
// cannot be used, that is logged, and the former certificates stay in use.
type Source struct {
	locate func() Files
	check  func(*Loaded) error
	log    *slog.Logger

	reloader fsguard.Reloader // only its one running call uses files and seen
	files    Files
	seen     [3][]byte // the latest cert, key and CA that were checked

	mu         sync.Mutex // guards all below, and is never held during a read
	lastPoll   time.Time
	fault      string // why the latest files cannot be used
	hangLogged bool   // a reload hangs, and that was logged
	names      string // of the files in use
	current    *Loaded
}

// Loaded has the certificates of a Source at one moment. It must not be changed.
type Loaded struct {
	Cert  *tls.Certificate    // nil: none
	Chain []*x509.Certificate // Cert, and the authorities that follow it in its file
	Roots *x509.CertPool      // nil: those of the system
	Name  Name                // the name in Cert; zero: it has no name of a cluster

	CertFile string

	expiry chainExpiry
}

// Open reads the files for the first time, and returns an error if they cannot be
// used. check, unless nil, is an additional check for this and every later version.
func Open(files Files, check func(*Loaded) error, log *slog.Logger) (*Source, error) {
	if files.Cert != "" && files.Key == "" {
		files.Key = KeyFileForCertificate(files.Cert)
	}
	return openReloadingCertificates(func() Files { return files }, check, log)
}

func openReloadingCertificates(locate func() Files, check func(*Loaded) error, log *slog.Logger) (*Source, error) {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	s := &Source{locate: locate, check: check, log: log}
	var err error
	if s.seen, err = s.readFiles(); err == nil {
		s.current, err = s.parseAndValidateCertificates(s.seen)
	}
	s.lastPoll, s.names = time.Now(), s.files.String()
	return s, err
}

// KeyFileForCertificate returns the file with the key for a certificate's file.
func KeyFileForCertificate(cert string) string {
	beside := keyFileBeside(cert)
	if _, err := os.Stat(beside); err == nil && beside != cert {
		return beside
	}
	return cert
}

func keyFileBeside(cert string) string {
	return strings.TrimSuffix(strings.TrimSuffix(cert, ".crt"), ".pem") + ".key"
}

// FindMissingCertificateOrKey returns the name of a certificate's file if that does not exist, or the name of
// its key's file if the certificate is there without its key. Otherwise it returns "".
func FindMissingCertificateOrKey(cert string) string {
	text, err := ReadPEM(cert)
	switch {
	case os.IsNotExist(err):
		return cert
	case bytes.Contains(text, []byte("BEGIN CERTIFICATE")) && !bytes.Contains(text, []byte("PRIVATE KEY")) &&
		KeyFileForCertificate(cert) == cert:
		return keyFileBeside(cert)
	}
	return ""
}

// Get returns the present certificates. It does not wait for files that hang.
func (s *Source) Get() *Loaded {
	s.mu.Lock()
	if time.Since(s.lastPoll) >= pollInterval {
		s.lastPoll = time.Now()
		s.logIfReloadHangs()
		s.reloader.Start(s.names, s.reload)
	}
	s.mu.Unlock()
	s.reloader.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

// logIfReloadHangs logs once that a reload does not return.
func (s *Source) logIfReloadHangs() {
	err := s.reloader.Overdue()
	if err != nil && !s.hangLogged {
		s.log.Error(BadFiles, "reason", err.Error())
	}
	s.hangLogged = err != nil
}

func (s *Source) reload() {
	found, err := s.readFiles()
	if err == nil && equalFileContents(found, s.seen) {
		return
	}
	s.seen = found
	var fresh *Loaded
	if err == nil {
		fresh, err = s.parseAndValidateCertificates(found)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		if said := err.Error(); said != s.fault {
			s.fault = said
			s.log.Error(BadFiles, "reason", said)
		}
		return
	}
	s.current, s.fault, s.names = fresh, "", s.files.String()
	s.log.Info("new certificates are in use", "files", s.names, "good_until", fresh.NotAfter())
}

// Fault returns why the files could not be used when they were last read, or "".
func (s *Source) Fault() string {
	if err := s.reloader.Overdue(); err != nil {
		return err.Error()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.fault
}

func equalFileContents(a, b [3][]byte) bool {
	return bytes.Equal(a[0], b[0]) && bytes.Equal(a[1], b[1]) && bytes.Equal(a[2], b[2])
}

// String returns the names of the files, for people.
func (f Files) String() string {
	var names []string
	for _, n := range []string{f.Cert, f.Key, f.CA} {
		if n != "" && (len(names) == 0 || names[len(names)-1] != n) {
			names = append(names, n)
		}
	}
	return strings.Join(names, ", ")
}

func (s *Source) readFiles() (found [3][]byte, err error) {
	s.files = s.locate()
	for i, name := range []string{s.files.Cert, s.files.Key, s.files.CA} {
		if name == "" {
			continue
		}
		if found[i], err = ReadPEM(name); err != nil {
			return found, err
		}
	}
	return found, nil
}

// Concatenated files have a byte order mark in the middle, or no line break between them.
var joinedPEMFixer = strings.NewReplacer("\ufeff", "", "----------BEGIN", "-----\n-----BEGIN")

// ReadPEM returns the text of a file with certificates or keys, in the form that package pem reads.
func ReadPEM(name string) ([]byte, error) {
	text, err := textfile.Read(name)
	return []byte(joinedPEMFixer.Replace(string(text))), err
}

// parseAndValidateCertificates parses the files, or returns why they cannot be used.
func (s *Source) parseAndValidateCertificates(found [3][]byte) (*Loaded, error) {
	l := &Loaded{CertFile: s.files.Cert}
	if s.files.CA != "" {
		l.Roots = x509.NewCertPool()
		if !l.Roots.AppendCertsFromPEM(found[2]) {
			return nil, fmt.Errorf("%s: there is no certificate in it", s.files.CA)
		}
	}

	if s.files.Cert != "" {
		c, err := parseKeyPair(found[0], found[1])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.files.Cert, err)
		}
		l.Cert = c
		if l.Chain, err = x509.ParseCertificates(bytes.Join(c.Certificate, nil)); err != nil {
			return nil, fmt.Errorf("%s: %w", s.files.Cert, err)
		}
		l.Name, _ = NameIn(c.Leaf)
		l.expiry = l.expiryOfLongestLivedChain()
	}

	if s.check != nil {
		if err := s.check(l); err != nil {
			return nil, err
		}
	}
	return l, nil
}

// parseKeyPair parses a certificate and its key.
func parseKeyPair(cert, key []byte) (*tls.Certificate, error) {
	c, err := tls.X509KeyPair(cert, key)
	switch {
	case err == nil:
		return &c, nil
	case strings.Contains(err.Error(), "does not match"):
		return nil, errors.New("the private key belongs to another certificate: " +
			"copy all files of this certificate again; in a chain it must come first")
	}
	return nil, errors.New(strings.TrimPrefix(err.Error(), "tls: "))
}
