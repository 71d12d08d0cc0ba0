package replicated

import (
	"bytes"
	"cmp"
	"errors"
	"strings"

	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// codeMark encloses the code at the start of a stored refusal. So earlier releases keep and
	// forward the code as a part of the message.
	codeMark = "\x1e"
	// maxRefusalBytes keeps a message within the limit that gRPC has for a status.
	maxRefusalBytes = 1 << 20
)

// codedError is an error with the code of WithCode.
type codedError struct {
	error
	code string
}

func (e codedError) Unwrap() error { return e.error }

// WithCode adds a short code of your own, such as "conflict", to an error with which Apply or Query
// refuses a request. The caller gets it from CodeOf, also for a retry after a failover. WithCode
// returns err itself if that is nil, or if code is empty.
func WithCode(code string, err error) error {
	if err == nil || code == "" {
		return err
	}
	return codedError{error: err, code: strings.ReplaceAll(strings.ToValidUTF8(code, "?"), codeMark, "?")}
}

// CodeOf returns the code that WithCode has given to a refusal, or "".
func CodeOf(err error) string {
	coded, _ := errors.AsType[codedError](err)
	return coded.code
}

// encodeRefusal returns the stored form of a refusal. No message can pass for a code.
func encodeRefusal(refusal error) []byte {
	message := strings.ToValidUTF8(refusal.Error(), "?")
	if code := CodeOf(refusal); code != "" || strings.HasPrefix(message, codeMark) {
		message = codeMark + code + codeMark + message
	}
	return []byte(message)
}

// decodeRefusal reverses encodeRefusal.
func decodeRefusal(stored []byte) error {
	if marked, ok := bytes.CutPrefix(stored, []byte(codeMark)); ok {
		if code, message, ok := bytes.Cut(marked, []byte(codeMark)); ok {
			return WithCode(string(code), errors.New(string(message)))
		}
	}
	return errors.New(string(stored))
}

// asRefused returns ErrRefused with the message and the code of the program's error.
func asRefused(refusal error) error {
	message := refusal.Error()
	message = strings.ToValidUTF8(message[:min(len(message), maxRefusalBytes)], "?")
	return WithCode(CodeOf(refusal), ErrRefused.With("%s", message))
}

// toGRPC is datanode.ToGRPC for an error that may have a code.
func toGRPC(err error) error {
	code := CodeOf(err)
	if code == "" {
		return datanode.ToGRPC(err)
	}
	plain := status.Convert(datanode.ToGRPC(err))
	detailed, _ := plain.WithDetails(&datanodepb.RefusalCode{Code: code})
	return cmp.Or(detailed, plain).Err()
}

// codeIn returns the code in the status of a refusal, or "".
func codeIn(s *status.Status) string {
	for _, detail := range s.Details() {
		if coded, ok := detail.(*datanodepb.RefusalCode); ok {
			return coded.GetCode()
		}
	}
	return ""
}
