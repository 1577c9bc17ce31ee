// Package console has the web page that a node shows in a browser. It consists of
// static files, without a build step and without anything from other servers. The page
// uses the same API as every other caller, so it may do what its token allows.
package console

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"time"
)

//go:embed static
var static embed.FS

// contentSecurityPolicy allows the page to load its own files and to call its own node, and nothing
// else. So text in a key or a reason can neither run as a script nor contact other
// servers.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; " +
	"connect-src 'self'; img-src 'self' data:; " +
	"base-uri 'none'; frame-ancestors 'none'; form-action 'none'"

// contentTypes are listed here because the system's tables differ between hosts.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
}

type staticFile struct {
	name string
	etag string
	body []byte
}

// Handler returns a handler that serves the page at / and its files under /console/. It
// needs no credentials, because the files contain no data of the cluster.
func Handler() http.Handler {
	files := map[string]staticFile{}
	names, err := fs.Glob(static, "static/*")
	if err != nil {
		panic(err) // the pattern is malformed
	}
	for _, name := range names {
		body, err := static.ReadFile(name)
		if err != nil {
			panic(err) // the binary is damaged
		}
		sum := sha256.Sum256(body)
		base := path.Base(name)
		files["/console/"+base] = staticFile{base, fmt.Sprintf("%q", hex.EncodeToString(sum[:8])), body}
	}
	files["/"] = files["/console/index.html"]
	delete(files, "/console/index.html") // its links are relative to /

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f, ok := files[r.URL.Path]
		if !ok {
			http.NotFound(w, r)
			return
		}
		f.serve(w, r)
	})
}

// serve sends the file, or 304 if the browser has it. The browser must always ask,
// because files of different versions do not work together.
func (f *staticFile) serve(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Type", contentTypes[path.Ext(f.name)])
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-cache")
	h.Set("ETag", f.etag)
	http.ServeContent(w, r, f.name, time.Time{}, bytes.NewReader(f.body))
}
