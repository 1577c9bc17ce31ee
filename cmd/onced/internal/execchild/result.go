package execchild

import (
	"encoding/base64"
	"encoding/json/v2"
	"unicode/utf8"
)

// Result is the recorded outcome of a command. Its JSON is a stored format.
type Result struct {
	ExitCode      int     `json:"exitCode"`
	Stdout        *string `json:"stdout,omitzero"`
	StdoutBase64  *string `json:"stdoutBase64,omitzero"`
	Stderr        *string `json:"stderr,omitzero"`
	StderrBase64  *string `json:"stderrBase64,omitzero"`
	OutputOmitted bool    `json:"outputOmitted,omitzero"` // neither stream is recorded
	StderrOmitted bool    `json:"stderrOmitted,omitzero"`
}

// Output returns the recorded stdout and stderr.
func (r *Result) Output() (stdout, stderr []byte, err error) {
	if stdout, err = decodeTextOrBase64(r.Stdout, r.StdoutBase64); err == nil {
		stderr, err = decodeTextOrBase64(r.Stderr, r.StderrBase64)
	}
	return stdout, stderr, err
}

func decodeTextOrBase64(plain, coded *string) ([]byte, error) {
	switch {
	case plain != nil:
		return []byte(*plain), nil
	case coded != nil:
		return base64.StdEncoding.DecodeString(*coded)
	}
	return nil, nil
}

// encodeAsTextOrBase64 returns b as plain text if it is valid UTF-8, otherwise in base64.
func encodeAsTextOrBase64(b []byte) (plain, coded *string) {
	if utf8.Valid(b) {
		s := string(b)
		return &s, nil
	}
	s := base64.StdEncoding.EncodeToString(b)
	return nil, &s
}

// addOutputIfWithinLimit adds both outputs to the result, or else only stdout. If not even that fits
// into limit bytes of JSON, it sets OutputOmitted.
func (r *Result) addOutputIfWithinLimit(stdout, stderr *recordingOutputPipe, limit int) {
	stdoutOnly := Result{ExitCode: r.ExitCode, StderrOmitted: true}
	stdoutOnly.Stdout, stdoutOnly.StdoutBase64 = encodeAsTextOrBase64(stdout.recorded)
	both := stdoutOnly
	both.Stderr, both.StderrBase64 = encodeAsTextOrBase64(stderr.recorded)
	both.StderrOmitted = false

	switch {
	case !stdout.incomplete && !stderr.incomplete && both.fitsInto(limit):
		*r = both
	case !stdout.incomplete && stdoutOnly.fitsInto(limit):
		*r = stdoutOnly
	default:
		r.OutputOmitted = true
	}
}

func (r *Result) fitsInto(limit int) bool {
	b, err := json.Marshal(r)
	return err == nil && len(b) <= limit
}

// JSONWithoutOutput returns the result as an operator records it by hand. It says if that leaves
// standard output out.
func (r *Result) JSONWithoutOutput() string {
	stdout, _ := decodeTextOrBase64(r.Stdout, r.StdoutBase64)
	b, _ := json.Marshal(Result{ExitCode: r.ExitCode, OutputOmitted: r.OutputOmitted || len(stdout) > 0})
	return string(b)
}
