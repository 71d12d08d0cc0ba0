package influx

import (
	"encoding/json"
	"errors"
	"net/http"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/ingest"
)

// errorBodyFunc builds the JSON response body for an error.
type errorBodyFunc func(status int, e error) any

// errorBodyV1 returns the error in the format of InfluxDB 1.
func errorBodyV1(_ int, err error) any {
	a := struct {
		Error string `json:"error"`
		// Line is the 1-based number of the first invalid line.
		Line int `json:"line,omitempty"`
	}{Error: err.Error()}
	if e, ok := errors.AsType[*ingest.RequestError](err); ok {
		a.Line = e.Line
	}
	return a
}

// errorBodyV2 returns the error in the format of InfluxDB 2.
func errorBodyV2(status int, err error) any {
	code := "internal error"
	switch status {
	case http.StatusBadRequest, http.StatusUnsupportedMediaType, http.StatusRequestTimeout:
		code = "invalid"
	case http.StatusNotFound:
		code = "not found"
	case http.StatusMethodNotAllowed:
		code = "method not allowed"
	case http.StatusRequestEntityTooLarge:
		code = "request too large"
	case http.StatusTooManyRequests:
		code = "too many requests"
	case http.StatusServiceUnavailable:
		code = "unavailable"
	}
	return map[string]string{"code": code, "message": err.Error()}
}

// respond is an ingest.ErrorWriter.
func (f errorBodyFunc) respond(w http.ResponseWriter, status int, err error) {
	writeJSON(w, status, f(status, err))
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	text, err := json.Marshal(body)
	if err != nil {
		status = http.StatusInternalServerError // unreachable: all bodies can be marshaled
	}
	ingest.Respond(w, status, "application/json", text)
}
