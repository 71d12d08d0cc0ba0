package capacity

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/cloudevents/sdk-go/v2/event"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// secretText is the secret of the examples of Standard Webhooks.
const secretText = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"

func testSecret(t *testing.T) []byte {
	t.Helper()
	secret, err := ParseSecret(secretText + "\n")
	if err != nil {
		t.Fatal(err)
	}
	return secret
}

// removal is the decision in docs/platform.md.
func removal() *metasrvpb.Decision {
	return &metasrvpb.Decision{
		DecisionId: 12, Policy: capacityPolicy, Kind: kindRemove, State: stateAdmitted, FromNodeId: 4, DecidedAtMs: noon.UnixMilli(),
		Reason: "the others stay below 50 %", Forecast: []float64{0.25, 0.2666},
		Before: &metasrvpb.LoadBalance{MeanUtilisation: 0.3}, Expected: &metasrvpb.LoadBalance{MeanUtilisation: 0.4},
	}
}

// The format is public, so this text may only get further fields.
func TestEventFormat(t *testing.T) {
	const want = `{"specversion":"1.0","id":"77-12","source":"/metasrv/clusters/77","type":"metasrv.datanode.remove",` +
		`"subject":"datanodes/4","datacontenttype":"application/json","time":"2026-03-02T12:00:00Z","data":{"cluster_id":"77","decision_id":"12",` +
		`"node_id":"4","reason":"the others stay below 50 %","utilisation":0.3,"expected_utilisation":0.4,"forecast":[` +
		`{"at":"2026-03-02T12:00:00Z","utilisation":0.25},{"at":"2026-03-02T13:00:00Z","utilisation":0.267}]}}`
	got, err := encodeEvent(77, removal())
	if err != nil || string(got) != want {
		t.Errorf("%v\n got %s\nwant %s", err, got, want)
	}
	var e event.Event
	if err := e.UnmarshalJSON(got); err != nil || e.ID() != "77-12" {
		t.Errorf("the event can't be read: %v, %v", err, e)
	}
}

func TestEventNamesNeededDatanodes(t *testing.T) {
	const want = `"needed_nodes":3,"needed_pools":[{"count":2,"zone":"c","labels":{"tier":"hot"}},{"count":1,"forbidden_labels":["zone=a"],"abilities":["ttl"]}]`
	got, err := encodeEvent(77, &metasrvpb.Decision{Kind: kindAdd, NeededNodes: 3, NeededPools: []*metasrvpb.PoolNeed{
		{Count: 2, Zone: "c", Labels: map[string]string{"tier": "hot"}},
		{Count: 1, ForbiddenLabels: []string{"zone=a"}, Abilities: []metasrvpb.Ability{metasrvpb.Ability_ABILITY_TTL}},
	}})
	if err != nil || !strings.Contains(string(got), want) {
		t.Errorf("%v\n got %s\nwant %s", err, got, want)
	}
}

// Another program has computed the signature, by the rules of Standard Webhooks.
func TestSignature(t *testing.T) {
	const want = "v1,KbwJqWJmddRR3HtQSMLfHrBM+r5HghjAQbtq9hY6KCM="
	if got := sign(testSecret(t), "77-12", "1772452800", []byte(`{"specversion":"1.0"}`)); got != want {
		t.Errorf("the signature is %s, want %s", got, want)
	}
}

func TestSend(t *testing.T) {
	status, calls := http.StatusNoContent, 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls++
		body, _ := io.ReadAll(r.Body)
		if want := sign(testSecret(t), "77-12", "1772452800", body); r.Header.Get("webhook-signature") != want || r.Header.Get("webhook-timestamp") != "1772452800" {
			t.Errorf("the headers are %v, want signature %s", r.Header, want)
		}
		if status == 0 {
			panic(http.ErrAbortHandler) // ends the connection without a response
		}
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(status)
		_, _ = io.WriteString(w, "because")
	}))
	defer server.Close()
	p := NewPlatform(server.URL+"/?token=abc", testSecret(t))
	for _, test := range []struct {
		status int
		want   string
	}{
		{204, ""}, {200, ""}, {202, ""}, {307, "307 Temporary Redirect: because"}, {401, "401 Unauthorized: because"}, {503, "503 Service Unavailable: because"},
	} {
		status, calls = test.status, 0
		err := p.send(t.Context(), "77-12", []byte("{}"), noon)
		if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) || calls != 1 {
			t.Errorf("response %d: %v after %d requests, want %q", test.status, err, calls, test.want)
		}
	}
	status = 0
	if err := p.send(t.Context(), "77-12", []byte("{}"), noon); err == nil || strings.Contains(err.Error(), "token") {
		t.Errorf("without a response: %v, want an error without the URL", err)
	}
}

// HTTP/1 allows any bytes in the status line. A decision can store valid UTF-8 only.
func TestLatin1Refusal(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() {
		conn, err := l.Accept()
		if err == nil {
			_, err = http.ReadRequest(bufio.NewReader(conn))
			_, _ = io.WriteString(conn, "HTTP/1.1 503 D\xe9sol\xe9\r\nContent-Length: 5\r\n\r\nferm\xe9")
			_ = conn.Close()
		}
		served <- err
	}()
	err = NewPlatform("http://"+l.Addr().String(), testSecret(t)).send(t.Context(), "77-12", []byte("{}"), noon)
	if want := "it responded with 503 Service Unavailable: ferm?"; err == nil || err.Error() != want {
		t.Errorf("the error is %q, want %q", err, want)
	}
	_ = l.Close()
	if err := <-served; err != nil {
		t.Error(err)
	}
}

func TestParseSecretAndURL(t *testing.T) {
	for _, text := range []string{"", "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "whsec_", "whsec_c2hvcnQ=", "whsec_?"} {
		if _, err := ParseSecret(text); err == nil || !strings.Contains(err.Error(), "bytes in base64") {
			t.Errorf("secret %q was taken (error: %v)", text, err)
		}
	}
	const noHost = "must begin with http:// or https://, and name a host"
	for text, want := range map[string]string{
		"http://127.0.0.1:80/x": "", "https://platform.example/advice": "",
		"": noHost, "platform.example": noHost, "ftp://platform.example": noHost, "http://": noHost,
		"http://a:b@platform.example": "must not have a password", "http://%": "is not a URL",
	} {
		if err := CheckURL(text); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("URL %q: %v, want %q", text, err, want)
		}
	}
}
