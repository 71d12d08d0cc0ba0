package tokentext

import "testing"

func TestFindAndHide(t *testing.T) {
	one, other := New(), New()
	for _, test := range []struct{ text, found, hidden string }{
		{one, one, "metasrv_(hidden)"},
		{`key "` + one + `" to ` + other + "\r\n", one, "key \"metasrv_(hidden)\" to metasrv_(hidden)\r\n"},
		{"metasrv_grpc_request_duration_seconds", "", "metasrv_grpc_request_duration_seconds"},
		{"metasrv_ADMIN", "", "metasrv_ADMIN"},
	} {
		if found, hidden := Find(test.text), Redact(test.text); found != test.found || hidden != test.hidden {
			t.Errorf("%q: found %q, hidden %q", test.text, found, hidden)
		}
	}
}
